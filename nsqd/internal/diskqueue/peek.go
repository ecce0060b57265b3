package diskqueue

import (
	"errors"
	"fmt"
	"io/fs"
)

// IsUnread reports whether Next has yet to return the message that Peek found at p.
func (q *Queue) IsUnread(p Position) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !p.Before(q.head)
}

// Peek calls visit with each message at or after from that Next has not returned, in order, until
// visit returns false. message is valid during the call. Peek blocks no other operation and buffers
// one message or 256 KiB. It omits messages that are put after it starts, and may include messages
// that Next returns meanwhile.
//
// damaged reports that messages were skipped because a file is missing, truncated or corrupt. A torn write
// is no damage.
func (q *Queue) Peek(from Position, visit func(at Position, message []byte) bool) (damaged bool, err error) {
	q.mu.Lock()
	tail := q.tailLocked()
	q.mu.Unlock()
	for at := from; ; {
		start, end, ok := q.unreadPart(at, tail)
		if !ok {
			return damaged, nil
		}
		stopped, skipped, err := q.peekSegment(start, end, visit)
		damaged = damaged || skipped
		if err != nil {
			return damaged, fmt.Errorf("read from disk queue %s: %w", q.name, err)
		}
		if stopped {
			return damaged, nil
		}
		at = Position{Segment: start.Segment + 1}
	}
}

// unreadPart returns the unread part of the first segment between from and tail. ok is false if
// there is none.
func (q *Queue) unreadPart(from, tail Position) (start Position, end int64, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if from.Before(q.head) {
		from = q.head
	}
	i := q.indexLocked(from.Segment)
	if i == len(q.segments) || !from.Before(tail) || q.segments[i].number > tail.Segment {
		return Position{}, 0, false
	}
	s := q.segments[i]
	if s.number > from.Segment {
		from = Position{Segment: s.number}
	}
	if s.number == tail.Segment {
		return from, min(s.size, tail.Offset), true
	}
	return from, s.size, true
}

// peekSegment is Peek for one segment, from start to the offset end.
func (q *Queue) peekSegment(start Position, end int64, visit func(Position, []byte) bool) (stopped, damaged bool, err error) {
	if start.Offset >= end {
		return false, false, nil
	}

	f, _, err := q.openNumber(start.Segment)
	if errors.Is(err, fs.ErrNotExist) { // not damage if the segment was consumed in the meantime
		return false, q.IsUnread(Position{start.Segment, end - 1}), nil
	}
	if err != nil {
		return false, false, err
	}
	defer f.Close()

	w := window{format: q.format, file: f, end: end, ahead: 4 << 10} // many callers want only the first message
	for offset := start.Offset; offset < w.end; {
		message, next, ok, err := w.message(offset)
		if err != nil {
			return false, damaged, err
		}
		damaged = damaged || (!ok && !q.isTorn(start.Segment, span{offset, next}))
		if ok && !visit(Position{start.Segment, offset}, message) {
			return true, damaged, nil
		}
		offset = next
		w.ahead = 0 // the caller wants more, so later reads fill the whole window
	}
	return false, damaged, nil
}
