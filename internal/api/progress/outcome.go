package progress

import (
	"cmp"
	"slices"
	"time"

	"nsqraft/internal/api/policy"
)

// A channel has two outcomes. Its delay is how long its oldest unfinished message has been due. Its result
// is the share of its messages that consumers finished, as opposed to those that a policy removed.

// The limits of a channel whose policies set none.
const (
	DefaultDelayLimit = time.Hour
	DefaultLossLimit  = 10 // percent
)

const (
	// manyRemovals are more than occasional bad messages explain.
	manyRemovals = 5

	// The result covers the shortWindow before now, so that it recovers soon, or begins longWindow before
	// the last removal if the loss is lower there: a batch's bad messages leave long after the others.
	// A longer delay limit replaces longWindow.
	shortWindow = 15 * time.Minute
	longWindow  = time.Hour
	// Both extend backwards until they have resultMessages. A quiet channel is thus judged by its last
	// messages, for at most resultHorizon, which spans a nightly run.
	resultMessages = 20
	resultHorizon  = 26 * time.Hour
	// resultPeriod is the resolution of the last resultMessages periods, which cover longWindow. Earlier
	// ones are merged into periods of longWindow.
	resultPeriod = longWindow / resultMessages

	// overdueHold is how long a delay must stay within its limit, unless it halves. The delay falls with
	// every finished batch, so it crosses the limit many times while it rises.
	overdueHold = 5 * time.Minute
)

// Limits are the outcomes that a channel's policies accept.
type Limits struct {
	DelayLimit float64 `json:"delay_limit_seconds,omitempty"` // 0 is the default
	LossLimit  int     `json:"loss_limit,omitempty"`          // percent or policy.NoLoss; 0 is the default
	// DeadLetters is true in a dead-letter topic. Its messages are meant to wait until they are handled or
	// expire, so its channels need no consumer and have no default limits.
	DeadLetters bool `json:"dead_letters,omitempty"`
}

// LimitsOf returns the limits of a channel under the policies, which may be nil.
func LimitsOf(policies *policy.Set, topic, channel string) Limits {
	delay, loss := policies.HealthLimits(topic, channel)
	return Limits{Seconds(time.Duration(delay)), loss, policies.IsDeadLetterTopic(topic)}
}

// AcceptedDelay returns the delay limit that applies, or 0 if any delay is accepted.
func (l Limits) AcceptedDelay() time.Duration {
	if l.DelayLimit == 0 && !l.DeadLetters {
		return DefaultDelayLimit
	}
	return Duration(l.DelayLimit)
}

// AcceptedLoss returns the loss limit that applies, in percent.
func (l Limits) AcceptedLoss() int {
	if l.DeadLetters {
		return policy.LossPercent(cmp.Or(l.LossLimit, 100))
	}
	return policy.LossPercent(cmp.Or(l.LossLimit, DefaultLossLimit))
}

// A Result counts the messages that have recently left a channel. It omits those that an operator emptied,
// deleted or moved, and those that sampling or an ephemeral channel dropped, because that loss is intended.
type Result struct {
	Finished uint64  `json:"finished"`
	Removed  uint64  `json:"removed"`      // dead-lettered, expired or dropped by a policy
	Span     float64 `json:"span_seconds"` // since the first of them
}

// Loss returns the share of the messages that were removed, between 0 and 1.
func (r Result) Loss() float64 { return float64(r.Removed) / float64(max(1, r.Finished+r.Removed)) }

// exceeds reports whether many messages were removed, and more than the percentage. One message exceeds 0 percent.
func (r Result) exceeds(percent int) bool {
	return (r.Removed >= manyRemovals || percent == 0) && 100*r.Removed > uint64(percent)*(r.Finished+r.Removed)
}

// legacyResult derives the result of a channel on nsqd 0.5.0, which reports none, from the last minute or
// else from the totals. It is zero unless the policy has removed messages recently. now is in Unix seconds.
func legacyResult(c *Channel, s *policy.Status, now int64) Result {
	last := max(s.DeadLettered.Last, s.Expired.Last, s.Dropped.Last)
	total, recent := s.DeadLettered.Total+s.Expired.Total+s.Dropped.Total, uint64(c.Recent(c.DropRate))
	switch {
	case total == 0 || now-last >= int64(shortWindow/time.Second):
		return Result{}
	case min(recent, total) >= manyRemovals:
		return Result{uint64(c.Recent(c.FinishRate)), min(recent, total), c.Span}
	case last > c.LastFinish:
		return Result{Finished: c.Finished, Removed: total}
	}
	return Result{}
}

// KnownDelay returns Delay, or a lower bound if the nsqd is of version 0.5.0, which does not report it.
func (c *Channel) KnownDelay() time.Duration {
	return Duration(cmp.Or(c.Delay, max(c.OldestAge, c.OldestInFlight)))
}

// results holds the outcomes of the latest periods in which messages left a channel, oldest first.
type results []periodResult

type periodResult struct {
	first             time.Duration // start of the step of its first message
	finished, removed uint64
}

// add records the outcomes of the step that began at the given time.
func (h *results) add(at time.Duration, c *counts) {
	if c.finished == 0 && c.removed == 0 {
		return
	}
	if n := len(*h); n == 0 || at-(*h)[n-1].first >= resultPeriod {
		h.compact(at)
		*h = append(*h, periodResult{first: at})
	}
	last := &(*h)[len(*h)-1]
	last.finished += uint64(c.finished)
	last.removed += uint64(c.removed)
}

// compact precedes a new period. It bounds the history to the recent periods and one for each earlier hour.
func (h *results) compact(now time.Duration) {
	*h = slices.DeleteFunc(*h, func(p periodResult) bool { return now-p.first >= resultHorizon })
	if i := len(*h) - resultMessages; i > 0 && (*h)[i].first-(*h)[i-1].first < longWindow {
		(*h)[i-1].finished += (*h)[i].finished
		(*h)[i-1].removed += (*h)[i].removed
		*h = slices.Delete(*h, i, i+1)
	}
}

// read returns the result at now. current holds the outcomes of the step that began at the given time.
func (h results) read(now, at time.Duration, current *counts, delayLimit time.Duration) Result {
	since := func(start time.Duration) Result {
		r, first := Result{Finished: uint64(current.finished), Removed: uint64(current.removed)}, at
		for _, period := range slices.Backward(h) {
			if now-period.first >= resultHorizon || period.first < start && r.Finished+r.Removed >= resultMessages {
				break
			}
			r.Finished, r.Removed, first = r.Finished+period.finished, r.Removed+period.removed, period.first
		}
		if r.Finished+r.Removed > 0 {
			r.Span = Seconds(now - first)
		}
		return r
	}
	last := at // the step or period of the last removal
	for i, removed := len(h)-1, uint64(current.removed); i >= 0 && removed == 0; i-- {
		last, removed = h[i].first, h[i].removed
	}
	short, long := since(now-shortWindow), since(last-max(longWindow, delayLimit))
	if long.Loss() < short.Loss() {
		return long
	}
	return short
}

// ReadOverdue sets c.Overdue. c must hold the current delay and limits.
func (m *Meter) ReadOverdue(now time.Duration, c *Channel) {
	switch delay, limit := c.KnownDelay(), c.AcceptedDelay(); {
	case limit > 0 && delay > limit:
		m.exceededLimit, m.exceededAt = limit, now
	case limit != m.exceededLimit || delay <= limit/2 || now-m.exceededAt >= overdueHold:
		m.exceededLimit = 0
	}
	c.Overdue = m.exceededLimit > 0
}
