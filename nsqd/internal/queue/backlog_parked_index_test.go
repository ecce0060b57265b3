package queue

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"nsqraft/nsqd/internal/idset"
)

func TestParkedIndexMatchesAMap(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var x parkedIndex
	reference := make(map[int64]parkedMessage)
	for step := range 5000 {
		m := parkedMessage{1 + r.Int64N(4*pageTickets), r.Uint64(), r.Int64N(50), uint16(step)}
		if got, ok := x.get(m.ticket); got != reference[m.ticket] {
			t.Fatalf("step %d: got %v, want %v", step, got, reference[m.ticket])
		} else if ok {
			x.remove(m.ticket)
			delete(reference, m.ticket)
		} else if step/1000%2 == 0 {
			x.add(m)
			reference[m.ticket] = m
		}
		if step%10 != 0 {
			continue
		}
		if byAge := slices.SortedFunc(maps.Values(reference), func(a, b parkedMessage) int {
			return cmp.Compare(idset.Number(a.key), idset.Number(b.key))
		}); len(byAge) > 0 && x.oldest() != byAge[0] {
			t.Fatalf("step %d: the oldest is %v, want %v", step, x.oldest(), byAge[0])
		}
		want := slices.SortedFunc(maps.Values(reference), func(a, b parkedMessage) int {
			return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.ticket, b.ticket))
		})
		want = slices.DeleteFunc(want, func(p parkedMessage) bool { return p.due > m.due })
		if got := x.earliest(func(p parkedMessage) bool { return p.due <= m.due }); !slices.Equal(got, want) || x.count != len(reference) {
			t.Fatalf("step %d: due at %d are %v, want %v", step, m.due, got, want)
		}
	}
}

func TestParkedIndexFindsTheOldestMessageAmongManyPages(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var x parkedIndex
	keys := r.Perm(100 * pageTickets)
	for ticket, key := range keys {
		x.add(parkedMessage{ticket: int64(ticket), key: uint64(key), due: r.Int64N(1000)})
		x.oldest()
	}
	removed := make(map[uint64]bool)
	for want := uint64(0); x.count > 0; want++ {
		if removed[want] {
			continue
		}
		m := x.oldest()
		if m.key != want {
			t.Fatalf("the oldest key is %d, want %d", m.key, want)
		}
		x.remove(m.ticket)
		if x.count > 0 {
			first := x.byDue[0].at(x.byDue[0].first)
			x.remove(first.ticket)
			removed[first.key] = true
		}
	}
}
