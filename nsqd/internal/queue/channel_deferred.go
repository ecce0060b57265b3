package queue

import (
	"slices"
	"time"

	"nsqraft/nsqd/internal/queue/internal/msgid"
	"nsqraft/nsqd/internal/queue/internal/parkindex"
)

// A channel with at least coalesceDeferred deferred messages fires its timer for them once per
// deferredInterval. A wake-up for each deadline would cost more CPU time than the deliveries.
const (
	coalesceDeferred = 128
	deferredInterval = 25 * time.Millisecond
)

// armForDeferredLocked arms the timer for a deferred message: at due, by queueEnv.clock, or at most
// deferredInterval later. A message that was already due when the timer last fired does not wait.
func (c *Channel) armForDeferredLocked(due int64) {
	if due > c.fired && c.deferredSizeLocked().messages >= coalesceDeferred {
		due = max(due, c.fired+int64(deferredInterval))
	}
	c.armLocked(due)
}

// A deferredSet holds a channel's deferred messages that are in memory. The zero value is empty.
//
// Invariant: bytes is the size of the messages in heap.
type deferredSet struct {
	heap  deferred
	ages  parkindex.Ages
	bytes int64 // in the disk queue format
}

func (s *deferredSet) push(m *Message) {
	s.heap.push(m)
	parkindex.UpdateAges(&s.ages, s.heap, len(s.heap)-1)
	s.bytes += m.frameSize()
}

// popDue removes and returns the earliest message if it is due at now, by queueEnv.clock, and returns nil
// otherwise.
func (s *deferredSet) popDue(now int64) *Message {
	if len(s.heap) == 0 || s.heap[0].due > now {
		return nil
	}
	return s.remove(0)
}

// oldest returns the message with the lowest ID, which was published first, or nil if the set is empty.
func (s *deferredSet) oldest() *Message {
	if len(s.heap) == 0 {
		return nil
	}
	return s.heap[parkindex.OldestNode(&s.ages, s.heap)]
}

// popOldest removes and returns the result of oldest. The set is not empty.
func (s *deferredSet) popOldest() *Message { return s.remove(parkindex.OldestNode(&s.ages, s.heap)) }

func (s *deferredSet) remove(node int) *Message {
	m := s.heap[node]
	deepest := s.heap.remove(node)
	parkindex.UpdateAges(&s.ages, s.heap, deepest)
	s.bytes -= m.frameSize()
	return m
}

// takeAll removes and returns all messages.
func (s *deferredSet) takeAll() []*Message {
	all := s.heap
	*s = deferredSet{}
	return all
}

// deferred is a binary min-heap of messages, ordered by due time because delays are arbitrary.
type deferred []*Message

func (d deferred) Len() int { return len(d) }

func (d deferred) Number(node int) uint64 { return msgid.Number(d[node].ID) }

func (d *deferred) push(m *Message) {
	*d = append(*d, m)
	d.place(m, len(*d)-1)
}

// popDue removes and returns the earliest message if it is due at now, and returns nil otherwise.
func (d *deferred) popDue(now int64) *Message {
	if len(*d) == 0 || (*d)[0].due > now {
		return nil
	}
	top := (*d)[0]
	d.remove(0)
	return top
}

// remove removes the message at a node. It returns the deepest node that has changed, apart from the last one.
func (d *deferred) remove(node int) (deepest int) {
	h := *d
	last := h[len(h)-1]
	h[len(h)-1] = nil
	h = h[:len(h)-1]
	deepest = node
	if node < len(h) {
		deepest = max(node, h.place(last, node))
	}
	if cap(h) >= shrinkFrom && len(h) <= cap(h)/16 {
		h = slices.Clone(h)
	}
	*d = h
	return deepest
}

// place stores m in the heap, of which only the element at i is unused, and returns its node.
func (d deferred) place(m *Message, i int) int {
	for parent := (i - 1) / 2; i > 0 && m.due < d[parent].due; i, parent = parent, (parent-1)/2 {
		d[i] = d[parent]
	}
	for child := 2*i + 1; child < len(d); i, child = child, 2*child+1 {
		if child+1 < len(d) && d[child+1].due < d[child].due {
			child++
		}
		if d[child].due >= m.due {
			break
		}
		d[i] = d[child]
	}
	d[i] = m
	return i
}
