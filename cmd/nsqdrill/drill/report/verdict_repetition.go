package report

import (
	"fmt"
	"slices"
	"strings"

	"nsqraft/cmd/nsqdrill/drill/history"
)

const (
	// RepetitionDir is the subdirectory of a report that holds the repetition of its narrow misses.
	RepetitionDir = "repeated"
	// Repetitions is how many times a drill must meet a bound that it has narrowly missed.
	Repetitions = 3
	// maxNarrowMisses is the number of drills with a narrow miss that chance can explain.
	maxNarrowMisses = 3
)

// NarrowMisses returns the drills to repeat. It returns nil unless narrow misses (see
// history.Claim) in a few drills are the only reason why the run did not pass.
func (r *Report) NarrowMisses() (drills []string) {
	if r.ExitCode() != exitMissed {
		return nil
	}
	for _, c := range r.Claims {
		if c.Status != history.Missed {
			continue
		}
		if !c.Narrow {
			return nil
		}
		if drill := drillOf(r.Run, c); !slices.Contains(drills, drill) {
			drills = append(drills, drill)
		}
	}
	if len(drills) > maxNarrowMisses {
		return nil
	}
	return drills
}

// AddRepetition adds the result of repeating the drills of NarrowMisses. A narrowly missed bound
// holds if the repetition finished, established safety and met the bound every time. An invariant
// that the repetition violates is violated in r too. It must be called before r is written.
func (r *Report) AddRepetition(again *Report) {
	r.Claims = slices.Clone(r.Claims)
	finished := again.ExitCode() == exitHolds || again.ExitCode() == exitMissed
	for _, repeated := range again.Claims {
		i := slices.IndexFunc(r.Claims, func(c history.Claim) bool { return c.ID == repeated.ID })
		if i < 0 {
			continue
		}
		switch c := &r.Claims[i]; {
		case repeated.Status == history.Violated:
			c.Status, c.Observed = history.Violated, repeated.Observed
			c.Violations = append(slices.Clone(c.Violations), "violated in the repetition; see "+RepetitionDir+"/report.html")
		case !c.Narrow:
		case repeated.Status == history.Holds && finished:
			c.Status, c.Violations = history.Holds, nil
			c.Evidence += fmt.Sprintf("; narrowly missed once, then met in %d repetitions: %s", Repetitions, repeated.Observed)
			c.Observed = "met when repeated; first run: " + c.Observed
		default:
			c.Evidence += fmt.Sprintf("; %d repetitions did not clear the miss: %s", Repetitions, repeated.Observed)
		}
	}
	r.repeated = true
}

// repetitionText names the bounds that were narrowly missed and gives the result of their
// repetition. It returns "" if nothing was repeated.
func repetitionText(r *Report) string {
	if !r.repeated {
		return ""
	}
	var all []string
	for _, c := range r.Claims {
		switch {
		case !c.Narrow:
		case c.Status == history.Holds:
			all = append(all, fmt.Sprintf("%s was narrowly missed once, and then met in %d repetitions", oneLine(c.ID), Repetitions))
		default:
			all = append(all, fmt.Sprintf("%s was narrowly missed, and %d repetitions did not clear it", oneLine(c.ID), Repetitions))
		}
	}
	return fmt.Sprintf("The bound %s (see %s/report.html).", strings.Join(all, "; the bound "), RepetitionDir)
}
