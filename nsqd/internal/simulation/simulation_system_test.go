//go:build system && invariants && !race

package simulation

import (
	"testing"

	"nsqraft/internal/testing/seeded"
)

// TestSimulationExhaustive runs the seeds that follow the sample. They are too slow for the race detector.
func TestSimulationExhaustive(t *testing.T) {
	const all = 40
	s := runSeries(t, seedRange(t, sample, all-sample))

	// The default seeds reach the frequent mechanisms even without the sample. Another range may be too short.
	if seeded.Seed(t) == 0 {
		checkReached(t, sample+s.runs, s.occurrences)
	}
}
