package queue

import (
	"math"
	"slices"
)

// A deferredSet holds a channel's deferred messages that are in memory. The zero value is empty.
//
// Invariant: bytes is the size of the messages in heap.
type deferredSet struct {
	heap  deferred
	bytes int64 // in the disk queue format
}

func (s *deferredSet) push(m *Message) {
	s.heap.push(m)
	s.bytes += m.frameSize()
}

// popDue removes and returns the earliest message if it is due at now, by queueEnv.clock, and returns nil
// otherwise.
func (s *deferredSet) popDue(now int64) *Message {
	m := s.heap.popDue(now)
	if m != nil {
		s.bytes -= m.frameSize()
	}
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

func (d *deferred) push(m *Message) {
	h := append(*d, m)
	i := len(h) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if h[parent].due <= m.due {
			break
		}
		h[i] = h[parent]
		i = parent
	}
	h[i] = m
	*d = h
}

// firstDue returns the earliest due time, or math.MaxInt64 if the heap is empty.
func (d deferred) firstDue() int64 {
	if len(d) == 0 {
		return math.MaxInt64
	}
	return d[0].due
}

// popDue removes and returns the earliest message if it is due at now, and returns nil otherwise.
func (d *deferred) popDue(now int64) *Message {
	h := *d
	if len(h) == 0 || h[0].due > now {
		return nil
	}
	top := h[0]
	last := h[len(h)-1]
	h[len(h)-1] = nil
	h = h[:len(h)-1]
	i := 0
	for {
		child := 2*i + 1
		if child >= len(h) {
			break
		}
		if child+1 < len(h) && h[child+1].due < h[child].due {
			child++
		}
		if h[child].due >= last.due {
			break
		}
		h[i] = h[child]
		i = child
	}
	if len(h) > 0 {
		h[i] = last
	}
	if cap(h) >= shrinkFrom && len(h) <= cap(h)/16 {
		h = slices.Clone(h)
	}
	*d = h
	return top
}
