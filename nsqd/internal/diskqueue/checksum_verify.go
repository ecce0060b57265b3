package diskqueue

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"

	"nsqraft/nsqd/internal/msglog"
)

// A checksumReader is a segment that is open for reading, together with its checksum file.
type checksumReader struct {
	file
	q         *Queue
	segment   *segment
	checksums file // nil if it is missing or unreadable
	entries   entryReader
	stored    int64 // the offset from which the frames are in memory, and have no entries
}

func (r *checksumReader) Close() error {
	if r.checksums != nil {
		r.checksums.Close()
	}
	return r.file.Close()
}

// openSegment opens s for reading and for verify. The checksum file is opened first, because it is
// removed last.
func (q *Queue) openSegment(s *segment) (file, error) {
	if s.run == nil {
		return q.openView(s, msglog.View{Stored: math.MaxInt64})
	}
	return q.openView(s, s.run.View())
}

// openView is openSegment for the part of s in a view, which is ignored unless s has a run.
func (q *Queue) openView(s *segment, v msglog.View) (file, error) {
	if v.Stored == 0 {
		return v.Open(q.dir.fs, "")
	}
	if !s.checksummed.Load() {
		return q.dir.Open(q.file(s.number), os.O_RDONLY)
	}
	r := &checksumReader{q: q, segment: s, entries: entryReader{q: q}, stored: v.Stored}
	err := q.retryRead(func() error {
		checksums, err := q.dir.Open(q.checksumFile(s.number), os.O_RDONLY)
		if err == nil {
			r.checksums, r.entries.file = checksums, checksums
		}
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errBadSector) {
		return nil, err
	}
	if s.run != nil {
		r.file, err = v.Open(q.dir.fs, q.dir.path(q.file(s.number)))
	} else {
		r.file, err = q.dir.Open(q.file(s.number), os.O_RDONLY)
	}
	if err != nil {
		if r.checksums != nil {
			r.checksums.Close()
		}
		return nil, err
	}
	return r, nil
}

// A mismatch describes a message that failed verification.
type mismatch struct {
	reason string
	next   int64  // offset of the following frame
	header []byte // the correct attempts and ID, if only they differ; nil if the message is lost
}

// repair corrects the message, and reports whether that was possible. A nil mismatch needs no correction.
func (m *mismatch) repair(message []byte) bool {
	if m == nil {
		return true
	}
	if m.header != nil {
		copy(message[attemptsAt:], m.header)
	}
	return m.header != nil
}

// verify compares a message with its entry, and returns nil if it may be used as it is. f is the result
// of openSegment, offset is that of the message's frame, and end is at most the size of the segment.
func verify(f io.ReaderAt, message []byte, offset, end int64) (*mismatch, error) {
	r, ok := f.(*checksumReader)
	if !ok || offset >= r.stored {
		return nil, nil
	}
	m, err := r.compare(message, offset, min(end, r.stored))
	if m != nil && m.header == nil {
		r.q.noteLoss(r.segment, offset, m.next)
	}
	return m, err
}

// compare compares a message with its entry, by the table in the package comment. It returns nil if the message may
// be used as it is. offset is that of the message's frame, and end is at most the size of the segment.
//
// An entry can be stale: a program without checksums may have written another message at its offset. A difference
// therefore proves corruption only if the ID or the content shows that the entry describes this message.
func (r *checksumReader) compare(message []byte, offset, end int64) (*mismatch, error) {
	size := int64(prefix + len(message))
	e, err := r.entries.find(offset, size, end)
	if err != nil {
		return nil, err
	}
	if e == nil {
		return r.unverified(message, offset), nil
	}

	sameContent := e.length() == int64(len(message)) && e.content() == contentChecksum(message)
	sameID := bytes.Equal(e.id(), message[idAt:headerSize])
	switch {
	case sameContent && bytes.Equal(e.attemptsAndID(), message[attemptsAt:headerSize]):
		return nil, nil
	case sameContent:
		// Only the attempts or the ID differ, and the entry has a copy of both.
		m := &mismatch{
			reason: "the message header was corrected from the checksum file",
			next:   offset + size, header: slices.Clone(e.attemptsAndID()),
		}
		if sameID {
			return m, nil
		}
		// Equal content does not prove that the ID is corrupt. The messages of one MPUB share their timestamp and may
		// have equal bodies, and another program may have written them again at other offsets. The adjacent entries
		// are then stale too. The ID is therefore corrected only if neither of them is stale.
		if stale, err := r.staleNeighbour(end); !stale || err != nil {
			return m, err // with an error, the caller does not use the message
		}
		// An adjacent entry is stale, so the message counts as unverified below.
	case sameID:
		// The frame's length may be the corrupt part, so the entry determines where the next frame starts.
		return &mismatch{reason: "a message does not match its checksum", next: min(offset+prefix+e.length(), end)}, nil
	}

	// Either the ID and the content both differ, or an adjacent entry is stale. In both cases, the entry may describe a
	// message that was overwritten, so it proves nothing about this one.
	return r.unverified(message, offset), nil
}

// staleNeighbour reports whether an entry adjacent to the last result of find describes a different
// message than the segment has at that entry's offset.
func (r *checksumReader) staleNeighbour(end int64) (bool, error) {
	found := r.entries.cursor - 1
	for _, index := range []int64{found - 1, found + 1} {
		if index < 0 {
			continue
		}
		e, err := r.entries.at(index)
		if err != nil {
			return false, err
		}
		if e == nil || !e.valid() {
			continue
		}
		w := window{format: r.q.format, file: r.file, end: end}
		if _, ok := w.begins(e.offset()); ok && !bytes.Equal(w.head[prefix:][idAt:headerSize], e.id()) {
			return true, nil
		}
	}
	return false, nil
}

// unverified is the result of verify for a message without an entry, whose frame starts at offset.
func (r *checksumReader) unverified(message []byte, offset int64) *mismatch {
	next := offset + prefix + int64(len(message))
	switch {
	case r.q.distrusts(r.segment, offset, message):
		return &mismatch{reason: reasonReplaceable, next: next}
	case !hasZeroedSector(message, offset+prefix): // nothing suggests a torn write
	case r.q.o.SkipTorn:
		return &mismatch{reason: reasonTorn, next: next}
	case r.q.o.MaybeTorn != nil:
		r.q.o.MaybeTorn(message)
	}
	return nil
}

// verify verifies the message of n bytes whose frame starts at offset and is in the window.
func (w *window) verify(offset, n int64) (*mismatch, error) {
	return verify(w.file, w.bytes(offset+prefix, n), offset, w.end)
}

// endOfLoss returns the offset after the lost message that m describes and the adjacent ones that are
// lost for the same reason, and their number. It stops at any error, which the next read meets again.
func (w *window) endOfLoss(m *mismatch) (end, messages int64) {
	for end, messages = m.next, 1; end < w.end; messages++ {
		n, ok, err := w.frame(end)
		if !ok || err != nil {
			break
		}
		following, err := w.verify(end, n)
		if err != nil || following == nil || following.reason != m.reason {
			break
		}
		end = following.next
	}
	return end, messages
}

// HasDamage reports whether Next, Reread or a Snapshot has found corruption, or Peek a checksum mismatch, in
// a segment that has held or unread messages. It does no I/O.
func (q *Queue) HasDamage() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(q.segments[q.indexLocked(q.releasedLocked().Segment):], func(s *segment) bool { return s.damaged })
}
