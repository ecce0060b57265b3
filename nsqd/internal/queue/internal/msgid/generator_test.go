package msgid

import (
	"fmt"
	"testing"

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
