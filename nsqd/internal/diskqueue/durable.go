package diskqueue

import "fmt"

// A failedSync records that the messages before a position may not have reached the disk. A later
// fsync does not change that, because the kernel may have dropped their pages.
type failedSync struct {
	err     error
	end     Position
	damaged bool // a read has since skipped data, so messages may be lost
	logged  bool // only commits of a log have failed, which keeps the messages for its next one
}

// Durable syncs the queue, and returns nil if every message that it has accepted is on disk or was
// consumed. Unlike Sync, it also reports an earlier failed fsync, until the messages that it covered
// are consumed. If any of them may be lost, it reports the failure until Empty.
func (q *Queue) Durable() error {
	q.Sync() // a failure is recorded in q.unsafe
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.unsafeLocked()
}

// unsafeLocked returns the error of a failed fsync that still matters, and forgets any other.
func (q *Queue) unsafeLocked() error {
	if q.unsafe == nil {
		return nil
	}
	// Once the affected messages were read intact and released, the disk need not have them.
	if !q.unsafe.damaged && !q.releasedLocked().Before(q.unsafe.end) {
		q.unsafe = nil
		return nil
	}
	return q.unsafe.err
}

// Drained reports whether the queue has neither unread nor held messages.
func (q *Queue) Drained() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.depth == 0 && q.holding == 0
}

// letGo asks the new holder of the consumed messages whether the queue may forget them. It is called in
// a round.
func (q *Queue) letGo() error {
	if q.o.MayLetGo == nil {
		return nil
	}
	err := q.o.MayLetGo()
	if err != nil && !q.keeping {
		q.o.Log.Warn(fmt.Sprintf("DISKQUEUE(%s): keeping consumed messages, because the queue that received them may lose them; "+
			"a restart repeats them", q.name), "err", err)
	}
	q.keeping = err != nil
	if q.keeping {
		return fmt.Errorf("disk queue %s keeps its consumed messages: %w", q.name, err)
	}
	return nil
}
