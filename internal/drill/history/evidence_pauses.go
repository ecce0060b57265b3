package history

import (
	"fmt"
	"slices"
	"time"
)

const (
	// shortestFreeze is the shortest time without any completed call that counts as a machine
	// pause. Normally, hundreds of calls complete each second.
	shortestFreeze = 100 * time.Millisecond
	// aliveWithin is the window before and after a pause from which the rate of calls to nsqds
	// is estimated. nsqds do not depend on the nsqlookupd cluster. If fewer than minExpectedCalls of
	// their calls were expected during the pause, the silence may be chance.
	aliveWithin      = time.Second
	minExpectedCalls = 10
	// electionBy is the shortest pause that can cost a leader its lease. electedWithin is the
	// time within which a new leader is then elected.
	electionBy    = 150 * time.Millisecond
	electedWithin = 2 * time.Second
)

// freezes returns the intervals in which the machine or nsqdrill was paused. In such an
// interval no call completed, not even to real nsqds, which completed many calls just before
// and after. Delays and leader changes caused by a pause are not attributed to the cluster.
func freezes(run *Run) intervals {
	var all, nsqds []time.Duration // return times of calls
	for i := range run.Ops {
		op := &run.Ops[i]
		all = append(all, op.Return)
		if slices.Contains(run.Header.NSQDs, op.Node) {
			nsqds = append(nsqds, op.Return)
		}
	}
	for i := range run.Samples {
		all = append(all, run.Samples[i].At)
	}
	slices.Sort(all)
	slices.Sort(nsqds)

	due := func(d, from, to time.Duration) bool {
		first, _ := slices.BinarySearch(nsqds, from)
		last, _ := slices.BinarySearch(nsqds, to+1)
		return float64(last-first)*d.Seconds() >= minExpectedCalls*aliveWithin.Seconds()
	}
	var found intervals
	for i := 1; i < len(all); i++ {
		from, to := all[i-1], all[i]
		d := to - from
		if d >= shortestFreeze && due(d, from-aliveWithin, from) && due(d, to, to+aliveWithin) {
			found = append(found, interval{from, to})
		}
	}
	return found
}

// during returns the intervals of s that overlap [from, to], clipped to that range.
func (s intervals) during(from, to time.Duration) intervals {
	var within intervals
	for _, i := range s {
		if i.from <= to && from <= i.to {
			within = append(within, interval{max(i.from, from), min(i.to, to)})
		}
	}
	return within
}

// sum returns the total length of s.
func (s intervals) sum() (d time.Duration) {
	for _, i := range s {
		d += i.to - i.from
	}
	return d
}

// elapsedWithoutPauses returns the time from a to b, excluding machine pauses.
func (e *evidence) elapsedWithoutPauses(a, b time.Duration) time.Duration {
	return b - a - e.frozen.during(a, b).sum()
}

// elections returns the number of machine pauses from a to b that were long enough to cause an
// election.
func (e *evidence) elections(a, b time.Duration) (n int) {
	for _, i := range e.frozen {
		if i.from <= b && a <= i.to && i.to-i.from >= electionBy {
			n++
		}
	}
	return n
}

// pauseNote returns an evidence suffix that describes the machine pauses, or "" if there were none.
func (e *evidence) pauseNote() string {
	if len(e.frozen) == 0 {
		return ""
	}
	longest := time.Duration(0)
	for _, i := range e.frozen {
		longest = max(longest, i.to-i.from)
	}
	return fmt.Sprintf("; machine pauses are excluded (%s, up to %s each)", numbered(len(e.frozen), "pause"), seconds(longest))
}
