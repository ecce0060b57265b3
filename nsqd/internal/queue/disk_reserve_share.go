package queue

// A reserveShare is one backlog's part of the disk reserve.
//
// Invariant: volatile is the diskSize of the queue's memory-only messages, including the deferred and
// in-flight ones. Whenever the queue's mutex is free, reserved equals needed, and the reserve includes it.
type reserveShare struct {
	reserve  *reserve // read-only; nil for an ephemeral queue, and if the reserve is off
	volatile int64
	reserved int64
}

// needed returns the bytes that a shutdown would write for the queue.
func (s *reserveShare) needed() int64 {
	if s.volatile > 0 {
		return s.volatile + queueOverhead
	}
	return 0
}

// add changes the size of the memory-only messages by delta bytes, and updates the reserve.
func (s *reserveShare) add(delta int64) {
	// A topic can be emptied while its pump holds a batch, which is then subtracted twice.
	s.volatile = max(0, s.volatile+delta)
	needed := s.needed()
	s.reserve.add(needed - s.reserved)
	s.reserved = needed
}

// subtract reduces the size of the memory-only messages without updating the reserve, which all queues
// share. The caller must call settle before it releases the mutex.
func (s *reserveShare) subtract(size int64) { s.volatile -= size }

// settle updates the reserve after calls of subtract.
func (s *reserveShare) settle() { s.add(0) }

// clear releases the whole share.
func (s *reserveShare) clear() { s.add(-s.volatile) }
