// Package parkindex indexes parked messages: deferred messages whose bodies are only on disk. It does no I/O,
// and its types are not safe for concurrent use.
package parkindex

import (
	"iter"
	"math"
	"math/bits"

	"nsqraft/internal/server/pacing"
	"nsqraft/nsqd/internal/idset"
)

// An Entry is the in-memory entry of a deferred message whose body is only on disk.
type Entry struct {
	Ticket   int64  // numbers the records of a queue consecutively
	Key      uint64 // of its ID; see idset.Key
	Due      int64  // by the caller's clock
	Attempts uint16
}

// An Index finds parked messages by ticket, by due time and by age. It stores them in pages of
// consecutive tickets, and orders only the pages, so a message takes 19 bytes without pointers. The
// zero value is empty.
type Index struct {
	pages map[int64]*parkedPage // by number
	byDue parkedPages
	ages  Ages // of byDue
	count int
}

// pageTickets makes a parkedPage fit the allocator's size class of 1,152 bytes.
const pageTickets = 62

// pageFootprint is the memory in bytes of one page's messages, including their entries in held, in the
// deadlines and in the disk queue.
const pageFootprint = pageTickets * 52

// A parkedPage holds the parked messages among pageTickets consecutive tickets. It is never empty.
type parkedPage struct {
	number   int64  // a ticket is number*pageTickets plus its slot
	used     uint64 // one bit per slot
	first    int32  // the slot that is due first; the lowest among equals
	oldest   int32  // the slot with the lowest idset.Number
	index    int    // in Index.byDue
	keys     [pageTickets]uint64
	due      [pageTickets]int64
	attempts [pageTickets]uint16
}

func (p *parkedPage) at(slot int32) Entry {
	return Entry{p.number*pageTickets + int64(slot), p.keys[slot], p.due[slot], p.attempts[slot]}
}

// findFirst sets first and oldest.
func (p *parkedPage) findFirst() {
	p.first = int32(bits.TrailingZeros64(p.used))
	p.oldest = p.first
	for rest := p.used; rest != 0; rest &= rest - 1 {
		slot := int32(bits.TrailingZeros64(rest))
		if p.due[slot] < p.due[p.first] {
			p.first = slot
		}
		if p.older(slot) {
			p.oldest = slot
		}
	}
}

// older reports whether the message in the slot is older than the one in p.oldest.
func (p *parkedPage) older(slot int32) bool {
	return idset.Number(p.keys[slot]) < idset.Number(p.keys[p.oldest])
}

// Add adds a message whose ticket is not in the index.
func (x *Index) Add(m Entry) {
	number, slot := m.Ticket/pageTickets, int32(m.Ticket%pageTickets)
	p, exists := x.pages[number]
	if !exists {
		p = &parkedPage{number: number, first: slot, oldest: slot}
	}

	x.count++
	p.used |= 1 << slot
	p.keys[slot], p.due[slot], p.attempts[slot] = m.Key, m.Due, m.Attempts

	if !exists {
		if x.pages == nil {
			x.pages = make(map[int64]*parkedPage)
		}
		x.pages[number] = p
		x.byDue = append(x.byDue, p)
		x.place(p, len(x.byDue)-1)
		pacing.AddIndex(pageFootprint)
		return
	}

	first := m.Due < p.due[p.first] || (m.Due == p.due[p.first] && slot < p.first)
	oldest := p.older(slot)
	if first {
		p.first = slot
	}
	if oldest {
		p.oldest = slot
	}
	if first || oldest {
		x.place(p, p.index)
	}
}

// place is parkedPages.place, and updates the ages.
func (x *Index) place(p *parkedPage, i int) {
	x.byDue.place(p, i)
	UpdateAges(&x.ages, x.byDue, max(i, p.index))
}

// Len returns the number of messages.
func (x *Index) Len() int { return x.count }

// Get returns the message with the ticket, if it is parked.
func (x *Index) Get(ticket int64) (m Entry, ok bool) {
	p, slot := x.pages[ticket/pageTickets], int32(ticket%pageTickets)
	if p == nil || p.used&(1<<slot) == 0 {
		return m, false
	}
	return p.at(slot), true
}

// Remove removes the message with the ticket, which must be in the index.
func (x *Index) Remove(ticket int64) {
	p, slot := x.pages[ticket/pageTickets], int32(ticket%pageTickets)
	p.used &^= 1 << slot
	x.count--
	switch {
	case x.count == 0:
		x.Clear() // a map never frees its buckets
	case p.used == 0:
		x.removePage(p)
	case slot == p.first || slot == p.oldest:
		p.findFirst()
		x.place(p, p.index)
	}
}

func (x *Index) removePage(p *parkedPage) {
	delete(x.pages, p.number)
	pacing.AddIndex(-pageFootprint)
	n := len(x.byDue) - 1
	last := x.byDue[n]
	x.byDue[n], x.byDue = nil, x.byDue[:n]
	if last != p {
		x.place(last, p.index)
	} else {
		UpdateAges(&x.ages, x.byDue, n)
	}
}

// Clear removes all messages.
func (x *Index) Clear() {
	pacing.AddIndex(-pageFootprint * int64(len(x.pages)))
	*x = Index{}
}

// FirstDue returns the earliest due time, or math.MaxInt64 if the index is empty.
func (x *Index) FirstDue() int64 {
	if x.count == 0 {
		return math.MaxInt64
	}
	return x.byDue[0].due[x.byDue[0].first]
}

// CountDue returns the number of messages that are due at now. It visits only the pages that have one.
func (x *Index) CountDue(now int64) int { return x.byDue.countDue(0, now) }

// countDue is CountDue for the subtree at node.
func (h parkedPages) countDue(node int, now int64) (n int) {
	if node >= len(h) || h[node].due[h[node].first] > now {
		return 0
	}
	for rest := h[node].used; rest != 0; rest &= rest - 1 {
		if h[node].due[bits.TrailingZeros64(rest)] <= now {
			n++
		}
	}
	return n + h.countDue(2*node+1, now) + h.countDue(2*node+2, now)
}

// Earliest returns the messages in the order of their due times, up to the first that accept rejects.
// They stay in the index, which accept must not use.
func (x *Index) Earliest(accept func(Entry) bool) []Entry {
	return x.inOrder(func() Entry { return x.byDue[0].at(x.byDue[0].first) }, accept)
}

// Oldest returns the message with the lowest idset.Number. The index is not empty.
func (x *Index) Oldest() Entry {
	p := x.byDue[OldestNode(&x.ages, x.byDue)]
	return p.at(p.oldest)
}

// OldestFirst is like earliest, but in the order of the IDs.
func (x *Index) OldestFirst(accept func(Entry) bool) []Entry {
	return x.inOrder(x.Oldest, accept)
}

// inOrder is earliest for any order. first returns the first message of the index in that order.
func (x *Index) inOrder(first func() Entry, accept func(Entry) bool) (list []Entry) {
	for x.count > 0 {
		m := first()
		if !accept(m) {
			break
		}
		x.Remove(m.Ticket)
		list = append(list, m)
	}
	for _, m := range list {
		x.Add(m)
	}
	return list
}

// All yields the messages in no particular order. The index must not change meanwhile.
func (x *Index) All() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for _, p := range x.byDue {
			for rest := p.used; rest != 0; rest &= rest - 1 {
				if !yield(p.at(int32(bits.TrailingZeros64(rest)))) {
					return
				}
			}
		}
	}
}

// parkedPages is a binary min-heap of pages, ordered by their first messages.
type parkedPages []*parkedPage

func (h parkedPages) Len() int { return len(h) }

func (h parkedPages) Number(node int) uint64 { return idset.Number(h[node].keys[h[node].oldest]) }

func (p *parkedPage) before(other *parkedPage) bool {
	a, b := p.due[p.first], other.due[other.first]
	return a < b || (a == b && p.number < other.number)
}

// place stores p in the heap, of which only the element at i is unused or out of order.
func (h parkedPages) place(p *parkedPage, i int) {
	for parent := (i - 1) / 2; i > 0 && p.before(h[parent]); i, parent = parent, (parent-1)/2 {
		h[i], h[parent].index = h[parent], i
	}
	for child := 2*i + 1; child < len(h); i, child = child, 2*child+1 {
		if child+1 < len(h) && h[child+1].before(h[child]) {
			child++
		}
		if !h[child].before(p) {
			break
		}
		h[i], h[child].index = h[child], i
	}
	h[i], p.index = p, i
}
