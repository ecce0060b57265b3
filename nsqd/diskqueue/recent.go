package diskqueue

import (
	"encoding/binary"
	"slices"
)

const (
	// maxRecent bounds the bytes of the recent puts of all queues of a Budget.
	maxRecent = 8 << 20

	// recentOverhead approximates the bytes that a recent put needs beyond its frames.
	recentOverhead = 64
)

// recent holds copies of the unread puts while the reader keeps up, so that Next need not read and verify them.
// Queue.mu guards it.
type recent struct {
	following bool        // the reader has reached the tail, and puts has all later messages
	puts      []recentPut // in order
}

// A recentPut is the unread part of a Put to one segment.
type recentPut struct {
	at     position
	frames []byte
	split  bool // frames is the rest of a larger allocation
}

// rememberLocked copies a Put that was written as the pieces, if the reader keeps up.
func (q *Queue) rememberLocked(frames []byte, pieces []piece) {
	r := &q.recent
	cost := int64(len(frames) + recentOverhead)
	if !r.following {
		return
	}
	if q.o.Budget.recent.Add(cost) > maxRecent || len(pieces) > 1 || len(frames) > windowSize {
		q.o.Budget.recent.Add(-cost)
		r.following = false
		return
	}
	r.puts = append(r.puts, recentPut{position{pieces[0].segment.number, pieces[0].start}, slices.Clone(frames), false})
}

// forgetRecentLocked drops the copies.
func (q *Queue) forgetRecentLocked() {
	for _, p := range q.recent.puts {
		q.o.Budget.recent.Add(-int64(len(p.frames) + recentOverhead))
	}
	q.recent = recent{}
}

// takeRecentLocked is take for messages that have a copy. It returns nil if the one at the head has none. q.reading
// is held.
func (q *Queue) takeRecentLocked(maxMessages, maxBytes int) (messages [][]byte) {
	r := &q.recent
	at := q.head
	q.lengths = q.lengths[:0]
	for len(r.puts) > 0 && r.puts[0].at == at {
		p := &r.puts[0]
		end := 0
		for end < len(p.frames) {
			n := int(binary.BigEndian.Uint32(p.frames[end:]))
			if len(q.lengths) > 0 && (len(q.lengths) >= maxMessages || n > maxBytes) {
				break
			}
			q.lengths = append(q.lengths, int32(n))
			end = end + prefix + n
			maxBytes = maxBytes - n
		}

		at.offset += int64(end)
		taken := p.frames[:end]
		if end < len(p.frames) || p.split { // a few messages must not retain a large buffer
			taken = slices.Clone(taken)
		}
		messages = appendMessages(messages, taken, q.lengths[len(messages):])

		if end < len(p.frames) {
			q.o.Budget.recent.Add(-int64(end))
			*p = recentPut{at, p.frames[end:], p.split || end > 0}
			break
		}
		q.o.Budget.recent.Add(-int64(end + recentOverhead))
		*p = recentPut{}
		r.puts = r.puts[1:]
	}

	if len(messages) == 0 {
		q.forgetRecentLocked()
		return nil
	}
	q.consumeLocked(q.segments[q.indexLocked(at.segment)], q.head, at.offset)
	return messages
}
