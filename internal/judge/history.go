package judge

import (
	"math"
	"time"

	"nsqraft/internal/clusterinfo"
)

// A queueKey identifies a topic, or a channel if channel is not empty.
type queueKey struct{ topic, channel string }

// queueSample is a sample of the counters of a topic or channel.
type queueSample struct {
	at                                            time.Time
	depth, inFlight, finished, requeued, timedOut int64
	low                                           int64 // minimum depth from this sample until the next
}

// same reports whether two samples have the same counters.
func (m queueSample) same(o queueSample) bool {
	o.at, o.low = m.at, m.low
	return m == o
}

// A queueHistory is the history of a topic or channel over the last growthSpan. An idle queue has a single
// sample.
type queueHistory struct {
	past     []queueSample // oldest first; each sample is valid until the next
	fruitful queueSample   // sample at the last finish, or the first sample
	requeued queueSample   // sample at the last requeue, or the first sample
	served   queueSample   // last sample with connected consumers
	failing  failing       // see failures
	tide     shrinkTracker
	paused   time.Time // when the pause was first observed; zero if not paused
	seen     bool      // the transition to paused was observed, so paused is the actual time
	told     time.Time // time of the pause from the audit log, if the transition was not observed
}

const (
	// markEvery is the minimum interval between two samples of a queueHistory.
	markEvery = 20 * time.Second
	// leastPast is the minimum history needed to compute a rate.
	leastPast = 10 * time.Second
)

// recordSample adds the sample m to the history of p, stores the history in kept and returns it.
func (l *evaluation) recordSample(p queueKey, m queueSample, paused bool, kept map[queueKey]*queueHistory) *queueHistory {
	t := l.judge.histories[p]
	if t == nil {
		t = new(queueHistory)
	}
	kept[p] = t
	l.judge.pause(t, p, paused, m.at)
	m.low = m.depth
	t.tide.observe(m)
	n := len(t.past)
	if n == 0 || m.finished != t.fruitful.finished {
		t.fruitful = m
	}
	if n == 0 || m.requeued != t.requeued.requeued {
		t.requeued = m
	}
	if n > 0 {
		t.past[n-1].low = min(t.past[n-1].low, m.depth)
	}
	if n == 0 || m.at.Sub(t.past[n-1].at) >= markEvery && !m.same(t.past[n-1]) {
		t.past = append(t.past, m)
	}
	for len(t.past) > 1 && m.at.Sub(t.past[1].at) >= growthSpan {
		t.past = t.past[1:]
	}
	return t
}

// A change is the difference between two samples.
type change struct {
	over                         time.Duration // 0 if there is not enough history; all other fields are then zero
	from                         queueSample
	finished, requeued, timedOut int64
}

// change returns the activity during the span before now, or since the start of the history if that is
// shorter. A counter that decreased, as after an nsqd restart, yields 0.
func (t *queueHistory) change(now queueSample, span time.Duration) change {
	from := t.past[0]
	for _, m := range t.past {
		if now.at.Sub(m.at) >= span {
			from = m
		}
	}
	over := min(now.at.Sub(from.at), span)
	if over < leastPast {
		return change{}
	}
	return from.until(now, over)
}

// until returns the activity between m and now, with over as its duration.
func (m queueSample) until(now queueSample, over time.Duration) change {
	return change{
		over: over, from: m, finished: clusterinfo.Increase(m.finished, now.finished),
		requeued: clusterinfo.Increase(m.requeued, now.requeued), timedOut: clusterinfo.Increase(m.timedOut, now.timedOut),
	}
}

// lowest returns the minimum depth between two times.
func (t *queueHistory) lowest(from, to time.Time) int64 {
	low := int64(math.MaxInt64)
	for i, m := range t.past {
		if m.at.Before(to) && (i == len(t.past)-1 || t.past[i+1].at.After(from)) {
			low = min(low, m.low)
		}
	}
	return low
}

// growth returns the growth of the queue in messages per second, or 0 if it is insignificant. A burst
// that consumers work off raises the peak depth but not the minimum. The minimum depth must therefore
// rise from each third of the window to the next.
func (t *queueHistory) growth(now queueSample) float64 {
	over := min(now.at.Sub(t.past[0].at), growthSpan)
	if over < minGrowthHistory || t.tide.recovered() {
		return 0
	}
	third := over / 3
	var low [3]int64
	for i := range low {
		low[i] = t.lowest(now.at.Add(-time.Duration(3-i)*third), now.at.Add(-time.Duration(2-i)*third))
	}
	// The threshold per growthSpan is 100 messages or a tenth of the depth, scaled to one third.
	much := max(100, float64(now.depth)/10) * float64(third) / float64(growthSpan)
	if float64(low[1]-low[0]) <= much || float64(low[2]-low[1]) <= much {
		return 0
	}
	return float64(low[2]-low[0]) / (2 * third.Seconds())
}

// A shrinkTracker tracks how long a queue has been shrinking. In-flight messages are included, because they may
// be requeued.
type shrinkTracker struct {
	high    queueSample   // sample at the last increase, or the first sample
	last    queueSample   // most recent sample
	longest time.Duration // longest period of shrinking before high
	at      time.Time     // end of that period
}

func (t *shrinkTracker) observe(m queueSample) {
	left := func(m queueSample) int64 { return m.depth + m.inFlight }
	if t.last.at.IsZero() || left(m) > left(t.last) {
		fell := t.last.at.Sub(t.high.at)
		if left(t.last) < left(t.high) && (fell >= t.longest || m.at.Sub(t.at) > growthSpan) {
			t.longest, t.at = fell, m.at
		}
		t.high = m
	}
	t.last = m
}

// recovered reports whether a queue that was growing has been shrinking long enough to count as recovered.
// The period must be longer than the gaps between earlier bursts.
func (t *shrinkTracker) recovered() bool {
	fell := t.last.at.Sub(t.high.at)
	return t.last.depth < t.high.depth && fell >= fallingFor && fell > 2*t.longest
}

func sampleOf(c *clusterinfo.Channel, at time.Time) queueSample {
	return queueSample{at: at, depth: c.Depth, inFlight: c.InFlight, finished: c.Finished, requeued: c.Requeued, timedOut: c.TimedOut}
}
