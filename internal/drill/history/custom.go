package history

import (
	"slices"
	"time"
)

// custom is the kind of a fault that the user defines. Its effect is unknown: at any time until it
// has healed, a target may be slow, paused, unreachable or killed, and a member may lose its disk.
// The checkers allow each of these, and rely on none.
const custom = "custom"

// customFaults returns the custom faults of run.
func customFaults(run *Run) (all []*Fault) {
	for i := range run.Faults {
		if run.Faults[i].Kind == custom {
			all = append(all, &run.Faults[i])
		}
	}
	return all
}

// mayDisrupt reports whether f is a custom fault that may have broken the connection of s.
func (f *Fault) mayDisrupt(s *session) bool {
	return f.Kind == custom && f.hits(s.node) && s.first <= f.lasted().to
}

// mayLoseMemory reports whether f may have destroyed the memory of nsqd at t or later.
func (f *Fault) mayLoseMemory(nsqd string, t time.Duration) bool {
	if f.Kind == custom {
		return f.hits(nsqd) && t <= f.lasted().to && !slices.Contains(f.KeptRunning, nsqd)
	}
	return losesMemory[f.Kind] && t <= max(f.Begin, f.Began) && f.hits(nsqd)
}

// limitToSafety marks f as not tested if it depends on what a custom fault does. It keeps the
// measurements. The safety invariants, the recovery and the exits of other processes remain.
func (f *finding) limitToSafety() {
	switch {
	case f.Safety, f.ID == "faults/healed", f.ID == "cluster/no-process-ends-by-itself":
		return
	case f.Observed != "":
		f.onlyMeasure("a custom fault has no bound; measured: " + f.Observed)
	default:
		f.onlyMeasure("a custom fault has no bound")
	}
	f.Bound = ""
}
