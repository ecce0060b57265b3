package diskqueue

// minTrim is the number of released bytes in the last segment below which Trim does nothing.
const minTrim = 1 << 20

// Trim frees the space of released messages without waiting for the last segment to fill. If that
// segment is mostly released, it accepts no more messages, so that it can be removed with its last one.
// Trim does no I/O. Segments are removed when the positions are next written.
func (q *Queue) Trim() {
	q.mu.Lock()
	defer q.mu.Unlock()
	released, last := q.releasedLocked(), len(q.segments)-1
	if last >= 0 && q.segments[last].number == released.segment && released.offset >= max(minTrim, q.segments[last].size/2) {
		q.sealed, q.trimming = true, true
	}
}

// trim removes the last segment after a Trim if the queue is drained. It is called in the round that has
// written the position released.
func (q *Queue) trim(released position) error {
	q.mu.Lock()
	wanted := q.trimming
	q.trimming = wanted && q.sealed // until a new segment is started
	q.mu.Unlock()
	if !wanted {
		return nil
	}
	_, err := q.removeDrained(released, false)
	return err
}
