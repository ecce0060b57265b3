package diskqueue

// Bytes returns the size of the unread and held messages, with their length prefixes. It does no I/O.
func (q *Queue) Bytes() (n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	from := q.head
	if len(q.held) > 0 {
		from = q.held[0].at
	}
	for _, s := range q.segments {
		switch {
		case s.number > from.segment:
			n += s.size
		case s.number == from.segment:
			n += max(0, s.size-from.offset)
		}
	}
	return n
}
