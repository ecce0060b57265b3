package clusterinfo

import (
	"fmt"
	"maps"
	"slices"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
)

// A PolicyPreview estimates what a PolicyChange does to the messages that are queued now.
type PolicyPreview struct {
	Queues  int           `json:"queues"`  // existing topics and channels whose policy changes
	Effects []QueueEffect `json:"effects"` // the queues whose messages are affected, sorted; their own policy may be unchanged
	// Unknown lists the nsqds that could not be asked, if the change can discard messages on them.
	Unknown []string `json:"unknown_nsqds"`
	// AfterUpgrade lists the upstream nsqds that Effects includes. Their messages are affected once they are upgraded.
	AfterUpgrade []string `json:"after_upgrade_nsqds"`
	// Untrusted lists the nsqds that ignore the change until they trust the registry. Effects includes them.
	Untrusted []string `json:"untrusted_nsqds,omitempty"`

	// Idle lists the channels without consumers whose max-idle changes.
	Idle []IdleEffect `json:"idle_channels,omitempty"`

	distrust string // the reason for Untrusted
}

// A QueueEffect is the estimated effect of a PolicyChange on one queue, summed over the nsqds.
type QueueEffect struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel"` // empty for the topic's own queue

	Dropped int64 `json:"dropped"` // approximate number of messages over a drop-oldest limit
	// Upper bounds of the messages that expire, because nsqd reports only the age of the oldest ready one.
	Expired      int64 `json:"expired"`       // discarded
	ExpiredLater int64 `json:"expired_later"` // dead letters that arrive here, and are discarded at this queue's max-age
	ExpiredMoved int64 `json:"expired_moved"` // moved to the dead-letter topic
	FullOn       int   `json:"full_on"`       // number of nsqds that reject publishes at once
}

// Discards reports whether the change may discard existing messages, and so needs a confirmation.
func (p *PolicyPreview) Discards() bool {
	return len(p.Unknown)+len(p.Idle) > 0 ||
		slices.ContainsFunc(p.Effects, func(e QueueEffect) bool { return e.Dropped+e.Expired+e.ExpiredLater > 0 })
}

// Sentences describes the preview with one sentence for each kind of effect, and one each for the
// nsqds in AfterUpgrade, Untrusted and Unknown. It returns nil if there is nothing to report.
func (p *PolicyPreview) Sentences() (sentences []string) {
	sum := func(count func(QueueEffect) int64) (messages, queues string) {
		var total int64
		var names []string
		for _, e := range p.Effects {
			if n := count(e); n > 0 {
				total += n
				names = append(names, policy.Selector{Topic: e.Topic, Channel: e.Channel}.String())
			}
		}
		return format.Count(total, "message"), format.List(names)
	}

	if messages, queues := sum(func(e QueueEffect) int64 { return e.Dropped }); queues != "" {
		sentences = append(sentences, fmt.Sprintf("The size limit discards about %s from %s.", messages, queues))
	}
	if messages, queues := sum(func(e QueueEffect) int64 { return e.Expired }); queues != "" {
		sentences = append(sentences, fmt.Sprintf("Expiry discards up to %s from %s.", messages, queues))
	}
	if messages, queues := sum(func(e QueueEffect) int64 { return e.ExpiredMoved }); queues != "" {
		sentences = append(sentences, fmt.Sprintf("Expiry moves up to %s from %s to the dead-letter topic.", messages, queues))
	}
	if messages, queues := sum(func(e QueueEffect) int64 { return e.ExpiredLater }); queues != "" {
		sentences = append(sentences, fmt.Sprintf("Expiry later discards up to %s that the change moves to %s.", messages, queues))
	}
	if _, queues := sum(func(e QueueEffect) int64 { return int64(e.FullOn) }); queues != "" {
		sentences = append(sentences,
			fmt.Sprintf("The size limit is already reached in %s, so publishes are rejected until the backlog shrinks.", queues))
	}
	sentences = append(sentences, idleSentences(p.Idle)...)

	if len(p.AfterUpgrade) > 0 {
		sentences = append(sentences,
			fmt.Sprintf("This includes the messages on %s, where the policy applies after an upgrade.", format.List(p.AfterUpgrade)))
	}
	if warning := (Distrust{p.Untrusted, p.distrust}).Warning("this change"); warning != "" {
		sentences = append(sentences, warning+".")
	}
	if len(p.Unknown) > 0 {
		sentences = append(sentences,
			fmt.Sprintf("An unknown number of messages may be discarded on %s, which did not respond.", format.List(p.Unknown)))
	}
	return sentences
}

// Preview estimates the effect of the change from the nsqds' stats in v. It follows the messages into
// the channels and dead-letter topics that they will reach. It includes upstream nsqds, because they
// apply the policies to their backlog when they are upgraded.
func (c *PolicyChange) Preview(v *View) *PolicyPreview {
	preview := &PolicyPreview{Effects: []QueueEffect{}, Unknown: []string{}, AfterUpgrade: []string{}, Idle: c.idleEffects(v)}
	changed := make(map[policy.Selector]bool)
	effects := make(map[policy.Selector]QueueEffect)
	count := func(topic, channel string) {
		if !slices.EqualFunc(c.before.Applying(topic, channel), c.after.Applying(topic, channel), samePolicy) {
			changed[policy.Selector{Topic: topic, Channel: channel}] = true
		}
	}

	mayDiscard := c.mayDiscard()
	for _, n := range v.Nodes {
		switch {
		case v.FailedOver(n):
		case n.Stale() || n.Stats == nil:
			if mayDiscard {
				preview.Unknown = append(preview.Unknown, n.Address)
			}
		default:
			for _, t := range n.Stats.Topics {
				if len(t.Channels) == 0 || t.Paused || t.Depth > 0 {
					count(t.Name, "")
				}
				for _, ch := range t.Channels {
					count(t.Name, ch.Name)
				}
			}

			flow := policyFlow{change: c, view: v, node: n, deadLetters: make(map[string][]messageGroup), effects: effects}
			flow.follow()
			if flow.affected && !n.Measures() {
				preview.AfterUpgrade = append(preview.AfterUpgrade, n.Address)
			}
		}
	}

	distrust := v.Distrust(v.Nodes)
	preview.Queues = len(changed)
	preview.Untrusted = distrust.NSQDs
	preview.distrust = distrust.Reason
	for _, queue := range slices.SortedFunc(maps.Keys(effects), policy.Selector.Compare) {
		effect := effects[queue]
		effect.Topic, effect.Channel = queue.Topic, queue.Channel
		preview.Effects = append(preview.Effects, effect)
	}
	return preview
}
