package defect

import (
	"fmt"
	"math/rand/v2"
	"os"
	"sync/atomic"
)

// variable is the environment variable that selects a defect.
const variable = "SEEDED_DEFECT"

var chosen = choose()

// choose returns the defect selected by the environment, or "". It exits on an unknown name,
// because the run would otherwise look like a defect that the checkers missed.
func choose() Defect {
	name := Defect(os.Getenv(variable))
	if name == "" {
		return ""
	}
	for _, d := range append(All, Simulated...) {
		if d.Name == name {
			fmt.Fprintf(os.Stderr, "this process runs with the seeded defect %s: %s\n", d.Name, d.Explain)
			return name
		}
	}
	fmt.Fprintf(os.Stderr, "%s=%s: unknown seeded defect\n", variable, name)
	os.Exit(2)
	return ""
}

// On reports whether defect d is enabled in this process.
func On(d Defect) bool { return chosen == d }

// calls counts the calls of OneIn. It starts at a random value, so that processes that receive
// the same requests misbehave on different ones.
var calls = func() *atomic.Uint64 {
	c := new(atomic.Uint64)
	c.Store(rand.Uint64N(1000))
	return c
}()

// OneIn returns true for one in n calls if defect d is enabled.
func OneIn(n uint64, d Defect) bool { return On(d) && calls.Add(1)%n == 0 }
