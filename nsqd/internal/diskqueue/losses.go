package diskqueue

import (
	"slices"
	"sort"
)

// A loss is a run of adjacent unread messages that a read has found corrupt. The queue's size excludes
// them before Next reaches them. Otherwise they would count twice once the caller has put good copies, and
// a size limit could drop other messages in their place.
type loss struct {
	at       Position
	end      int64 // offset after the last message
	messages int64
}

// noteLoss records that the frame of s between two offsets is corrupt, unless Next has passed it or it is
// already recorded.
func (q *Queue) noteLoss(s *segment, start, end int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	at := Position{s.number, start}
	if at.Before(q.head) {
		return
	}
	s.damaged = true
	i := sort.Search(len(q.losses), func(i int) bool { return at.Before(q.losses[i].at) })
	if i > 0 {
		if previous := &q.losses[i-1]; previous.at.Segment == at.Segment && previous.end >= at.Offset {
			if previous.end == at.Offset {
				previous.end = end
				previous.messages++
			}
			return
		}
	}
	q.losses = slices.Insert(q.losses, i, loss{at, end, 1})
}

// lostLocked returns the number of unread messages that are known to be corrupt, and their size in bytes.
func (q *Queue) lostLocked() (messages, bytes int64) {
	for len(q.losses) > 0 && q.losses[0].at.Before(q.head) {
		q.losses = q.losses[1:]
	}
	for _, l := range q.losses {
		messages += l.messages
		bytes += l.end - l.at.Offset
	}
	return messages, bytes
}
