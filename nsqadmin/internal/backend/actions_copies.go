package backend

import (
	"context"
	"sync"

	"nsqraft/internal/admin/clusterinfo"
)

// discard returns a as a deletion or emptying that reaches the copies of absent primaries. An action
// that is restricted to some nsqds does not.
func (a *Action) discard() (d clusterinfo.Discard, ok bool) {
	d = clusterinfo.Discard{Topic: a.Topic, Channel: a.Channel}
	switch a.Name {
	case "empty_topic", "empty_channel":
		d.Empty = true
	case "delete_topic", "delete_channel":
	default:
		return d, false
	}
	return d, a.Nodes == nil
}

// discardTargets is like targets, but includes the holders of the copies that a reaches.
func (x *executor) discardTargets(ctx context.Context, a *Action, v *clusterinfo.View) clusterinfo.Targets {
	t := x.targets(ctx, a, v)
	if _, ok := a.discard(); ok {
		ctx, cancel := context.WithTimeout(ctx, holdersWait)
		defer cancel()
		t.Holders = x.client.CopyHolders(ctx, v)
	}
	return t
}

// onlyInCopies reports whether a reaches a copy that has its topic or channel, which v lacks.
func (x *executor) onlyInCopies(ctx context.Context, a *Action, v *clusterinfo.View) bool {
	return len(x.PreviewCopies(ctx, v, *a).Primaries) > 0
}

// PreviewCopies returns the combined effect of the actions on the copies of absent primaries.
// It changes nothing, and returns the zero value for actions that do not reach copies.
func (x *executor) PreviewCopies(ctx context.Context, v *clusterinfo.View, actions ...Action) (sum clusterinfo.CopiesPreview) {
	ctx, cancel := context.WithTimeout(ctx, holdersWait+x.requestTimeout)
	defer cancel()
	holders := sync.OnceValue(func() []string { return x.client.CopyHolders(ctx, v) })
	for _, a := range actions {
		if d, ok := a.discard(); ok {
			sum.Add(x.client.PreviewCopies(ctx, v, holders(), d))
		}
	}
	return sum
}
