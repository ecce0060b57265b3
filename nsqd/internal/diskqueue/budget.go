package diskqueue

import (
	"math"
	"sync/atomic"
)

// minShare is the number of released bytes that a queue may keep under any Budget.
const minShare = 64 << 10

// A Budget limits the disk space that released messages occupy in a group of queues. While the group
// exceeds the limit, a queue with more than an equal share frees its space without waiting for SyncTimeout.
// That costs fsyncs, but never blocks Release. The zero value has no limit. A Budget is safe for
// concurrent use.
type Budget struct {
	limit  atomic.Int64 // in bytes; 0 means none
	used   atomic.Int64 // the sum of Queue.charged
	queues atomic.Int64 // those with a charge
	open   atomic.Int64 // all queues
	recent atomic.Int64 // bytes of memory; see maxRecent
}

// SetLimit sets the limit in bytes. Each queue applies it from its next Release or periodic sync.
func (b *Budget) SetLimit(bytes int64) { b.limit.Store(max(bytes, 1)) }

// PerQueue returns the limit divided by the number of open queues, in bytes.
func (b *Budget) PerQueue() int64 {
	limit := b.limit.Load()
	if limit == 0 {
		return math.MaxInt64
	}
	return limit / max(1, b.open.Load())
}

// addOpen changes the number of open queues by n. b may be nil.
func (b *Budget) addOpen(n int64) {
	if b != nil {
		b.open.Add(n)
	}
}

// change replaces the charge of one queue.
func (b *Budget) change(from, to int64) {
	switch {
	case from == to:
		return
	case from == 0:
		b.queues.Add(1)
	case to == 0:
		b.queues.Add(-1)
	}
	b.used.Add(to - from)
}

// share returns the bytes that each queue may keep if the limit is exceeded.
func (b *Budget) share() (bytes int64, exceeded bool) {
	limit := b.limit.Load()
	if limit == 0 || b.used.Load() <= limit {
		return 0, false
	}
	return max(minShare, limit/max(1, b.queues.Load())), true
}

// chargeLocked records the size of the released messages that are still on disk in the budget. A closed
// queue has no charge.
func (q *Queue) chargeLocked() {
	if q.o.Budget == nil {
		return
	}
	var bytes int64
	if !q.closed {
		released := q.releasedLocked()
		bytes = released.Offset
		for _, s := range q.segments[:q.indexLocked(released.Segment)] {
			bytes += s.size
		}
	}
	q.o.Budget.change(q.charged, bytes)
	q.charged = bytes
}

// applyBudgetLocked trims a queue that exceeds its share, and starts a round as soon as that can remove a
// segment.
func (q *Queue) applyBudgetLocked() {
	q.chargeLocked()
	if q.charged == 0 {
		return
	}
	share, exceeded := q.o.Budget.share()
	if !exceeded || q.charged < share {
		return
	}
	trimmed := q.trimLocked(share)
	removable := (trimmed && q.drainedLocked()) || q.hasConsumedSegmentLocked()
	if removable && !q.freeing {
		q.freeing = true
		q.armLocked(0)
	}
}
