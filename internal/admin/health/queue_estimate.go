package health

import (
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/progress"
)

// A reading is the sum of a channel's statistics on the nsqds that report no measurements.
type reading struct {
	nsqds, starts                        int64 // number of nsqds and sum of their start times, which identify the set
	depth, inFlight, deferred, consumers int64
	unready                              int64
	finished, requeued, timedOut         int64
}

func (r *reading) add(n *clusterinfo.Node, s *clusterinfo.ChannelStats) {
	r.nsqds++
	if n.Stats != nil {
		r.starts += n.Stats.StartTime
	}
	r.depth += s.Depth
	r.inFlight += s.InFlightCount
	r.deferred += s.DeferredCount
	r.consumers += s.ClientCount
	r.unready += s.UnreadyCount
	r.finished += s.Finished()
	r.requeued += s.RequeueCount
	r.timedOut += s.TimeoutCount
}

// An estimator derives a channel's measurements from successive readings, for upstream nsqds. It cannot
// see attempt counts, bytes or individual consumers.
type estimator struct {
	meter    *progress.Meter
	began    time.Time
	last     reading
	at       time.Duration // of last, since began
	nonEmpty time.Duration // since when messages have been ready
	finished int64         // since began
	marks    []mark        // oldest first
}

// A mark records the backlog at one reading. Some of it is unfinished until the estimator has counted
// target finishes.
type mark struct {
	at     time.Duration
	target int64
}

const (
	// estimateStep and maxEstimateSteps bound the parts over which the events between two readings are spread.
	estimateStep     = 5 * time.Second
	maxEstimateSteps = 120
	// firstReading is how long the failures and idleness in the first reading are assumed to have lasted.
	firstReading = 15 * time.Second
	// markSpacing is the ratio of the delay to the time between two marks, and so sets the precision of the
	// estimate. The number of marks grows only with the logarithm of the delay.
	markSpacing = 16
)

// newEstimator returns an estimator whose first reading is r. The counters since the nsqds started
// already show two problems: consumers that have never finished a message, and consumers at RDY 0.
func newEstimator(now time.Time, r reading) *estimator {
	e := &estimator{meter: progress.NewMeter(0), began: now, last: r}
	failing := r.finished <= 0 && r.requeued+r.timedOut > 0
	allUnready := r.depth > 0 && r.inFlight == 0 && r.unready == r.consumers
	if r.consumers > 0 && (failing || allUnready) {
		e.meter.SetServed(-firstReading, true)
		e.nonEmpty = -firstReading
	}
	if failing {
		e.meter.Failed(-firstReading, int(r.requeued), int(r.timedOut), 0)
	}
	return e
}

// observe adds the reading r, taken at the given time, and returns the channel's state.
func (e *estimator) observe(at time.Time, r reading, limits progress.Limits) progress.State {
	now := at.Sub(e.began)
	from := e.last
	if r.nsqds != from.nsqds || r.starts != from.starts { // the counters are not comparable
		from.finished, from.requeued, from.timedOut = r.finished, r.requeued, r.timedOut
		e.marks = nil
	}
	e.finished += clusterinfo.Increase(from.finished, r.finished)
	parts := int64(min(max(1, (now-e.at)/estimateStep), maxEstimateSteps))
	for i := int64(1); i <= parts; i++ {
		share := func(before, after int64) int {
			n := clusterinfo.Increase(before, after)
			return int(n*i/parts - n*(i-1)/parts)
		}
		t := e.at + (now-e.at)*time.Duration(i)/time.Duration(parts)
		if before, after := from.depth+from.inFlight, r.depth+r.inFlight; e.meter.Due(t) {
			e.meter.Advance(t, before+(after-before)*i/parts)
		}
		e.meter.Failed(t, share(from.requeued, r.requeued), share(from.timedOut, r.timedOut), 0)
		e.meter.Finished(t, share(from.finished, r.finished), 0)
	}
	e.meter.SetServed(now, r.consumers > 0)
	if from.depth == 0 {
		e.nonEmpty = now
	}
	if r.depth+r.inFlight+r.deferred == 0 {
		e.meter.Cleared()
		e.marks = nil
	}
	e.last = r
	e.at = now

	s := progress.State{Depth: r.depth, InFlight: r.inFlight, Deferred: r.deferred, Consumers: r.consumers}
	e.meter.Read(now, at, &s.Channel)
	if r.depth > 0 {
		s.OldestAge = progress.Seconds(now - e.nonEmpty)
		if s.FinishRate > 0 && s.SinceFinish < estimateStep.Seconds() { // Little's law
			s.OldestAge = min(s.OldestAge, float64(r.depth)/s.FinishRate)
		}
	}
	s.Limits = limits
	s.Delay = progress.Seconds(max(time.Millisecond, e.delay(now, r.depth+r.inFlight)))
	e.meter.ReadOverdue(now, &s.Channel)
	return s
}

// delay adds the backlog at now, and returns a lower bound of the channel's delay: the age of the earliest
// backlog that is larger than the number of messages finished since.
func (e *estimator) delay(now time.Duration, backlog int64) time.Duration {
	e.marks = slices.DeleteFunc(e.marks, func(m mark) bool { return m.target <= e.finished })
	if len(e.marks) == 0 && backlog > 0 {
		e.marks = append(e.marks, mark{now, e.finished + backlog})
	}
	if len(e.marks) == 0 {
		return 0
	}
	delay := now - e.marks[0].at
	if backlog > 0 && now-e.marks[len(e.marks)-1].at > delay/markSpacing {
		e.marks = append(e.marks, mark{now, e.finished + backlog})
	}
	return delay
}
