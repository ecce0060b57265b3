package history

import (
	"cmp"
	"slices"
	"time"
)

// shortestStall is how long a write must be in progress, with no write acknowledged, to count
// as a write outage.
const shortestStall = 250 * time.Millisecond

// stalls returns the write outages: the intervals in which clients attempted writes and no
// member acknowledged one, because there was no leader or the machine was overloaded. Deadlines
// are extended by these intervals. Other invariants check the outages themselves.
func stalls(run *Run) intervals {
	var tried, done []*Op
	for i := range run.Ops {
		op := &run.Ops[i]
		if !op.Writes() || !slices.Contains(run.Header.Nodes, op.Node) {
			continue
		}
		tried = append(tried, op)
		if op.Outcome == Done {
			done = append(done, op)
		}
	}
	slices.SortStableFunc(done, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })

	var all []interval
	last := time.Duration(0)
	until := func(end time.Duration) {
		if since := tryingSince(tried, last, end); since < never && end-since > shortestStall {
			all = append(all, interval{since, end})
		}
		last = end
	}
	for _, op := range done {
		until(op.Return)
	}
	if len(tried) > 0 { // an outage may last until the workload ends
		until(slices.MaxFunc(tried, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) }).Return)
	}
	return merge(all)
}

// Writes reports whether op requests a change to the registry.
func (op *Op) Writes() bool {
	switch op.Kind {
	case Register, Unregister, CreateTopic, CreateChannel, DeleteTopic, DeleteChannel, Tombstone, TimedWrite:
		return true
	}
	return false
}

// afterStalls returns the time at which d has elapsed since from, not counting write outages
// and times without a quorum. It returns never if such an interval does not end.
func (e *evidence) afterStalls(from, d time.Duration) time.Duration {
	if from == never {
		return never
	}
	by := from + d
	for _, s := range e.standstill {
		if s.from >= by {
			break
		}
		if s.to == never {
			return never
		}
		if s.to > from {
			by += s.to - max(s.from, from)
		}
	}
	return by
}
