package replica

import (
	"sync"
	"time"
)

// tombstoneTimes records when this member applied each tombstone. A tombstone's timestamp comes
// from another member's clock, or from a local clock that may have been changed since. So its
// lifetime is measured on the monotonic clock from the time it was applied.
//
// The age of a tombstone from a snapshot or from the replay at startup is unknown, so it gets a
// full lifetime. It ends earlier if the leader, which knows its age, removes it.
type tombstoneTimes struct {
	lifetime time.Duration // read-only

	mu       sync.Mutex
	applied  map[int64]time.Time // by the tombstone's timestamp in Unix nanoseconds
	restored time.Time           // the time for tombstones that are not in applied
}

func newTombstoneTimes(lifetime time.Duration, now time.Time) *tombstoneTimes {
	return &tombstoneTimes{lifetime: lifetime, applied: make(map[int64]time.Time), restored: now}
}

// record records that the tombstones with timestamp at are being applied. It drops records older
// than twice the lifetime.
func (t *tombstoneTimes) record(at int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for at, applied := range t.applied {
		if now.Sub(applied) > 2*t.lifetime {
			delete(t.applied, at)
		}
	}
	t.applied[at] = now
}

// restore records that a snapshot is being restored.
func (t *tombstoneTimes) restore() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.restored = time.Now()
}

// since returns the local time at which the tombstone with timestamp at was applied.
func (t *tombstoneTimes) since(at time.Time) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if applied, ok := t.applied[at.UnixNano()]; ok {
		return applied
	}
	return t.restored
}
