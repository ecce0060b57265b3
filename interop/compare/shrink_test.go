package compare

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// shrink removes operations and flags from a failing sequence while it still fails. fails runs a
// candidate and returns the part of it up to the failure. If fails is deterministic, the result
// passes without any one of its operations, and without its flags.
func shrink(s sequence, fails func(sequence) (executed sequence, failed bool)) sequence {
	passed := make(map[string]bool)
	try := func(candidate sequence) bool {
		if passed[candidate.String()] {
			return false
		}
		executed, failed := fails(candidate)
		if !failed {
			passed[candidate.String()] = true
			return false
		}
		s = executed
		return true
	}
	for previous := s.size() + 1; s.size() < previous; {
		previous = s.size()
		for n := max(1, len(s.Operations)/2); n > 0; n /= 2 {
			// Later operations depend on earlier ones, so they are removed first.
			for end := len(s.Operations); end > 0; end = min(end-n, len(s.Operations)) {
				try(sequence{s.Flags, slices.Concat(s.Operations[:max(0, end-n)], s.Operations[end:])})
			}
		}
		if len(s.Flags) > 0 {
			try(sequence{nil, s.Operations})
		}
	}
	return s
}

func (s sequence) size() int { return len(s.Flags) + len(s.Operations) }

// failsAfter returns an argument for shrink that fails once the operations of cause have occurred
// in order, and only with the flags of cause.
func failsAfter(cause sequence) func(sequence) (sequence, bool) {
	return func(s sequence) (sequence, bool) {
		rest := cause.Operations
		for i, o := range s.Operations {
			if o == rest[0] {
				rest = rest[1:]
			}
			if len(rest) == 0 {
				return sequence{s.Flags, s.Operations[:i+1]}, len(s.Flags) >= len(cause.Flags)
			}
		}
		return s, false
	}
}

func TestShrinkKeepsOnlyTheCause(t *testing.T) {
	for seed := range uint64(50) {
		s := generate(seed)
		cause := sequence{Operations: []operation{s.Operations[seed%10], s.Operations[10+seed%7], s.Operations[20+seed%20]}}
		if seed%2 == 0 {
			cause.Flags = s.Flags
		}
		if diff := cmp.Diff(cause, shrink(s, failsAfter(cause))); diff != "" {
			t.Errorf("seed %d, cause (-) and shrunk sequence (+):\n%s", seed, diff)
		}
	}
}
