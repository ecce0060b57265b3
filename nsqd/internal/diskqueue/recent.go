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
	at     Position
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
	overBudget := q.o.Budget.recent.Add(cost) > maxRecent
	if overBudget || len(pieces) > 1 || len(frames) > windowSize {
		// The copies must be consecutive, so none is made until the reader reaches the tail again.
		q.o.Budget.recent.Add(-cost)
		r.following = false
		return
	}
	r.puts = append(r.puts, recentPut{Position{pieces[0].segment.number, pieces[0].start}, slices.Clone(frames), false})
}

// forgetRecentLocked drops the copies.
func (q *Queue) forgetRecentLocked() {
	for _, p := range q.recent.puts {
		q.o.Budget.recent.Add(-int64(len(p.frames) + recentOverhead))
	}
	q.recent = recent{}
}

// takeRecentLocked returns messages from the head of the queue that have a copy in q.recent, within the limits of
// Next. It consumes the messages, and returns their memory to Options.Budget. If the message at the head has no copy,
// the reader has fallen behind. takeRecentLocked then drops all copies and returns nil. q.reading is held.
func (q *Queue) takeRecentLocked(maxMessages, maxBytes int) (messages [][]byte) {
	r := &q.recent
	at := q.head
	q.lengths = q.lengths[:0]
	// The loop takes the puts that directly follow the head. Only the offset of the position at advances, so a put to
	// the next segment ends the loop. consumeLocked requires messages of one segment.
	for len(r.puts) > 0 && r.puts[0].at == at {
		p := &r.puts[0]
		end := 0 // of the frames that are taken from p
		for end < len(p.frames) {
			n := int(binary.BigEndian.Uint32(p.frames[end:]))
			exceedsLimit := len(q.lengths) >= maxMessages || n > maxBytes
			if exceedsLimit && len(q.lengths) > 0 { // Next returns at least one message
				break
			}
			q.lengths = append(q.lengths, int32(n))
			end += prefix + n
			maxBytes -= n
		}

		at.Offset += int64(end)
		taken := p.frames[:end]
		partial := end < len(p.frames)
		if partial || p.split {
			// taken is only a part of its allocation. It is copied, so that a few messages do not retain a large
			// buffer.
			taken = slices.Clone(taken)
		}
		messages = appendMessages(messages, taken, q.lengths[len(messages):])

		if partial { // a limit is reached, and the rest of p stays for the next call
			q.o.Budget.recent.Add(-int64(end))
			*p = recentPut{at, p.frames[end:], p.split || end > 0} // the rest is split once any frame has been taken
			break
		}
		q.o.Budget.recent.Add(-int64(end + recentOverhead))
		*p = recentPut{} // the array of r.puts must not retain the frames
		r.puts = r.puts[1:]
	}

	if len(messages) == 0 {
		q.forgetRecentLocked()
		return nil
	}
	q.consumeLocked(q.segments[q.indexLocked(at.Segment)], q.head, at.Offset)
	return messages
}
