package main

import (
	"context"
	"slices"

	"nsqraft/internal/admin/clusterinfo"
)

// A copiesPreviewer returns what a destructive action on a queue does to the copies of absent primaries.
// It is nil for the other actions.
type copiesPreviewer func(topic, channel string) clusterinfo.CopiesPreview

// findCopies returns the copiesPreviewer of a.
func (p *program) findCopies(ctx context.Context, v *clusterinfo.View, a action) copiesPreviewer {
	if !a.takes {
		return nil
	}
	holders := p.daemons.client.CopyHolders(ctx, v)
	return func(topic, channel string) clusterinfo.CopiesPreview {
		return p.daemons.client.PreviewCopies(ctx, v, holders, clusterinfo.Discard{Topic: topic, Channel: channel, Empty: a.name == emptyAction.name})
	}
}

// have reports whether a copy has the queue.
func (c copiesPreviewer) have(topic, channel string) bool {
	return c != nil && len(c(topic, channel).Primaries) > 0
}

// addTo adds the copies to objects. With inactive, it removes the objects that have messages in a copy.
func (c copiesPreviewer) addTo(objects []object, inactive bool) []object {
	if c == nil {
		return objects
	}
	forEachConcurrently(len(objects), func(i int) {
		o := &objects[i]
		preview := c(o.Topic, o.Channel)
		o.InCopies, o.Warnings = preview.Messages, preview.Warnings
		o.Messages += max(0, preview.Messages-o.countedOn(preview.Primaries))
	})
	return slices.DeleteFunc(objects, func(o object) bool { return inactive && o.InCopies > 0 })
}

// countedOn returns the part of o.Messages that the given nsqds have reported.
func (o object) countedOn(nsqds []string) (messages int64) {
	for _, address := range nsqds {
		messages += o.byNSQD[address]
	}
	return messages
}

// noteWarnings prints each distinct warning of objects.
func (con *console) noteWarnings(objects []object) {
	var seen []string
	for _, o := range objects {
		for _, warning := range o.Warnings {
			if !slices.Contains(seen, warning) {
				seen = append(seen, warning)
				con.note("warning: %s", warning)
			}
		}
	}
}
