package keymap

import (
	"maps"
	"testing"

	"nsqraft/internal/testing/seeded"
)

func TestKeyMapMatchesAMap(t *testing.T) {
	r := seeded.Rand(t, 1, 0)
	var m Map
	reference := make(map[uint64]int64)
	for phase := range 4 {
		for range 30_000 {
			key, value := r.Uint64N(8*keyBlock), r.Int64N(5)-2
			if got := m.Get(key); got != reference[key] {
				t.Fatalf("key %d has %d, want %d", key, got, reference[key])
			}
			if phase%2 == 1 {
				value = 0
			}
			m.Set(key, value)
			reference[key] = value
			if value == 0 {
				delete(reference, key)
			}
		}
		if got := maps.Collect(m.All()); !maps.Equal(got, reference) || m.count != len(reference) {
			t.Fatalf("phase %d: %d entries, counted as %d, want %d", phase, len(got), m.count, len(reference))
		}
	}
}
