package progress

import (
	"cmp"
	"slices"
	"time"

	"nsqraft/internal/api/policy"
)

// A channel has two outcomes. Its delay is how long its oldest unfinished message has been due. Its result
// is the share of its messages that consumers processed, as opposed to those that a policy removed or a
// client library discarded.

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
	// lossQuiet is how long requeues and losses must stop to end a lossHold. It exceeds the longest backoff of
	// go-nsq and pynsq.
	lossQuiet = 5 * time.Minute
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

	Exhausted uint64 `json:"exhausted,omitempty"` // the part of Removed that reached the policy's attempt limit
	Discarded uint64 `json:"discarded,omitempty"` // the part of Finished that exceeded the client's attempt limit
}

// Add adds the counts of other, and keeps the longer span.
func (r *Result) Add(other Result) {
	r.Finished += other.Finished
	r.Removed += other.Removed
	r.Exhausted += other.Exhausted
	r.Discarded += other.Discarded
	r.Span = max(r.Span, other.Span)
}

// Lost returns the number of messages that left the channel unprocessed.
func (r Result) Lost() uint64 { return r.Removed + r.Discarded }

// MostlyExhausted reports whether most lost messages became dead letters because consumers failed.
func (r Result) MostlyExhausted() bool { return 2*r.Exhausted > r.Lost() }

// MostlyDiscarded reports whether client libraries discarded most of the lost messages.
func (r Result) MostlyDiscarded() bool { return 2*r.Discarded > r.Lost() }

// Loss returns the share of the messages that were lost, between 0 and 1.
func (r Result) Loss() float64 { return float64(r.Lost()) / float64(max(1, r.Finished+r.Removed)) }

// exceeds reports whether many messages were lost, and more than the percentage. One message exceeds 0 percent.
func (r Result) exceeds(percent int) bool {
	return (r.Lost() >= manyRemovals || percent == 0) && 100*r.Lost() > uint64(percent)*(r.Finished+r.Removed)
}

// DelayDuration returns Delay as a duration.
func (c *Channel) DelayDuration() time.Duration { return Duration(c.Delay) }

// results holds the outcomes of the latest periods in which messages left a channel, oldest first.
type results []periodResult

type periodResult struct {
	first time.Duration // start of the step of its first message
	Result
}

func (c *counts) result() Result {
	return Result{Finished: uint64(c.finished), Removed: uint64(c.removed), Exhausted: uint64(c.exhausted), Discarded: uint64(c.discarded)}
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
	(*h)[len(*h)-1].Add(c.result())
}

// compact precedes a new period. It bounds the history to the recent periods and one for each earlier hour.
func (h *results) compact(now time.Duration) {
	*h = slices.DeleteFunc(*h, func(p periodResult) bool { return now-p.first >= resultHorizon })
	if i := len(*h) - resultMessages; i > 0 && (*h)[i].first-(*h)[i-1].first < longWindow {
		(*h)[i-1].Add((*h)[i].Result)
		*h = slices.Delete(*h, i, i+1)
	}
}

// read returns the result at now. current holds the outcomes of the step that began at the given time.
func (h results) read(now, at time.Duration, current *counts, delayLimit time.Duration) Result {
	since := func(start time.Duration) Result {
		r := current.result()
		first := at
		for _, period := range slices.Backward(h) {
			if now-period.first >= resultHorizon || (period.first < start && r.Finished+r.Removed >= resultMessages) {
				break
			}
			r.Add(period.Result)
			first = period.first
		}
		if r.Finished+r.Removed > 0 {
			r.Span = Seconds(now - first)
		}
		return r
	}
	last := at // the step or period of the last loss
	for i, lost := len(h)-1, current.result().Lost(); i >= 0 && lost == 0; i-- {
		last, lost = h[i].first, h[i].Lost()
	}
	short, long := since(now-shortWindow), since(last-max(longWindow, delayLimit))
	if long.Loss() < short.Loss() {
		return long
	}
	return short
}

// readResult returns the channel's result. c must hold the current delay and limits.
func (m *Meter) readResult(now time.Duration, c *Channel) Result {
	at := m.next - step
	r := m.results.read(now, at, m.now, c.AcceptedDelay())
	reported := c.exceededBy(r) || now < m.loss.until
	if reported && c.AcceptedLoss() > 0 && m.now.result().Lost() == 0 && m.successes.repaired(now, c.DelayDuration()) {
		m.results = results{{m.successes.began, Result{Finished: m.successes.finished}}}
		return m.results.read(now, at, m.now, c.AcceptedDelay())
	}
	failures := m.failures
	failures.add(at, m.now)
	// A higher loss limit makes a streak likely by chance.
	if streak := failures.result(now); !c.exceededBy(r) && c.exceededBy(streak) && c.AcceptedLoss() <= DefaultLossLimit {
		return streak
	}
	return r
}

// exceededBy reports whether the loss of r is not accepted.
func (l Limits) exceededBy(r Result) bool { return r.exceeds(l.AcceptedLoss()) }

// A lossHold keeps a loss reported while its cause lasts. The loss falls with every success, so it crosses its
// limit many times while it rises.
type lossHold struct {
	limit int // percent
	until time.Duration
}

// update takes the result at now and the time of the last loss or unusual requeue, and returns Channel.Losing.
// Few lost messages cannot begin the problem, but they prolong it, because a slow channel has few in its windows.
func (h *lossHold) update(now, lastFailure time.Duration, r Result, limit int) bool {
	lost, accepted := 100*r.Lost(), uint64(limit)*(r.Finished+r.Removed)
	causeLasts := now-lastFailure < lossQuiet && 2*lost > accepted
	held := now < h.until && limit == h.limit && causeLasts
	switch {
	case r.exceeds(limit), held && lost > accepted:
		*h = lossHold{limit, now + shortWindow}
	case !held:
		*h = lossHold{}
	}
	return now < h.until
}

// Redriven records that n dead letters have returned to the channel. They no longer count as removed.
func (m *Meter) Redriven(n int) {
	m.loss = lossHold{}
	left := uint64(n)
	take := func(removed uint64) uint64 {
		taken := min(left, removed)
		left -= taken
		return removed - taken
	}
	m.failures.exhausted -= min(left, m.failures.exhausted)
	m.now.removed = uint32(take(uint64(m.now.removed)))
	m.now.exhausted = min(m.now.exhausted, m.now.removed)
	for i := range slices.Backward(m.results) {
		period := &m.results[i]
		period.Removed = take(period.Removed)
		period.Exhausted = min(period.Exhausted, period.Removed)
	}
}

// ReadOverdue sets c.Overdue. c must hold the current delay and limits.
func (m *Meter) ReadOverdue(now time.Duration, c *Channel) {
	switch delay, limit := c.DelayDuration(), c.AcceptedDelay(); {
	case limit > 0 && delay > limit:
		m.exceededLimit, m.exceededAt = limit, now
	case limit != m.exceededLimit || delay <= limit/2 || now-m.exceededAt >= overdueHold:
		m.exceededLimit = 0
	}
	c.Overdue = m.exceededLimit > 0
}
