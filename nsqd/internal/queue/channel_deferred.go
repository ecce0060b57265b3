package queue

import (
	"math"
	"slices"
)

// deferred holds a channel's deferred messages. It is a binary min-heap ordered by due time,
// because delays are arbitrary.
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
