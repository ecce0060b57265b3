package msgid

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
)

func TestIDsAreLowercaseHexadecimal(t *testing.T) {
	rng := seeded.Rand(t, 1, 2)
	for range 2000 {
		g := Generator{node: rng.Uint64N(maxNodeID)}
		time, counter := rng.Uint64N(1<<42), rng.Uint64N(1<<idCountBits)
		want := fmt.Sprintf("%016x", time<<22|g.node<<12|counter)
		if got := g.ID(time<<idCountBits | counter); string(got[:]) != want {
			t.Fatalf("the ID is %q, want %q", got, want)
		}
	}
}

func TestNumbersFollowTheClockOnlyUpToTheLimit(t *testing.T) {
	start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	limit, later := start.Add(time.Second), start.Add(time.Hour)
	g := NewGenerator(1)
	g.FollowClockUntil(limit)
	got := []uint64{g.Take(start, 1), g.Take(later, 5), g.Take(later, 1), g.Peek(later)}
	g.FollowClockUntil(time.Time{})
	got = append(got, g.Take(later, 1))

	want := []uint64{numberAt(start), numberAt(limit), numberAt(limit) + 5, numberAt(later), numberAt(later)}
	if !slices.Equal(got, want) {
		t.Errorf("the numbers are %v, want %v", got, want)
	}
}

// Message replication compares the numbers that a process has reserved with the numbers in its message IDs.
func TestIDKeepsItsNumberWithAnyClock(t *testing.T) {
	for _, year := range []int{1970, 2000, 2027, 2100} {
		g := NewGenerator(maxNodeID - 1)
		number := g.Take(time.Date(year, time.June, 1, 0, 0, 0, 0, time.UTC), 1)
		if got := Number(g.ID(number)); got != number {
			t.Errorf("in %d, the ID of number %d has the number %d", year, number, got)
		}
	}
}
