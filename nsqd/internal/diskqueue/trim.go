package diskqueue

// Space is freed in whole segments. The last segment is therefore trimmed when most of it is released: it
// accepts no more messages, so that it can be removed with its last one.

// minTrim is the number of released bytes from which the periodic sync trims the last segment. The next
// segment costs one fsync of the directory.
const minTrim = 1 << 20

// Trim frees the space of released messages without waiting for the last segment to fill. If that
// segment is mostly released, it accepts no more messages, so that it can be removed with its last one.
// Trim does no I/O. Segments are removed when the positions are next written.
//
// The queue also trims itself after each SyncTimeout, and when it exceeds Options.Budget.
func (q *Queue) Trim() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.trimLocked(minTrim)
}

// trimLocked is Trim for a segment with at least the given number of released bytes. It reports whether
// the last segment is such a segment.
func (q *Queue) trimLocked(least int64) bool {
	if !q.mostlyReleasedLocked(least) {
		return false
	}
	q.sealed, q.trimming = true, true
	return true
}

// mostlyReleasedLocked reports whether half of the last segment, and at least the given number of its
// bytes, are released.
func (q *Queue) mostlyReleasedLocked(least int64) bool {
	released, tail := q.releasedLocked(), q.tailLocked()
	return released.Segment == tail.Segment && released.Offset >= max(least, tail.Offset/2)
}

// sealReleased seals the last segment if it is mostly released. It precedes the periodic sync, which
// becomes the last sync of that segment.
func (q *Queue) sealReleased() {
	q.writing.Lock()
	defer q.writing.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.mostlyReleasedLocked(minTrim) {
		return
	}
	q.sealed = true
	if q.out != nil {
		q.rolled = append(q.rolled, q.out)
		q.out = nil
	}
}

// trimAfterOpen starts the timer if an earlier process has left a segment to trim.
func (q *Queue) trimAfterOpen() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mostlyReleasedLocked(minTrim) {
		q.armLocked(q.o.SyncTimeout)
	}
}

// removeTrimmed removes the last segment after a Trim if the queue is drained. It is called in the round
// that has written the position released.
func (q *Queue) removeTrimmed(released Position) error {
	q.mu.Lock()
	q.trimming = q.trimming && q.sealed // until a new segment is started
	wanted := q.trimming
	q.mu.Unlock()
	if !wanted {
		return nil
	}
	_, err := q.removeDrained(released, false)
	return err
}
