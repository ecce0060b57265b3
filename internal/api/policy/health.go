package policy

import (
	"cmp"
	"iter"
	"slices"
)

// The health limits are DelayLimit and LossLimit. nsqd does not enforce them: they tell the health checks
// which outcomes are acceptable. Unlike the other settings, each is inherited on its own, so that a policy
// with only health limits changes nothing about the messages.

// Enforces reports whether p decides what nsqd does with the messages of its queues. It is false for nil,
// and for a policy that has only health limits.
func (p *Policy) Enforces() bool {
	return p != nil && p.WithLimitsOf(nil) != Policy{Selector: p.Selector}
}

// HasHealthLimits reports whether p has a delay limit or a loss limit.
func (p *Policy) HasHealthLimits() bool { return p.DelayLimit != 0 || p.LossLimit != 0 }

// WithLimitsOf returns p with the health limits of other. If other is nil, the result has none.
func (p Policy) WithLimitsOf(other *Policy) Policy {
	other = cmp.Or(other, new(Policy))
	p.DelayLimit, p.LossLimit = other.DelayLimit, other.LossLimit
	return p
}

// NoLoss is the LossLimit of 0 percent, under which every removed message is reported. A LossLimit of 0 is unset.
const NoLoss = -1

// LossPercent returns the percentage of a LossLimit that is set.
func LossPercent(limit int) int { return max(limit, 0) }

// HealthLimits returns the delay limit and the loss limit of a channel. Each is that of the most specific
// policy that has it, or 0.
func (s *Set) HealthLimits(topic, channel string) (delay Duration, loss int) {
	for p := range s.limiting(topic, channel) {
		delay, loss = cmp.Or(delay, p.DelayLimit), cmp.Or(loss, p.LossLimit)
	}
	return delay, loss
}

// limiting yields the policies from which a channel takes a health limit, the most specific first. An
// exemption hides the less specific ones. Dead letters are meant to wait, so no pattern applies to a
// dead-letter topic.
func (s *Set) limiting(topic, channel string) iter.Seq[*Policy] {
	return func(yield func(*Policy) bool) {
		if s == nil || channel == "" {
			return
		}
		var hasDelay, hasLoss bool
		for p := range s.health.matching(topic, channel) {
			if s.deadLetterTopics[topic] && p.Topic != topic {
				return
			}
			used := (p.DelayLimit != 0 && !hasDelay) || (p.LossLimit != 0 && !hasLoss)
			if used && !yield(p) {
				return
			}
			if p.Exempt {
				return
			}
			hasDelay, hasLoss = hasDelay || p.DelayLimit != 0, hasLoss || p.LossLimit != 0
		}
	}
}

// Applying returns the result of Resolve unless it is nil, followed by the other policies from which the
// queue takes a health limit.
func (s *Set) Applying(topic, channel string) (policies []*Policy) {
	if p := s.Resolve(topic, channel); p != nil {
		policies = append(policies, p)
	}
	for p := range s.limiting(topic, channel) {
		if !slices.Contains(policies, p) {
			policies = append(policies, p)
		}
	}
	return policies
}
