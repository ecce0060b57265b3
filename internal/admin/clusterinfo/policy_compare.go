package clusterinfo

import (
	"slices"

	"nsqraft/internal/api/policy"
)

// A queueChange holds the policy of one queue before and after a PolicyChange. Zero is no policy.
type queueChange struct{ old, now policy.Policy }

func (c *PolicyChange) at(topic, channel string) queueChange {
	return queueChange{orNone(c.before.Resolve(topic, channel)), orNone(c.after.Resolve(topic, channel))}
}

func orNone(p *policy.Policy) policy.Policy {
	if p == nil {
		return policy.Policy{}
	}
	return *p
}

// tighter reports whether limit admits less than old. Zero is no limit.
func tighter[T ~int | ~int64](limit, old T) bool { return limit > 0 && (old == 0 || limit < old) }

// dropsMore reports whether the new policy drops messages that the old one keeps.
func (c queueChange) dropsMore() bool {
	smaller := tighter(c.now.MaxDepth, c.old.MaxDepth) || tighter(c.now.MaxBytes, c.old.MaxBytes)
	return c.now.Overflow == policy.DropOldest && (c.old.Overflow != policy.DropOldest || smaller)
}

// admitsMore reports whether the new policy accepts messages that the old one rejects.
func (c queueChange) admitsMore() bool {
	larger := tighter(c.old.MaxDepth, c.now.MaxDepth) || tighter(c.old.MaxBytes, c.now.MaxBytes)
	return c.old.Overflow == policy.Reject && (c.now.Overflow != policy.Reject || larger)
}

// expiresMore reports whether the new policy expires messages that the old one keeps in the queue or in
// a dead-letter topic.
func (c queueChange) expiresMore() bool {
	losesDeadLetterTopic := c.old.DeadLetterTopic != "" && c.now.DeadLetterTopic == ""
	return tighter(c.now.MaxAge, c.old.MaxAge) || (c.now.MaxAge > 0 && losesDeadLetterTopic)
}

// exhaustsMore reports whether the new policy allows fewer attempts.
func (c queueChange) exhaustsMore() bool { return tighter(c.now.MaxAttempts, c.old.MaxAttempts) }

// redirects reports whether the new policy replaces the dead-letter topic by another.
func (c queueChange) redirects() bool {
	return c.old.DeadLetterTopic != "" && c.now.DeadLetterTopic != "" && c.old.DeadLetterTopic != c.now.DeadLetterTopic
}

// mayKeepPending reports whether pending dead letters can remain dead letters. nsqd does not report
// whether they were exhausted or had expired, so mayReturnPending can be true as well.
func (c queueChange) mayKeepPending() bool {
	stillExhausted := c.now.MaxAttempts > 0 && c.now.MaxAttempts <= c.old.MaxAttempts
	return c.now.DeadLetterTopic != "" && (stillExhausted || !c.mayReturnPending())
}

// mayReturnPending reports whether pending dead letters can return to their queue.
func (c queueChange) mayReturnPending() bool {
	looser := tighter(c.old.MaxAttempts, c.now.MaxAttempts) || tighter(c.old.MaxAge, c.now.MaxAge)
	return c.old.DeadLetterTopic != "" && (c.now.DeadLetterTopic == "" || looser)
}

// mayDiscard reports whether the change can discard messages on an nsqd whose queues are unknown.
func (c *PolicyChange) mayDiscard() bool {
	if !c.Old.Enforces() && !c.New.Enforces() {
		return false
	}

	broader, _ := c.Overlaps()
	// Without p, a queue has one of the broader policies or none, depending on its name.
	candidates := func(p *policy.Policy) []policy.Policy {
		if p.Enforces() {
			return []policy.Policy{*p}
		}
		return append(slices.Clip(broader), policy.Policy{})
	}
	search := lossSearch{set: c.after, all: c.after.All(), known: make(map[string]bool)}
	feedsLossyQueue := func(source policy.Policy) bool {
		return source.DeadLetterTopic != "" && c.MatchesTopic(source.DeadLetterTopic) && search.topicLoses(source.DeadLetterTopic)
	}

	admitsMore := false
	for _, old := range candidates(c.Old) {
		for _, now := range candidates(c.New) {
			q := queueChange{old, now}
			discardsItself := q.dropsMore() || (q.expiresMore() && now.DeadLetterTopic == "")
			if discardsItself || (q.mayReturnPending() && search.loses(now)) {
				return true
			}
			sendsNewDeadLetters := q.expiresMore() || q.exhaustsMore() || q.redirects()
			if sendsNewDeadLetters && search.topicLoses(now.DeadLetterTopic) {
				return true
			}
			admitsMore = admitsMore || q.admitsMore()
		}
	}
	// A dead-letter topic that no longer rejects messages receives the dead letters that have waited in their
	// sources, and its queues may discard them.
	return admitsMore && slices.ContainsFunc(search.all, feedsLossyQueue)
}

// A lossSearch finds the policies that discard messages, directly or through dead-letter topics.
type lossSearch struct {
	set   *policy.Set
	all   []policy.Policy // of set
	known map[string]bool // results of topicLoses
}

// loses reports whether p can discard a message that no consumer receives.
func (s lossSearch) loses(p policy.Policy) bool {
	return p.Overflow == policy.DropOldest || (p.MaxAge > 0 && (p.DeadLetterTopic == "" || s.topicLoses(p.DeadLetterTopic)))
}

// topicLoses is loses for the policies of all queues that the topic could have.
func (s lossSearch) topicLoses(topic string) bool {
	loses, ok := s.known[topic]
	if !ok {
		loses = slices.ContainsFunc(s.all, func(p policy.Policy) bool {
			applies := p.Enforces() && p.MatchesTopic(topic) && s.set.Resolve(topic, p.Channel).Selector == p.Selector
			return applies && s.loses(p)
		})
		s.known[topic] = loses
	}
	return loses
}
