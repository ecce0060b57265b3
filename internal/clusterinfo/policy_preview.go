package clusterinfo

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"nsqraft/internal/phrase"
	"nsqraft/internal/policy"
	"nsqraft/internal/progress"
)

// A PolicyPreview estimates what a PolicyChange does to the messages that are queued now.
type PolicyPreview struct {
	Queues  int           `json:"queues"`  // existing topics and channels whose policy changes
	Effects []QueueEffect `json:"effects"` // those of them whose messages are affected, sorted
	// Unknown lists the nsqds that could not be asked, if the change can discard messages on them.
	Unknown []string `json:"unknown_nsqds"`
}

// A QueueEffect is the estimated effect of a PolicyChange on one queue, summed over the nsqds.
type QueueEffect struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel"` // empty for the topic's own queue

	Dropped int64 `json:"dropped"` // approximate number of messages over a drop-oldest limit
	// Upper bounds of the messages that expire, because nsqd reports only the age of the oldest ready one.
	Expired      int64 `json:"expired"`       // discarded
	ExpiredMoved int64 `json:"expired_moved"` // moved to the dead-letter topic
	FullOn       int   `json:"full_on"`       // number of nsqds that reject publishes at once
}

// Discards reports whether the change may discard existing messages, and so needs a confirmation.
func (p *PolicyPreview) Discards() bool {
	return len(p.Unknown) > 0 || slices.ContainsFunc(p.Effects, func(e QueueEffect) bool { return e.Dropped+e.Expired > 0 })
}

// Sentences describes the preview with one sentence for each kind of effect. It returns nil if no
// queued message is affected.
func (p *PolicyPreview) Sentences() (sentences []string) {
	sum := func(count func(QueueEffect) int64) (messages, queues string) {
		var total int64
		var names []string
		for _, e := range p.Effects {
			if n := count(e); n > 0 {
				total, names = total+n, append(names, policy.Selector{Topic: e.Topic, Channel: e.Channel}.String())
			}
		}
		return phrase.Count(total, "message"), phrase.List(names)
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
	if _, queues := sum(func(e QueueEffect) int64 { return int64(e.FullOn) }); queues != "" {
		sentences = append(sentences, fmt.Sprintf("The size limit is already reached in %s, so publishes are rejected until the backlog shrinks.", queues))
	}
	if len(p.Unknown) > 0 {
		sentences = append(sentences, fmt.Sprintf("An unknown number of messages may be discarded on %s, which did not respond.", phrase.List(p.Unknown)))
	}
	return sentences
}

// Preview estimates the effect of the change from the nsqds' stats in v. It skips upstream nsqds,
// which enforce no policy.
func (c *PolicyChange) Preview(v *View) *PolicyPreview {
	preview := &PolicyPreview{Effects: []QueueEffect{}, Unknown: []string{}}
	changed := make(map[policy.Selector]QueueEffect)
	visit := func(topic, channel string, state progress.State) {
		old, now := c.before.Resolve(topic, channel), c.after.Resolve(topic, channel)
		if !samePolicy(old, now) {
			queue := policy.Selector{Topic: topic, Channel: channel}
			effect := changed[queue]
			effect.add(old, now, state)
			changed[queue] = effect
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
		case n.Measures():
			for _, t := range n.Stats.Topics {
				if len(t.Channels) == 0 || t.Paused || t.Depth > 0 {
					visit(t.Name, "", t.ownQueue())
				}
				for _, ch := range t.Channels {
					visit(t.Name, ch.Name, ch.State())
				}
			}
		}
	}
	preview.Queues = len(changed)
	for _, queue := range slices.SortedFunc(maps.Keys(changed), policy.Selector.Compare) {
		if effect := changed[queue]; effect != (QueueEffect{}) {
			effect.Topic, effect.Channel = queue.Topic, queue.Channel
			preview.Effects = append(preview.Effects, effect)
		}
	}
	return preview
}

// ownQueue returns the size and age of the messages that the topic has not passed to channels.
func (t *TopicStats) ownQueue() progress.State {
	state := progress.State{Depth: t.Depth}
	if t.Progress != nil {
		state.Queue = *t.Progress
	}
	return state
}

// mayDiscard reports whether the change can discard messages of a queue whose contents are unknown.
func (c *PolicyChange) mayDiscard() bool {
	discardsMore := func(p *policy.Policy) bool {
		return dropsMore(c.Old, p) || expiresMore(c.Old, p) && p.DeadLetterTopic == ""
	}
	if c.New != nil {
		return discardsMore(c.New)
	}
	broader, _ := c.Overlaps()
	return slices.ContainsFunc(broader, func(p policy.Policy) bool { return discardsMore(&p) })
}

// tighter reports whether limit admits less than old. Zero is no limit.
func tighter[T ~int64](limit, old T) bool { return limit > 0 && (old == 0 || limit < old) }

// dropsMore reports whether now drops messages that old, which may be nil, keeps.
func dropsMore(old, now *policy.Policy) bool {
	return now.Overflow == policy.DropOldest &&
		(old == nil || old.Overflow != policy.DropOldest || tighter(now.MaxDepth, old.MaxDepth) || tighter(now.MaxBytes, old.MaxBytes))
}

// expiresMore reports whether now expires messages that old, which may be nil, keeps in the queue or
// in a dead-letter topic.
func expiresMore(old, now *policy.Policy) bool {
	return now.MaxAge > 0 && (old == nil || tighter(now.MaxAge, old.MaxAge) || old.DeadLetterTopic != "" && now.DeadLetterTopic == "")
}

// add adds the effect on one nsqd's queue of replacing the policy old by now. Either may be nil.
func (e *QueueEffect) add(old, now *policy.Policy, q progress.State) {
	queued := q.Depth + q.Deferred
	if now == nil || queued <= 0 {
		return
	}
	// q.Bytes includes the messages in flight, which the limits do not count.
	averageSize := float64(q.Bytes) / float64(queued+max(q.InFlight, 0))
	capacity := int64(math.MaxInt64)
	if now.MaxDepth > 0 {
		capacity = now.MaxDepth
	}
	if now.MaxBytes > 0 && averageSize >= 1 && float64(now.MaxBytes) < averageSize*float64(queued+1) {
		capacity = min(capacity, int64(float64(now.MaxBytes)/averageSize))
	}
	switch {
	case now.Overflow == policy.Reject && queued >= capacity:
		e.FullOn++
	case dropsMore(old, now) && queued > capacity:
		e.Dropped += queued - capacity
		queued = capacity
	}
	if !expiresMore(old, now) {
		return
	}
	if progress.Duration(q.OldestAge) < time.Duration(now.MaxAge) {
		queued = min(queued, q.Deferred) // nsqd does not report the age of deferred messages
	}
	if now.DeadLetterTopic == "" {
		e.Expired += queued
	} else {
		e.ExpiredMoved += queued
	}
}
