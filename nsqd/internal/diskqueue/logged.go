package diskqueue

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"nsqraft/nsqd/internal/msglog"
)

// If Options.FS is a message log, a Put writes no file. Its frames receive their positions in a segment, and stay in
// that segment's msglog.Run until the log spills them with Spill. Depths, order and positions are therefore the same
// with and without a log.
//
// A file has no holes, so a segment can be forgotten only as a whole. A segment is therefore sealed as soon as its
// reader releases a message that is only in the log. A queue whose reader keeps up has at most two segments, and no file.
//
// The meta file describes only the stored bytes, so that it also suits a program that ignores the log. The stream has
// the released position beyond them.

// StreamSuffix follows the name of a queue in the name of its msglog.Stream.
const StreamSuffix = ".diskqueue"

// Logged reports whether the queue appends to a message log.
func (q *Queue) Logged() bool { return q.stream != nil }

// PutShared is PutFrames for a Logged queue. It retains the frames, which must not change, so that the queues that
// receive equal writes share their memory.
func (q *Queue) PutShared(writes []msglog.Write) error {
	for _, w := range writes {
		if err := q.checkFrames(w.Data, int(w.Messages)); err != nil {
			return err
		}
	}
	return q.putOrGiveBack(func() error { return q.appendLogged(writes) })
}

// CountFrames returns the number of messages in valid frames.
func CountFrames(frames []byte) (n int) {
	for ; len(frames) > 0; n++ {
		frames = frames[prefix+int(binary.BigEndian.Uint32(frames)):]
	}
	return n
}

// appendLogged is append for a Logged queue.
func (q *Queue) appendLogged(writes []msglog.Write) error {
	q.writing.Lock()
	defer q.writing.Unlock()
	q.mu.Lock()
	closed := q.closed
	writes = q.cutLocked(writes)
	q.mu.Unlock()
	if closed {
		return ErrClosed
	}
	if err := q.stream.Admit(writes); err != nil {
		return err
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	for i, w := range writes {
		size := q.appendOffsetLocked() // a release may have sealed the segment since the cut
		if size < 0 || (size > 0 && size+int64(len(w.Data)) > q.o.MaxBytesPerFile) {
			q.addLoggedSegmentLocked()
		}
		s := q.segments[len(q.segments)-1]
		writes[i].Run = s.run
		s.size += int64(len(w.Data))
		if s.left != unknown {
			s.left += w.Messages
		}
		q.depth += w.Messages
		q.unsynced += w.Messages
	}
	q.stream.Append(writes)
	q.failed = nil
	q.changedLocked()
	return nil
}

// appendOffsetLocked returns the size of the last segment, or -1 if a Put needs a new one.
func (q *Queue) appendOffsetLocked() int64 {
	if len(q.segments) == 0 || q.sealed {
		return -1
	}
	return q.segments[len(q.segments)-1].size
}

// cutLocked divides the writes where a segment becomes full. It leaves their data as it is, because a Put may be repeated.
func (q *Queue) cutLocked(writes []msglog.Write) []msglog.Write {
	size := max(0, q.appendOffsetLocked())
	for i := 0; i < len(writes); i++ {
		w := writes[i]
		if size+int64(len(w.Data)) <= q.o.MaxBytesPerFile {
			size += int64(len(w.Data))
			continue
		}
		fits, messages := q.fit(w.Data, size)
		if fits == 0 {
			size = 0
			fits, messages = q.fit(w.Data, 0)
		}
		size += fits
		if messages < w.Messages {
			writes = slices.Replace(slices.Clip(writes), i, i+1, // without spare capacity, the result is a copy
				msglog.Write{Data: w.Data[:fits], Messages: messages}, msglog.Write{Data: w.Data[fits:], Messages: w.Messages - messages})
		}
	}
	return writes
}

// addLoggedSegmentLocked starts an empty segment that has no file.
func (q *Queue) addLoggedSegmentLocked() {
	s := &segment{number: q.next, run: q.stream.NewRun(q.next, 0), gaps: gaps{loaded: true}}
	s.checksummed.Store(true)
	q.segments = append(q.segments, s)
	q.next++
	q.sealed = false
}

// releaseLoggedLocked gives up the messages of a Logged queue before a released position.
func (q *Queue) releaseLoggedLocked(upTo Position) {
	if n := len(q.segments); n > 0 && upTo.Offset > 0 {
		if last := q.segments[n-1]; last.number == upTo.Segment && last.run != nil && upTo.Offset >= last.run.View().Stored {
			q.sealed = true
			if upTo.Offset == last.size { // the queue is drained, and an empty successor lets it forget the segment
				q.addLoggedSegmentLocked()
				q.advanceLocked()
				upTo = q.head
			}
		}
	}
	q.stream.Release(msglog.Position(upTo))

	// A round removes the segments that have a file.
	n := q.indexLocked(upTo.Segment)
	kept := slices.DeleteFunc(q.segments[:n], func(s *segment) bool { return s.run != nil && !s.run.HasFile() })
	q.segments = slices.Delete(q.segments, len(kept), n)
}

// takeLoggedLocked returns messages from the head of the queue that are in the view of their segment s, within the
// limits of Next, and consumes them. q.reading is held.
func (q *Queue) takeLoggedLocked(s *segment, v msglog.View, maxMessages, maxBytes int) (messages [][]byte) {
	q.lengths = q.lengths[:0]
	to := q.head.Offset
	extents := v.From(to)
	messages = make([][]byte, 0, max(1, min(int64(maxMessages), q.depth)))
	for len(extents) > 0 {
		frame := extents[0].Data[to-extents[0].Offset:]
		n := int(binary.BigEndian.Uint32(frame))
		if len(messages) > 0 && (len(messages) >= maxMessages || n > maxBytes) {
			break
		}
		messages = append(messages, frame[prefix:prefix+n:prefix+n])
		q.lengths = append(q.lengths, int32(n))
		maxBytes -= n
		to += int64(prefix + n)
		if prefix+n == len(frame) {
			extents = extents[1:]
		}
	}
	q.consumeLocked(s, q.head, to)
	return messages
}

// storedLocked reduces the state of a queue to the bytes that are in its files. These precede all others.
func (q *Queue) storedLocked(s state) state {
	for _, segment := range slices.Backward(q.segments[q.indexLocked(s.released.Segment):]) {
		if segment.run == nil {
			s.tail = Position{segment.number, segment.size}
			break
		}
		v := segment.run.View()
		s.tail = Position{segment.number, v.Stored}
		for _, x := range v.Extents {
			s.depth -= x.Messages
		}
		if v.Stored > 0 {
			break
		}
	}
	if !s.released.Before(s.tail) {
		return state{released: s.tail, tail: s.tail}
	}
	return s
}

// holdsRunLocked reports whether the queue has a position that only its stream can store.
func (q *Queue) holdsRunLocked() bool { return q.Logged() && q.stateLocked() != q.wholeStateLocked() }

// bare reports whether the state refers to no file.
func (s state) bare() bool { return s.released == s.tail && s.tail.Offset == 0 }

// adoptLogged prepares Open for the segments that the log has, and returns the positions to start from. Missing
// numbers may follow those positions, so it requires Options.Listed.
func (q *Queue) adoptLogged(meta storedMeta) storedMeta {
	q.mu.Lock() // a spill may end at any time
	defer q.mu.Unlock()
	var released msglog.Position
	released, q.runs = q.stream.Adopt(q.noteSpill)
	q.o.Listed = slices.Concat(q.o.Listed, slices.Collect(maps.Keys(q.runs)))
	q.bare = !meta.corrupt && meta.bare()
	if released == (msglog.Position{}) && len(q.runs) == 0 {
		return meta
	}

	// Before the stored tail, only the meta file has a depth. Its older read position just repeats some messages.
	if at := Position(released); !at.Before(meta.tail) {
		q.bare = false
		meta.state, meta.valid = state{released: at, tail: at}, true
	}
	q.begun = true
	return meta
}

// noteSpill has the meta file follow a spill.
func (q *Queue) noteSpill(created bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.bare = false
	if q.runs != nil { // Open is in progress, and the next change or Close writes the positions
		return
	}
	q.changedLocked()
	if created {
		q.created = true
		q.armLocked(0)
	}
}

// closeLogged is the end of Close for a Logged queue. After an error, the log keeps the stream.
func (q *Queue) closeLogged() error {
	if q.o.MayLetGo != nil { // only a round releases its messages, which then need no spill
		q.flush(false) // the second round repeats what fails
	}
	err := q.stream.Spill()
	q.mu.Lock()
	q.moved = q.moved || !q.bare
	q.mu.Unlock()
	if err = errors.Join(err, q.flush(true)); err == nil {
		q.stream.Close()
	}
	return err
}
