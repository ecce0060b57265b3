package diskqueue

// minTrim is the number of released bytes in the last segment below which Trim does nothing.
const minTrim = 1 << 20

// Trim frees the space of released messages without waiting for the last segment to fill. It does no
// I/O, and takes effect when the positions are next written. A drained queue then loses its segments.
// Otherwise a last segment that is mostly released accepts no more messages, so that it can be removed
// with its last one.
func (q *Queue) Trim() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.trimming = true
}

// trim carries out a Trim, in the round that has written the position released.
func (q *Queue) trim(released position) error {
	q.writing.Lock()
	q.mu.Lock()
	wanted, last := q.trimming, len(q.segments)-1
	q.trimming = wanted && q.releasedLocked() != released // the next round sees those releases
	wanted = wanted && last >= 0 && q.segments[last].number == released.segment && released.offset >= max(minTrim, q.segments[last].size/2)
	q.sealed = q.sealed || wanted
	q.mu.Unlock()
	q.writing.Unlock()
	if !wanted {
		return nil
	}
	_, err := q.removeDrained(&released)
	return err
}
