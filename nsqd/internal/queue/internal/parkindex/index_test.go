package parkindex

import (
	"cmp"
	"maps"
	"slices"
	"testing"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/idset"
)

func TestParkedIndexMatchesAMap(t *testing.T) {
	r := seeded.Rand(t, 1, 0)
	var x Index
	reference := make(map[int64]Entry)
	for step := range 5000 {
		m := Entry{1 + r.Int64N(4*pageTickets), r.Uint64(), r.Int64N(50), uint16(step)}
		if got, ok := x.Get(m.Ticket); got != reference[m.Ticket] {
			t.Fatalf("step %d: got %v, want %v", step, got, reference[m.Ticket])
		} else if ok {
			x.Remove(m.Ticket)
			delete(reference, m.Ticket)
		} else if step/1000%2 == 0 {
			x.Add(m)
			reference[m.Ticket] = m
		}
		if step%10 != 0 {
			continue
		}
		if byAge := slices.SortedFunc(maps.Values(reference), func(a, b Entry) int {
			return cmp.Compare(idset.Number(a.Key), idset.Number(b.Key))
		}); len(byAge) > 0 && x.Oldest() != byAge[0] {
			t.Fatalf("step %d: the oldest is %v, want %v", step, x.Oldest(), byAge[0])
		}
		want := slices.SortedFunc(maps.Values(reference), func(a, b Entry) int {
			return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(a.Ticket, b.Ticket))
		})
		want = slices.DeleteFunc(want, func(p Entry) bool { return p.Due > m.Due })
		if got := x.Earliest(func(p Entry) bool { return p.Due <= m.Due }); !slices.Equal(got, want) || x.count != len(reference) {
			t.Fatalf("step %d: due at %d are %v, want %v", step, m.Due, got, want)
		}
		if got := x.CountDue(m.Due); got != len(want) {
			t.Fatalf("step %d: counted %d messages that are due at %d, want %d", step, got, m.Due, len(want))
		}
	}
}

func TestParkedIndexFindsTheOldestMessageAmongManyPages(t *testing.T) {
	r := seeded.Rand(t, 1, 0)
	var x Index
	keys := r.Perm(100 * pageTickets)
	for ticket, key := range keys {
		x.Add(Entry{Ticket: int64(ticket), Key: uint64(key), Due: r.Int64N(1000)})
		x.Oldest()
	}
	removed := make(map[uint64]bool)
	for want := uint64(0); x.count > 0; want++ {
		if removed[want] {
			continue
		}
		m := x.Oldest()
		if m.Key != want {
			t.Fatalf("the oldest key is %d, want %d", m.Key, want)
		}
		x.Remove(m.Ticket)
		if x.count > 0 {
			first := x.byDue[0].at(x.byDue[0].first)
			x.Remove(first.Ticket)
			removed[first.Key] = true
		}
	}
}
