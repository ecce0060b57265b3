package diskspace

import "fmt"

// A Share is one queue's part of the disk reserve. The queue's mutex guards it.
//
// Invariant: volatile is the size on disk of the queue's memory-only messages, including the deferred and
// in-flight ones. Whenever the queue's mutex is free, reserved equals needed, and the reserve includes it.
type Share struct {
	reserve  *Reserve // read-only; nil for an ephemeral queue, and if the reserve is off
	volatile int64
	reserved int64
}

// NewShare returns an empty share of r, which may be nil.
func (r *Reserve) NewShare() Share { return Share{reserve: r} }

// Size returns the bytes of the memory-only messages.
func (s *Share) Size() int64 { return s.volatile }

// needed returns the bytes that a shutdown would write for the queue.
func (s *Share) needed() int64 {
	if s.volatile > 0 {
		return s.volatile + QueueOverhead
	}
	return 0
}

// Add changes the size of the memory-only messages by delta bytes, and updates the reserve.
func (s *Share) Add(delta int64) {
	// A topic can be emptied while its pump holds a batch, which is then subtracted twice.
	s.volatile = max(0, s.volatile+delta)
	needed := s.needed()
	s.reserve.Add(needed - s.reserved)
	s.reserved = needed
}

// Subtract reduces the size of the memory-only messages without updating the reserve, which all queues
// share. The caller must call Settle before it releases the mutex.
func (s *Share) Subtract(size int64) { s.volatile -= size }

// Settle updates the reserve after calls of Subtract.
func (s *Share) Settle() { s.Add(0) }

// Clear releases the whole share.
func (s *Share) Clear() { s.Add(-s.volatile) }

// Check returns an error if the invariant is violated.
func (s *Share) Check() error {
	if s.reserved != s.needed() {
		return fmt.Errorf("%d bytes of disk space are reserved, want %d", s.reserved, s.needed())
	}
	// The sum of the shares would need the mutexes of all queues, so only the model test compares it.
	if r := s.reserve; r != nil {
		if claimed, arriving := r.claimed.Load(), r.arriving.Load(); claimed < 0 || arriving < 0 {
			return fmt.Errorf("the disk reserve has %d claimed and %d arriving bytes", claimed, arriving)
		}
	}
	return nil
}
