package idset

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"testing"

	"github.com/cespare/xxhash/v2"

	"nsqraft/internal/testing/seeded"
)

// A bitmap is the reference model of a set of 64 keys.
type bitmap uint64

func bitmapOf(t *testing.T, s *Set, base uint64) (b bitmap) {
	t.Helper()
	var count int64
	ranges := slices.Collect(s.All())
	for i, r := range ranges {
		if i > 0 && r.First-ranges[i-1].Last < 2 {
			t.Fatalf("ranges %v are adjacent or overlap", ranges)
		}
		for n := range r.Last - r.First + 1 {
			b, count = b|1<<(r.First+n-base), count+1
		}
	}
	if count != s.Count() {
		t.Fatalf("Count is %d for %v, want %d", s.Count(), ranges, count)
	}
	return b
}

func TestSetMatchesBitmap(t *testing.T) {
	for _, base := range []uint64{0, 1000, math.MaxUint64 - 63} {
		rng := seeded.Rand(t, base, 0)
		var sets [2]Set
		var models [2]bitmap
		for range 5000 {
			i, first := rng.IntN(2), rng.Uint64N(64)
			last := min(63, first+rng.Uint64N(6))
			r, bits := Range{base + first, base + last}, bitmap(math.MaxUint64>>(63-last)>>first<<first)
			if got := sets[i].Overlaps(r); got != (models[i]&bits != 0) {
				t.Fatalf("Overlaps(%v) = %v for %b", r, got, models[i])
			}
			before, modelBefore := sets[i].Clone(), models[i]
			if rng.IntN(2) == 0 {
				sets[i].Add(r)
				models[i] |= bits
			} else {
				sets[i].Remove(r)
				models[i] &^= bits
			}
			decoded, _ := Decode(Encode(nil, slices.Collect(sets[i].All())))
			for name, c := range map[string]struct {
				set  *Set
				want bitmap
			}{
				"the set": {&sets[i], models[i]}, "its clone": {before, modelBefore}, "the decoded set": {Of(decoded...), models[i]},
				"Intersect": {sets[0].Intersect(&sets[1]), models[0] & models[1]}, "Without": {sets[0].Without(&sets[1]), models[0] &^ models[1]},
			} {
				if got := bitmapOf(t, c.set, base); got != c.want {
					t.Fatalf("%s is %b, want %b", name, got, c.want)
				}
			}
		}
	}
}

func idOf(time, node, counter uint64) [16]byte {
	return [16]byte([]byte(fmt.Sprintf("%016x", time<<22|node<<12|counter)))
}

func TestConsecutiveIDsHaveConsecutiveKeys(t *testing.T) {
	last, next := Key(idOf(77, 5, 4095)), Key(idOf(78, 5, 0))
	if next != last+1 || Number(next) != 78<<12 || Key(idOf(78, 6, 0)) == next {
		t.Errorf("the keys are %x and %x, want consecutive ones", last, next)
	}
}

func TestKeepNewestIgnoresTheNodeID(t *testing.T) {
	old, recent := Key(idOf(1, 900, 0)), Key(idOf(2, 3, 0))
	s := Of(Range{old, old}, Range{recent, recent})
	s.KeepNewest(1)
	if s.Has(old) || !s.Has(recent) {
		t.Errorf("kept %v, want only the recent ID", slices.Collect(s.All()))
	}
}

func TestKeyHashesExactlyTheIDsThatAreNotHexadecimal(t *testing.T) {
	for at := range 16 {
		for b := range 256 {
			id := [16]byte([]byte("0123456789abcdef"))
			id[at] = byte(b)
			want := xxhash.Sum64(id[:])
			if n, err := strconv.ParseUint(string(id[:]), 16, 64); err == nil && fmt.Sprintf("%016x", n) == string(id[:]) {
				want = n>>12&1023<<54 | n>>22<<12 | n&4095
			}
			if got := Key(id); got != want {
				t.Fatalf("Key(%q) = %x, want %x", id, got, want)
			}
		}
	}
}
