package diskqueue

// Bytes returns the size of the unread and held messages, with their length prefixes. It does no I/O.
func (q *Queue) Bytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytesFromLocked(q.releasedLocked())
}

func (q *Queue) bytesFromLocked(from Position) (n int64) {
	for _, s := range q.segments {
		switch {
		case s.number > from.Segment:
			n += s.size
		case s.number == from.Segment:
			n += max(0, s.size-from.Offset)
		}
	}
	return n
}

// UnreadSize returns the number of messages that Next has not returned yet, and their size in bytes
// including the length prefixes.
func (q *Queue) UnreadSize() (messages, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, lost := q.lostLocked()
	return q.depthLocked(), max(0, q.bytesFromLocked(q.head)-lost)
}
