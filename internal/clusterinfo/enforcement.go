package clusterinfo

import (
	"cmp"

	"nsqraft/internal/policy"
)

// addStatus adds one nsqd's status of a queue to sum and returns the result. Either may be nil. It may
// modify sum.
func addStatus(sum, s *policy.Status) *policy.Status {
	switch {
	case s == nil:
		return sum
	case sum == nil:
		return new(*s)
	}
	sum.Applied = cmp.Or(sum.Applied, s.Applied)
	sum.Depth += s.Depth
	sum.Bytes += s.Bytes
	sum.Full = sum.Full || s.Full
	sum.DeadLettered = addCounter(sum.DeadLettered, s.DeadLettered)
	sum.Expired = addCounter(sum.Expired, s.Expired)
	sum.Dropped = addCounter(sum.Dropped, s.Dropped)
	sum.Rejected = addCounter(sum.Rejected, s.Rejected)
	sum.ExpiredMoved += s.ExpiredMoved
	sum.Pending += s.Pending
	if sum.Blocked == "" {
		sum.Blocked, sum.BlockedSince = s.Blocked, s.BlockedSince
	}
	return sum
}

// addCounter returns the sum of two nsqds' counters. Its burst is the later one, together with the other
// unless a policy.BurstGap separates them.
func addCounter(a, b policy.Counter) policy.Counter {
	if a.Last < b.Last {
		a, b = b, a
	}
	a.Total += b.Total
	if b.Recent(a.Since) {
		a.Since, a.Burst = min(a.Since, b.Since), a.Burst+b.Burst
	}
	return a
}
