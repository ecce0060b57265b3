package diskqueue

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"
)

// unreadChunk is the approximate number of bytes that Snapshot.Read passes to show at a time.
const unreadChunk = 64 << 10

// A Snapshot holds the messages that Next had not returned when it was taken. They remain
// readable after the queue has removed their segments, except after Empty or Delete.
// A Snapshot is for one goroutine and must be closed.
type Snapshot struct {
	q       *Queue
	depth   int64
	extents []*extent

	replaceable *func([]byte) bool // see Distrust; Read retires it
}

// An extent is the part of a segment that belongs to a Snapshot.
type extent struct {
	segment  *segment
	from, to int64

	// The result of opening the segment just before its removal. Guarded by Queue.mu.
	file file
	err  error
}

// Snapshot returns the messages that Next has not returned yet. It does no I/O.
func (q *Queue) Snapshot() *Snapshot {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.advanceLocked()
	return &Snapshot{q: q, depth: q.depth, extents: q.attachLocked(q.head, q.tailLocked()), replaceable: q.replaceable.Load()}
}

// SnapshotHeld is Snapshot for the held messages.
func (q *Queue) SnapshotHeld() *Snapshot {
	q.mu.Lock()
	defer q.mu.Unlock()
	return &Snapshot{q: q, depth: q.holding, extents: q.attachLocked(q.releasedLocked(), q.head)}
}

// attachLocked returns the parts of the segments between two positions, and makes their segments retain them.
func (q *Queue) attachLocked(from, to Position) (extents []*extent) {
	for _, s := range q.segments[q.indexLocked(from.Segment):q.indexLocked(to.Segment+1)] {
		e := &extent{segment: s, to: s.size}
		if s.number == from.Segment {
			e.from = from.Offset
		}
		if s.number == to.Segment {
			e.to = to.Offset
		}
		if e.from < e.to {
			extents = append(extents, e)
			s.extents = append(s.extents, e)
		}
	}
	return extents
}

// Reverse makes Read visit the segments from the newest to the oldest.
func (s *Snapshot) Reverse() { slices.Reverse(s.extents) }

// retain opens a segment that is about to be removed for the snapshots that still need it.
// Unlike a postponed removal, an open file leaves nothing behind after a crash.
func (q *Queue) retain(s *segment) {
	q.mu.Lock()
	extents := slices.Clone(s.extents)
	q.mu.Unlock()
	for _, e := range extents {
		f, err := q.openSegment(s)
		q.mu.Lock()
		needed := slices.Contains(s.extents, e)
		if needed {
			e.file, e.err = f, err
		}
		q.mu.Unlock()
		if !needed && err == nil {
			f.Close()
		}
	}
}

// Read calls show with the messages in the format of PutFrames; frames is valid during the
// call. damaged reports that messages were skipped because a file is missing, truncated or
// corrupt. As in Next, a bad sector counts as corruption of the rest of its segment. Read may
// be called once.
func (s *Snapshot) Read(show func(frames []byte, n int) error) (damaged bool, err error) {
	var shown int64
	for _, e := range s.extents {
		f, err := s.open(e)
		switch {
		case errors.Is(err, errDropped):
			return damaged, nil
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, errBadSector):
			damaged = true
			s.noteDamage(e)
			continue
		case err != nil:
			return damaged, err
		}

		w := window{format: s.q.format, file: f, end: e.to}
		skipped, err := w.show(s.q, e.from, func(frames []byte, n int) error {
			shown += int64(n)
			return show(frames, n)
		})
		f.Close()
		if skipped {
			s.noteDamage(e)
		}
		damaged = damaged || skipped
		if err != nil {
			return damaged, err
		}
	}

	s.q.replaceable.CompareAndSwap(s.replaceable, nil)
	return damaged || shown < s.depth, nil
}

// noteDamage makes HasDamage report the segment of e.
func (s *Snapshot) noteDamage(e *extent) {
	s.q.mu.Lock()
	defer s.q.mu.Unlock()
	e.segment.damaged = true
}

// errDropped means that the queue removed a segment on purpose and did not retain it.
var errDropped = errors.New("diskqueue: segment dropped")

// open returns the file of e, which the caller closes.
func (s *Snapshot) open(e *extent) (f file, err error) {
	err = s.q.retryRead(func() (err error) {
		f, err = s.q.openRestored(e.segment)
		return err
	})
	retained, errRetained := s.release(e)
	switch {
	case err != nil && (retained != nil || errRetained != nil):
		return retained, errRetained
	case retained != nil:
		retained.Close()
	}
	return f, err
}

// release detaches e from its segment. If Queue.retain has run for e, release returns its error or
// the file that it opened, which the caller must close. If the segment was removed without being
// retained, release returns errDropped. Otherwise both results are nil.
func (s *Snapshot) release(e *extent) (file, error) {
	s.q.mu.Lock()
	defer s.q.mu.Unlock()
	attached := slices.Contains(e.segment.extents, e)
	e.segment.extents = slices.DeleteFunc(e.segment.extents, func(other *extent) bool { return other == e })
	f, err := e.file, e.err
	e.file = nil
	retained := f != nil || err != nil
	removed := len(s.q.segments) == 0 || s.q.segments[0].number > e.segment.number
	if attached && removed && !retained {
		err = errDropped
	}
	return f, err
}

// Close releases the segments that Read has not reached.
func (s *Snapshot) Close() {
	for _, e := range s.extents {
		if f, _ := s.release(e); f != nil {
			f.Close()
		}
	}
}

// show calls show with the frames from offset on, and reports whether it skipped damage.
func (w *window) show(q *Queue, offset int64, show func([]byte, int) error) (damaged bool, err error) {
	var frames []byte
	n := 0
	for offset < w.end {
		var message []byte
		var next int64
		var ok bool
		err := q.retryRead(func() (err error) {
			message, next, ok, err = w.message(offset)
			return err
		})
		if errors.Is(err, errBadSector) {
			next = w.end
		} else if err != nil {
			return damaged, err
		}

		damaged = damaged || !ok
		if ok {
			frames = append(binary.BigEndian.AppendUint32(frames, uint32(len(message))), message...)
			n++
		}
		offset = next

		if len(frames) >= unreadChunk {
			if err := show(frames, n); err != nil {
				return damaged, err
			}
			frames = frames[:0]
			n = 0
		}
	}

	if n == 0 {
		return damaged, nil
	}
	return damaged, show(frames, n)
}
