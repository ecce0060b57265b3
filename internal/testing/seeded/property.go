package seeded

import (
	"flag"
	"os"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

// rapid is configured only through its flags. They are set before the command line is parsed, so
// that the -rapid.seed of a failure message still applies.
func init() {
	seed, _ := fromEnvironment() // Check reports an invalid value
	// rapid takes 0 for a request to choose a seed.
	setDefault("rapid.seed", "RAPID_SEED", strconv.FormatUint(spread(seed+1), 10))
	// The seed repeats a failure, so rapid need not write one into the source tree.
	setDefault("rapid.nofailfile", "RAPID_NOFAILFILE", "true")
}

// setDefault sets one of rapid's flags, unless rapid has read it from its own variable.
func setDefault(name, variable, value string) {
	if _, set := os.LookupEnv(variable); set {
		return
	}
	if err := flag.Set(name, value); err != nil {
		panic(err)
	}
}

// Check is rapid.Check with the seed of the run.
func Check(t *testing.T, property func(*rapid.T)) {
	t.Helper()
	Seed(t)
	rapid.Check(t, property)
}
