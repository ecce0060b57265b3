package clusterinfo

import (
	"fmt"
	"maps"
	"slices"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
)

// An IdleEffect is a channel without consumers that a PolicyChange deletes, unless it gets one.
type IdleEffect struct {
	Topic    string          `json:"topic"`
	Channel  string          `json:"channel"`
	Messages int64           `json:"messages"` // unfinished now, on all nsqds
	MaxIdle  policy.Duration `json:"max_idle"` // the period begins with the change
}

// idleEffects returns the channels of v that get a new max-idle from the change, and that neither a consumer
// nor a pause keeps.
func (c *PolicyChange) idleEffects(v *View) (effects []IdleEffect) {
	for _, t := range v.Topics {
		for _, ch := range t.Channels {
			paused := ch.Paused || ch.PausedInRegistry || t.PausedInRegistry || pausesChannel(t, ch)
			if ch.Clients > 0 || paused {
				continue
			}
			if maxIdle := c.after.MaxIdle(t.Name, ch.Name); maxIdle > 0 && maxIdle != c.before.MaxIdle(t.Name, ch.Name) {
				effects = append(effects, IdleEffect{t.Name, ch.Name, ch.Depth + ch.Deferred + ch.InFlight, policy.Duration(maxIdle)})
			}
		}
	}
	return effects
}

// pausesChannel reports whether t is paused on an nsqd that has its channel ch.
func pausesChannel(t *Topic, ch *Channel) bool {
	return slices.ContainsFunc(t.Nodes, func(topic *TopicOnNode) bool {
		return topic.Stats.Paused && slices.ContainsFunc(ch.Nodes, func(on *ChannelOnNode) bool { return on.Node == topic.Node })
	})
}

// idleSentences describes the effects with one sentence for each max-idle.
func idleSentences(effects []IdleEffect) (sentences []string) {
	names, messages := make(map[policy.Duration][]string), make(map[policy.Duration]int64)
	for _, e := range effects {
		names[e.MaxIdle] = append(names[e.MaxIdle], e.Topic+"/"+e.Channel)
		messages[e.MaxIdle] += e.Messages
	}
	for _, d := range slices.Sorted(maps.Keys(names)) {
		sentences = append(sentences,
			fmt.Sprintf("Unless a consumer subscribes within %s, max-idle deletes %s with all messages (%s now): %s.",
				d, format.Count(len(names[d]), "channel"), format.Count(messages[d], "message"), format.List(names[d])))
	}
	return sentences
}
