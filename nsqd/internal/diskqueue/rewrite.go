package diskqueue

import "fmt"

// rewrites tracks the puts that repeat held messages. If their fsync fails, the earlier records are the only
// durable ones. The zero value is empty.
type rewrites struct {
	active int         // calls of BeginRewrite that have not ended
	end    Position    // the tail after the last one
	synced Position    // the tail at the start of the last finished round
	failed *failedSync // nil unless a failed fsync may have covered one
}

// BeginRewrite announces puts of held messages, whose earlier records the caller will release. The caller must
// call end after these puts. If their fsync fails, the queue keeps all released records on disk until the new
// ones are released too, and the next Open returns them again.
func (q *Queue) BeginRewrite() (end func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.rewrites.active++
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.rewrites.active--
		q.rewrites.end = q.tailLocked()
	}
}

// checkRewrites records the result of the fsync of a round that began in state s. It returns an error if the
// round must not save its positions.
func (q *Queue) checkRewrites(s state, errSync error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := &q.rewrites
	coversRewrite := r.active > 0 || r.synced.Before(r.end)
	if errSync != nil && coversRewrite {
		r.failed = &failedSync{err: errSync, end: q.tailLocked()}
	}
	r.synced = s.tail

	// The earlier records are needed until the doubtful new ones are released too.
	repeated := q.Logged() && errSync == nil // a commit includes the appends of the failed ones
	if r.failed == nil || repeated || !s.released.Before(r.failed.end) {
		r.failed = nil
		return nil
	}
	return fmt.Errorf("disk queue %s keeps its consumed messages, because those that were written again may be lost: %w",
		q.name, r.failed.err)
}
