package queue

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
)

// compareAge orders chunks by the publish times of their first messages, and then by their IDs.
func compareAge(a, b *chunk) int {
	if order := cmp.Compare(a.published(), b.published()); order != 0 {
		return order
	}
	x, y := a.firstID(), b.firstID()
	return bytes.Compare(x[:], y[:])
}

// sortByAge orders the chunks by compareAge. It examines only the chunks that were added since the last call,
// and merges each into the others from the nearer end. A requeued message is usually the oldest, so the cost
// does not depend on the length of the queue.
func (r *ring) sortByAge() {
	head := min(r.unsortedHead+1, r.chunks)
	tail := min(r.unsortedTail, r.chunks-head)
	r.unsortedHead, r.unsortedTail = 0, 0
	if r.followInOrder(1, min(head+1, r.chunks)) && r.followInOrder(r.chunks-tail, r.chunks) {
		return
	}

	added := make([]chunk, 0, head+tail)
	for i := range head {
		added = append(added, *r.at(i))
	}
	for i := range tail {
		added = append(added, *r.at(r.chunks - tail + i))
	}
	slices.SortFunc(added, func(a, b chunk) int { return compareAge(&a, &b) })

	// Each added chunk enters from the nearer end, which moves at most half of the sorted ones.
	sorted := r.chunks - len(added)
	rank := func(ck *chunk, from, to int) int { // the first index in the range whose chunk is younger than ck
		return from + sort.Search(to-from, func(i int) bool { return compareAge(r.at(from+i), ck) > 0 })
	}
	early := 0
	if sorted > 0 {
		early = sort.Search(len(added), func(i int) bool { return compareAge(&added[i], r.at(head+sorted/2)) >= 0 })
	}

	// The sorted chunks stay in place, and the ring shifts so that each end has one free slot per chunk that it receives.
	for i := range head {
		*r.at(i) = chunk{}
	}
	for i := range tail {
		*r.at(head + sorted + i) = chunk{}
	}
	r.head = (r.head + head - early) & (len(r.buf) - 1)

	from, to := early, early+sorted
	for i := range added[:early] {
		gap := early - i
		for end := rank(&added[i], from, to); from < end; from++ {
			*r.at(from - gap) = *r.at(from)
		}
		*r.at(from - gap) = added[i]
	}
	for i := len(added) - 1; i >= early; i-- {
		gap := i - early + 1
		for start := rank(&added[i], from, to); to > start; to-- {
			*r.at(to - 1 + gap) = *r.at(to - 1)
		}
		*r.at(to - 1 + gap) = added[i]
	}
}

// followInOrder reports whether none of the chunks in the range is older than its predecessor.
func (r *ring) followInOrder(from, to int) bool {
	for i := from; i < to; i++ {
		if compareAge(r.at(i), r.at(i-1)) < 0 {
			return false
		}
	}
	return true
}

// settleHead moves the first chunk behind the older ones that follow it. The chunks of a sorted ring can
// overlap in time, so this must precede each pop of the oldest message.
func (r *ring) settleHead() {
	for i := 1; i < r.chunks && compareAge(r.at(i), r.at(i-1)) < 0; i++ {
		*r.at(i), *r.at(i - 1) = *r.at(i - 1), *r.at(i)
	}
}
