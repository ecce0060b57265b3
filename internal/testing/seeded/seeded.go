// Package seeded gives tests their random numbers, so that every run tests the same cases unless
// the variable NSQRAFT_SEED selects others. A test that uses the package and fails prints the
// command that repeats it.
//
// The seed determines a test's inputs. It does not determine the order of goroutines, or the
// random numbers that the programs and their libraries draw themselves.
package seeded

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"

	"nsqraft/internal/escape"
)

// Variable names the environment variable with the seed of a run. Its default is 0.
const Variable = "NSQRAFT_SEED"

// T is the part of testing.TB that this package needs. A *rapid.T also has these methods.
type T interface {
	Name() string
	Failed() bool
	Cleanup(func())
	Logf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Rand returns a generator for the two numbers and the seed of the run. Callers use the numbers
// to tell their cases and their generators apart. The generator is not safe for concurrent use.
func Rand(t T, a, b uint64) *rand.Rand {
	return Pinned(a, b+spread(Seed(t)))
}

// Pinned returns a generator that ignores the seed of the run. It is for data that a fixture, a
// golden file or a regression test depends on. With the default seed, it equals Rand.
func Pinned(a, b uint64) *rand.Rand {
	return rand.New(rand.NewPCG(a, b))
}

// Bytes returns n bytes from r.
func Bytes(r *rand.Rand, n int) []byte {
	data := make([]byte, 0, n+8)
	for len(data) < n {
		data = binary.LittleEndian.AppendUint64(data, r.Uint64())
	}
	return data[:n:n]
}

// announced contains the running tests that print their command if they fail.
var announced sync.Map

// Seed returns the seed of the run, for a test that numbers its cases itself. The seed is below
// 2^31. If t fails, it prints the command that repeats it.
func Seed(t T) uint64 {
	seed, err := fromEnvironment()
	if err != nil {
		t.Fatalf("%v", err)
	}
	if _, done := announced.LoadOrStore(t, true); !done {
		t.Cleanup(func() {
			announced.Delete(t)
			if t.Failed() {
				build, _ := debug.ReadBuildInfo() // a test binary always has it
				t.Logf("to repeat this test: %s", command(build, t.Name(), seed, os.Args[1:]))
			}
		})
	}
	return seed
}

func fromEnvironment() (uint64, error) {
	text := os.Getenv(Variable)
	if text == "" {
		return 0, nil
	}
	seed, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0, fmt.Errorf("%s=%q: want a whole number from 0 to %d", Variable, text, 1<<31-1)
	}
	return seed, nil
}

// spread maps consecutive seeds to distant numbers, because callers number their own cases
// consecutively. It maps 0 to 0.
func spread(seed uint64) uint64 { return seed * 0x9e3779b97f4a7c15 }

// command returns the shell command that runs one test of a test binary again. args are the
// binary's arguments.
func command(build *debug.BuildInfo, test string, seed uint64, args []string) string {
	words := []string{fmt.Sprintf("%s=%d go test -count=1", Variable, seed)}
	for _, setting := range build.Settings {
		if setting.Key == "-tags" || setting.Key == "-race" {
			words = append(words, setting.Key+"="+setting.Value)
		}
	}

	levels := strings.Split(test, "/")
	for i, name := range levels {
		levels[i] = "^" + regexp.QuoteMeta(name) + "$"
	}
	words = append(words, "-run", escape.Shell(strings.Join(levels, "/")), strings.TrimSuffix(build.Path, ".test"))

	// A package's own flags can select cases. The go command sets the others.
	for _, arg := range slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.HasPrefix(arg, "-test.") }) {
		words = append(words, escape.Shell(arg))
	}
	return strings.Join(words, " ")
}
