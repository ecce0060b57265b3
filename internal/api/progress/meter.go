package progress

import (
	"math"
	"math/bits"
	"slices"
	"time"
)

const (
	// step is the resolution of the recent counts and of the backlog's history.
	step  = 5 * time.Second
	steps = int64(Window / step)

	// The backlog's trend is measured over at least minTrend and at most maxTrend steps.
	minTrend = 9
	maxTrend = 60

	// attemptSteps is how long a failed delivery counts towards MaxAttempts, and quietSteps how long failures
	// must stop to end RequeuingFor and TimingOutFor. Both include the current step.
	attemptSteps = 4
	quietSteps   = 6

	// interruption is the longest time without service that does not restart the measurements. It covers
	// the restart of a consumer.
	interruption = 30 * time.Second
)

// counts holds the events of one step.
type counts struct {
	published, finished, requeued, timedOut, dropped uint32
	removed                                          uint32 // the part of dropped that a policy removed
	exhausted, discarded                             uint32 // see Result
	attempts                                         uint16
}

// A Meter keeps the recent history of one channel. It has no timer: each event advances it.
//
// Times are durations since any fixed instant and must not decrease. Before recording an event or
// calling Read, the caller calls Advance if Due returns true. A Meter is not safe for concurrent use.
type Meter struct {
	began  time.Duration
	index  int64         // number of the current step, counted from began
	next   time.Duration // end of the current step
	recent [steps]counts // by index modulo steps
	now    *counts       // the current step

	backlogs     []int64 // at the start of each step since the backlog was last empty, oldest first
	growth       float64
	growingSince time.Duration
	lagging      bool // the current growth has delayed messages

	finished, failing                bool
	lastFinish, failingSince         time.Duration
	requeues, timeouts               uint64 // since the last finish that was no discard
	finishedAttempts, failedAttempts uint16 // of the last finished message, and the highest since; 0 if unknown

	lastRequeue        time.Duration
	lastUnusualRequeue time.Duration // excludes the retries that the last finished message needed too

	unresolved bool   // see Channel.Unresolved
	answers    uint16 // one bit for each of the latest finishes and requeues, set for a requeue
	limit      attemptLimit
	suspicion  suspicion

	results                   results
	loss                      lossHold
	failures                  failureStreak
	successes                 successStreak
	exceededLimit, exceededAt time.Duration // the delay limit while the channel is overdue, and its last violation

	requeuing, timingOut latch
	abandons             run

	served, wasServed          bool
	servedSince, unservedSince time.Duration
}

// NewMeter returns a Meter whose measurements begin at now.
func NewMeter(now time.Duration) *Meter {
	m := &Meter{began: now, next: now + step}
	m.now = &m.recent[0]
	return m
}

// Due reports whether Advance must be called.
func (m *Meter) Due(now time.Duration) bool { return now >= m.next }

// Advance completes the steps that ended before now. backlog is the number of ready and in-flight
// messages after the previous event.
func (m *Meter) Advance(now time.Duration, backlog int64) {
	m.updateLatches(m.next)
	m.results.add(m.next-step, m.now)
	m.failures.add(m.next-step, m.now)
	m.successes.add(m.next-step, m.now)
	index := int64((now - m.began) / step)
	for i := max(m.index+1, index-maxTrend); i <= index; i++ {
		m.recent[i%steps] = counts{}
		m.sample(m.began+time.Duration(i)*step, backlog)
	}
	m.index = index
	m.next = m.began + time.Duration(index+1)*step
	m.now = &m.recent[index%steps]
}

// sample adds the backlog at one step boundary and updates the trend. A burst raises the peak of the
// backlog but not its minimum, so growth begins when the minimum rises from each third of the history
// to the next. Growth ends when the minimum of the last third no longer exceeds both others.
func (m *Meter) sample(at time.Duration, backlog int64) {
	if backlog <= 0 {
		m.resetTrend()
		return
	}
	if len(m.backlogs) == maxTrend {
		m.backlogs = slices.Delete(m.backlogs, 0, 1)
	}
	m.backlogs = append(m.backlogs, backlog)
	if len(m.backlogs) < minTrend {
		return
	}
	third := len(m.backlogs) / 3
	h := m.backlogs[len(m.backlogs)-3*third:]
	first, middle, last := slices.Min(h[:third]), slices.Min(h[third:2*third]), slices.Min(h[2*third:])
	span := time.Duration(third) * step
	if m.growth == 0 {
		if first >= middle || middle >= last {
			return
		}
		m.growingSince = at - 3*span + step
		m.lagging = false
	}
	m.growth = 0
	if last > max(first, middle) {
		m.growth = float64(last-first) / (2 * span.Seconds())
	}
}

func (m *Meter) resetTrend() { m.backlogs, m.growth = nil, 0 }

// Published records n messages that the channel received.
func (m *Meter) Published(n int) { m.now.published += uint32(n) }

// Dropped records n messages that left the channel without being finished.
func (m *Meter) Dropped(n int) { m.now.dropped += uint32(n) }

// Removed records that a policy has removed n of the messages that are passed to Dropped.
func (m *Meter) Removed(n int) { m.now.removed += uint32(n) }

// Exhausted records that n of the messages that are passed to Removed had reached their attempt limit.
func (m *Meter) Exhausted(n int) { m.now.exhausted += uint32(n) }

// Finished records n finished messages. n may be 0. attempts is their attempt count, or 0 if it is unknown.
func (m *Meter) Finished(now time.Duration, n int, attempts uint16) {
	if n <= 0 {
		return
	}
	m.now.finished += uint32(n)
	m.finished, m.lastFinish = true, now
	switch m.limit.finished(attempts) {
	case discarded:
		m.now.discarded += uint32(n)
		m.suspicion.discarded(now, attempts)
	case doubtful: // it is no loss, but only the next messages can show a recovery
	case processed:
		m.answers <<= n
		if attempts > 1 || uint8(m.answers) == 0 {
			m.unresolved = false
		}
		m.finishedAttempts = attempts
		m.Cleared()
	}
}

// Cleared forgets the failures since the last finish, because their messages are gone.
func (m *Meter) Cleared() {
	m.failing = false
	m.requeues = 0
	m.timeouts = 0
	m.failedAttempts = 0
}

// Failed records requeued and timed-out deliveries. attempts is their highest attempt count, or 0 if
// it is unknown.
func (m *Meter) Failed(now time.Duration, requeued, timedOut int, attempts uint16) {
	if requeued+timedOut == 0 {
		return
	}
	m.reviewDiscards(now, requeued > 0, attempts)
	if !m.failing {
		m.failing, m.failingSince = true, now
	}
	if requeued > 0 {
		m.answers = ^(^m.answers << requeued)
		m.lastRequeue = now
		if attempts >= m.finishedAttempts {
			m.lastUnusualRequeue = now
		}
		m.limit.requeued(now, attempts)
	}
	m.requeues += uint64(requeued)
	m.timeouts += uint64(timedOut)
	m.now.requeued += uint32(requeued)
	m.now.timedOut += uint32(timedOut)
	m.now.attempts = max(m.now.attempts, attempts)
	m.failedAttempts = max(m.failedAttempts, attempts)
}

// Abandoned records a consumer that disconnected with messages in flight less than Window after it
// subscribed.
func (m *Meter) Abandoned(now time.Duration) { m.abandons.add(now) }

// A latch is a condition with separate thresholds for its beginning and its end.
type latch struct {
	on    bool
	since time.Duration
}

// seconds returns for how long the latch has been on, or 0 if it is off.
func (l latch) seconds(now time.Duration) float64 {
	if !l.on {
		return 0
	}
	return Seconds(max(time.Millisecond, now-l.since))
}

// ago returns the counts of the nth step before the current one. n is less than steps.
func (m *Meter) ago(n int64) *counts { return &m.recent[(m.index-n+steps)%steps] }

func (m *Meter) updateLatches(now time.Duration) {
	m.updateLatch(&m.requeuing, now, 1, func(c *counts) uint32 { return c.requeued })
	m.updateLatch(&m.timingOut, now, 10, func(c *counts) uint32 { return c.timedOut })
}

// updateLatch turns l on if the failures, multiplied by weight, outnumber the finishes. They must span
// three steps, because the exit of one consumer causes a single burst.
func (m *Meter) updateLatch(l *latch, now time.Duration, weight int64, failures func(*counts) uint32) {
	var failed, finished int64
	newest, oldest := steps, int64(0)
	for n := range steps {
		c := m.ago(n)
		finished += int64(c.finished - c.discarded)
		if f := failures(c); f > 0 {
			failed += int64(f)
			newest = min(newest, n)
			oldest = n
		}
	}
	manyFail := failed >= manyFailures && weight*failed > finished
	spansThreeSteps := oldest-newest >= 2
	switch {
	case newest >= quietSteps || 2*weight*failed <= finished:
		l.on = false
	case !l.on && manyFail && spansThreeSteps:
		*l = latch{true, now - time.Duration(oldest)*step}
	}
}

// SetServed records whether the channel is unpaused and has a consumer. When service begins after more
// than a short interruption, the trend restarts: the earlier growth was not the consumers' fault.
func (m *Meter) SetServed(now time.Duration, served bool) {
	switch {
	case served == m.served:
	case !served:
		m.unservedSince = now
	case !m.wasServed || now-m.unservedSince > interruption:
		m.wasServed, m.servedSince = true, now
		m.resetTrend()
	}
	m.served = served
}

// Read sets the fields of c that depend on history, and raises c.MaxAttempts. wall is the time that
// corresponds to now. c must hold the channel's delay and limits.
func (m *Meter) Read(now time.Duration, wall time.Time, c *Channel) {
	m.expireDiscards(now)
	var published, finished, requeued, timedOut, dropped float64
	for n := range steps {
		s := m.ago(n)
		published += float64(s.published)
		finished += float64(s.finished)
		requeued += float64(s.requeued)
		timedOut += float64(s.timedOut)
		dropped += float64(s.dropped)
		if n < attemptSteps {
			c.MaxAttempts = max(c.MaxAttempts, int(s.attempts))
		}
	}
	m.updateLatches(now)
	c.RequeuingFor = m.requeuing.seconds(now)
	c.TimingOutFor = m.timingOut.seconds(now)
	c.Abandons = int(m.abandons.at(now))
	if c.Abandons > 0 {
		c.AbandonsFor = Seconds(now - m.abandons.first)
	}
	if published+finished+requeued+timedOut+dropped > 0 {
		c.Span = Seconds(max(time.Second, now-max(m.began, m.next-Window)))
		c.PublishRate = rounded(published / c.Span)
		c.FinishRate = rounded(finished / c.Span)
		c.DropRate = rounded(dropped / c.Span)
		c.RequeueRate = rounded(requeued / c.Span)
		c.TimeoutRate = rounded(timedOut / c.Span)
	}
	if m.finished {
		c.LastFinish = wall.Add(m.lastFinish - now).Unix()
		c.SinceFinish = Seconds(now - m.lastFinish)
	}
	if m.failing {
		c.RequeuesSinceFinish = m.requeues
		c.TimeoutsSinceFinish = m.timeouts
		c.FailingFor = Seconds(now - m.failingSince)
		c.Retrying = m.failedAttempts < m.finishedAttempts
	}
	c.Result = m.readResult(now, c)
	c.Losing = m.loss.update(now, max(m.lastUnusualRequeue, m.successes.began), c.Result, c.AcceptedLoss())
	c.DiscardsTimedOut = c.Result.Discarded > 0 && m.limit.highest < clientAttempts
	if c.OldestAge > 0 {
		c.LatestRequeues = bits.OnesCount16(m.answers)
	}
	if m.growth > 0 {
		c.Growth = rounded(m.growth)
		c.GrowingFor = Seconds(now - m.growingSince)
	}
	if m.served {
		c.ServedFor = Seconds(max(time.Millisecond, now-m.servedSince))
	} else if m.wasServed {
		c.UnservedFor = Seconds(max(time.Millisecond, now-m.unservedSince))
	}
}

// ReadUnresolved sets s.Unresolved. All other fields of s must be set. retries states whether the channel still
// has a message whose delivery has failed.
func (m *Meter) ReadUnresolved(now time.Duration, s *State, retries bool) {
	recentlyLost := s.Result.Lost() > 0 && now-m.lastRequeue <= Duration(noneFinished)
	switch {
	case s.Paused, !s.served(), !retries && !recentlyLost:
		m.unresolved = false
	case now-m.lastRequeue > shortWindow: // the longest requeue delay of go-nsq
		m.unresolved = false
	case s.requeuesAll() || s.backingOff():
		m.unresolved = true
	}
	s.Unresolved = m.unresolved
}

// ReadLagging sets c.Lagging. c must hold the result of Read and the current OldestAge. That age falls
// with every delivery, so it crosses a threshold many times while it rises; the latch hides this.
func (m *Meter) ReadLagging(c *Channel) {
	if m.growth > 0 {
		m.lagging = m.lagging || c.growthDelays()
		c.Lagging = m.lagging
	}
}

// growthDelays reports whether the oldest ready message has waited noticeably during the current growth.
func (c *Channel) growthDelays() bool {
	const lateAge, longGrowth, noticeableAge = 30, 120, 2 // seconds
	return c.OldestAge >= lateAge || (c.GrowingFor >= longGrowth && c.OldestAge >= noticeableAge)
}

// rounded keeps a rate short in JSON, and precise enough to recover the count.
func rounded(rate float64) float64 { return math.Round(rate*1e4) / 1e4 }

// Recent returns the number of events behind one of the rates of c.
func (c *Channel) Recent(rate float64) int64 { return int64(math.Round(rate * c.Span)) }
