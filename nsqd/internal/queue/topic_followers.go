package queue

import (
	"slices"
	"sync"
	"sync/atomic"
)

// While the pump moves a topic's backlog to its channels, new messages queue behind that backlog, as in upstream
// nsqd. They may add only half as much as the pump has passed. The backlog therefore ends even under load, and
// publishes then go straight to the channels again.

// followers paces the publishes that queue behind a topic's backlog. It is guarded by the topic's mutex.
type followers struct {
	flowing atomic.Bool // the pump runs and waits for no consumer; may be read without the mutex
	credit  int         // the weight that the pump has passed, less twice the weight of the publishes
	changed *sync.Cond  // broadcast when credit rises or flowing ends
}

func (f *followers) setFlowing(flowing bool) {
	f.flowing.Store(flowing)
	if !flowing {
		f.credit = 0
		f.changed.Broadcast()
	}
}

// passed records that the pump has moved messages of the given weight.
func (f *followers) passed(weight int) {
	f.credit += weight
	f.changed.Broadcast()
}

// followsBacklogLocked reports whether n new messages go to the topic's own queue although it has destinations.
// NSQ guarantees no order, so order yields to disk space and to the exact enforcement of a size limit.
func (t *Topic) followsBacklogLocked(n int) bool {
	if !t.followers.flowing.Load() || t.env.disk.IsLow() {
		return false
	}
	b := &t.backlog
	if b.rejects() || slices.ContainsFunc(t.destinations, func(c *Channel) bool { return c.backlog.rejects() }) {
		return false
	}
	// A backlog that is partly in memory and partly on disk has no order to keep.
	allOnDisk := b.store != nil && b.limit == 0
	return allOnDisk || (b.onDisk() == 0 && b.freeSlotsLocked() >= n)
}

// rejects reports whether the queue has a size limit that refuses publishes. mu need not be held.
func (b *backlog) rejects() bool {
	e := b.enforcer.Load()
	return e != nil && e.rejects.Load()
}

// awaitTurn waits until the batch may queue behind the topic's backlog, or need not. It must precede the lock
// t.putting, which the pump needs.
func (t *Topic) awaitTurn(b *Batch) {
	f := &t.followers
	if !f.flowing.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.followsBacklogLocked(b.count) {
		if f.credit > 0 {
			f.credit -= 2 * weightOf(b.count, b.size)
			return
		}
		f.changed.Wait()
	}
}
