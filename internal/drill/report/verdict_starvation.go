package report

import (
	"fmt"
	"slices"
	"strings"

	"nsqraft/internal/drill/history"
)

// starved reports whether c is inconclusive only because a busy machine made it miss its bound.
func starved(c history.Claim) bool { return c.Status == history.Inconclusive && len(c.Starved) > 0 }

// onlyStarved reports whether a busy machine is the only reason why the run did not pass.
func (r *Report) onlyStarved() bool {
	otherFailure := func(c history.Claim) bool {
		return c.Status != history.Holds && c.Status != history.NotTested && !starved(c)
	}
	return r.Broken == "" && slices.ContainsFunc(r.Claims, starved) && !slices.ContainsFunc(r.Claims, otherFailure)
}

// recoveryStarved reports whether the cluster did not recover from a fault because the machine was saturated.
func (r *Report) recoveryStarved() bool {
	return slices.ContainsFunc(r.Claims, func(c history.Claim) bool { return c.ID == "faults/healed" && starved(c) })
}

// starvedText returns the verdict of a run for which onlyStarved is true. bounds are the headlines
// of its starved invariants.
func starvedText(r *Report, bounds []string) string {
	return fmt.Sprintf("Inconclusive because the machine was busy: no safety invariant is violated, "+
		"but while other programs held the CPUs, %s. Repeat %s on an idle machine.",
		missed(bounds), oneLine(strings.Join(r.starvedDrills(), ", ")))
}

// starvedDrills returns the sorted drills of the starved invariants.
func (r *Report) starvedDrills() (drills []string) {
	for _, c := range r.Claims {
		if starved(c) {
			drills = append(drills, c.Starved...)
		}
	}
	slices.Sort(drills)
	return slices.Compact(drills)
}
