package copies

import (
	"fmt"
	"maps"
	"testing"

	"nsqraft/internal/testing/seeded"
)

func TestIDSetMatchesAMap(t *testing.T) {
	r := seeded.Rand(t, 1, 2)
	set, want := newIDSet(), make(map[ID]struct{})
	id := func() ID {
		if r.IntN(10) == 0 { // an ID may consist of any bytes
			return ID([]byte{14: byte(r.IntN(3)), 15: byte(r.IntN(3))})
		}
		return ID(fmt.Appendf(nil, "%016x", r.IntN(200)))
	}
	for step := range 20_000 {
		switch r.IntN(5) {
		case 0, 1:
			ids := []ID{id(), id(), id()}
			set.add(ids...)
			for _, id := range ids {
				want[id] = struct{}{}
			}
		case 2, 3:
			one := id()
			_, there := want[one]
			if has, removed := set.has(one), set.remove(one); has != there || removed != there || set.has(one) {
				t.Fatalf("step %d: has %v, removed %v, want %v", step, has, removed, there)
			}
			delete(want, one)
		case 4:
			if r.IntN(500) == 0 {
				set.clear()
				clear(want)
			}
		}
		if set.size != len(want) {
			t.Fatalf("step %d: size %d, want %d", step, set.size, len(want))
		}
	}
	got := make(map[ID]struct{})
	for id := range set.all() {
		got[id] = struct{}{}
	}
	if len(want) == 0 || !maps.Equal(got, want) {
		t.Errorf("%d IDs, want %d", len(got), len(want))
	}
}
