package diskqueue

// An Observer lets the owner of a queue store its own state with the positions. It is called before each
// periodic write of the positions, and returns nil or a function that is called after that write. Calls do not
// overlap, no lock of the queue is held, and Close and Delete wait for them.
type Observer func() (after func(SyncResult))

// A SyncResult is the outcome of a periodic sync.
type SyncResult struct {
	Durable   bool // the messages that were put before the call of the Observer are on disk or consumed
	Positions bool // the positions were written
}

// Observe sets the queue's Observer.
func (q *Queue) Observe(o Observer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.observer = o
}

// Touch ensures a call of the Observer within SyncTimeout. It does no I/O.
func (q *Queue) Touch() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.activity++
	q.armLocked(q.o.SyncTimeout)
}

// observedRoundAndUnlock runs a round of the timer. For the arguments, see roundAndUnlock.
func (q *Queue) observedRoundAndUnlock(positions, shut bool) error {
	var after func(SyncResult)
	if observer := q.observer; positions && observer != nil {
		q.mu.Unlock()
		after = observer()
		q.mu.Lock()
	}
	b := q.beginUnlocking()
	b.periodic = true
	err := q.roundAndUnlock(b, positions, shut)
	if after != nil {
		after(SyncResult{Durable: !q.SyncFailed(), Positions: err == nil})
	}
	return err
}

// SyncFailed reports whether a failed fsync may have lost messages that are not consumed. It does no I/O.
func (q *Queue) SyncFailed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.unsafeLocked() != nil || q.rewrites.failed != nil
}

// Tail returns a position after all present messages, and not after any future one.
func (q *Queue) Tail() Position {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tailLocked()
}

// HeldPositions returns the positions of the first n held messages, which must exist. It does no I/O.
func (q *Queue) HeldPositions(n int) []Position {
	q.mu.Lock()
	defer q.mu.Unlock()
	positions := make([]Position, 0, n)
	for i := 0; len(positions) < n; i++ {
		at, lengths := q.held[i].at, q.held[i].lengths
		for _, length := range lengths[:min(len(lengths), n-len(positions))] {
			positions = append(positions, at)
			at.Offset += prefix + int64(length)
		}
	}
	return positions
}
