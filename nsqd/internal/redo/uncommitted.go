package redo

import (
	"bytes"
	"slices"
)

// A repair cannot restore the lost pages of an uncommitted write, unless it is preserved. Its other pages must not
// survive either: a reader could take them for a whole write, and its checksum in another file may be lost too.

// An uncommittedWrite is a range of a covered file that is not preserved.
type uncommittedWrite struct {
	from, to int64
	change   uint64
	failure  *error // Log.failure when it was written
}

// A preservedWrite is an uncommitted write whose data is in memory. The data is immutable.
type preservedWrite struct {
	extent
	entry  *entry
	change uint64
}

// sharedWithin is the number of recent preserved writes that are compared with a new write. Writes with equal data
// share one copy in memory. For example, a topic writes the same messages to each of its channels.
const sharedWithin = 128

// Preserve makes the log copy all writes until end is called. A copy stays in memory until its commit, so that a
// repair can restore the write. A writer needs this if it drops its data without waiting for the commit, or if it
// splits a record into several writes. Calls may overlap.
func (l *Log) Preserve() (end func()) {
	l.preserving.Add(1)
	return func() { l.preserving.Add(-1) }
}

// noteUncommittedLocked records the last change of e, which wrote b at the offset.
func (l *Log) noteUncommittedLocked(e *entry, b []byte, offset int64) {
	if l.preserving.Load() == 0 {
		e.uncommitted = append(l.uncommittedLocked(e), uncommittedWrite{offset, e.size, e.last, l.failure.Load()})
		return
	}

	recent := l.preserved[max(0, len(l.preserved)-sharedWithin):]
	if i := slices.IndexFunc(recent, func(w preservedWrite) bool { return bytes.Equal(w.data, b) }); i >= 0 {
		b = recent[i].data
	} else {
		b = bytes.Clone(b)
	}
	l.preserved = append(l.preserved, preservedWrite{extent{offset, b}, e, e.last})
}

// preservedContent returns the preserved writes of a file.
func (l *Log) preservedContent(e *entry) *content {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := new(content)
	for _, w := range l.preserved {
		if w.entry == e {
			c.extents = append(c.extents, w.extent)
		}
	}
	return c
}

// uncommittedLocked drops the committed writes from e.uncommitted, and returns the rest.
func (l *Log) uncommittedLocked(e *entry) []uncommittedWrite {
	n := 0
	for n < len(e.uncommitted) && e.uncommitted[n].change <= l.committed {
		n++
	}
	e.uncommitted = slices.Delete(e.uncommitted, 0, n)
	return e.uncommitted
}

// clearLost zeroes the uncommitted writes in tail that begin before the offset lostEnd, and makes their commits fail.
// That includes the intact writes before a lost one. tail has the unsynced bytes of the file, which start at the
// given offset. It is called in a round, with e.writing held.
func (l *Log) clearLost(e *entry, tail []byte, offset, lostEnd int64) {
	index := func(at int64) int64 { return min(max(0, at-offset), int64(len(tail))) }
	l.mu.Lock()
	defer l.mu.Unlock()
	e.lostUncommitted = true
	for _, w := range l.uncommittedLocked(e) {
		if w.from >= lostEnd {
			return
		}
		clear(tail[index(w.from):index(w.to)])
		if w.failure == l.failure.Load() { // its Mark may follow the last failure, so Commit would succeed
			l.failLocked(e, *w.failure)
		}
	}
}
