package report

import (
	"fmt"
	"slices"
	"strings"

	"nsqraft/internal/drill/history"
)

const (
	// RepetitionDir is the subdirectory of a report that holds the repetition of its narrow misses.
	RepetitionDir = "repeated"
	// Repetitions is how many times a drill must meet a bound that it has narrowly missed.
	Repetitions = 3
	// maxNarrowMisses is the number of drills with a narrow miss that chance can explain.
	maxNarrowMisses = 3
	// maxRepeated limits the repeated drills. A machine that starves more of them would also starve
	// the repetition.
	maxRepeated = 8
)

// NarrowMisses returns the drills to repeat. It returns nil unless narrow misses and starvation
// (see history.Claim) in a few drills are the only reason why the run did not pass. It also returns nil
// if a saturated machine is the only reason, because that machine would starve the repetition too.
func (r *Report) NarrowMisses() (drills []string) {
	if r.ExitCode() != exitMissed && (!r.onlyStarved() || r.Run.Saturated()) {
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

	for _, drill := range r.starvedDrills() {
		if !slices.Contains(drills, drill) {
			drills = append(drills, drill)
		}
	}
	if len(drills) > maxRepeated {
		return nil
	}
	return drills
}

// firstResult describes the miss for which the drills of c are repeated.
func firstResult(c history.Claim) string {
	if c.Narrow {
		return "narrowly missed once"
	}
	return "missed on a busy machine"
}

// AddRepetition adds the result of repeating the drills of NarrowMisses. A missed bound
// holds if the repetition finished, established safety and met the bound every time. An invariant
// that the repetition violates is violated in r too. It must be called before r is written.
func (r *Report) AddRepetition(again *Report) {
	r.Claims = slices.Clone(r.Claims)
	finished := again.ExitCode() == exitHolds || again.ExitCode() == exitMissed || again.onlyStarved()
	r.repetitionInterrupted = again.Run.Header.Interrupted

	for _, repeated := range again.Claims {
		i := slices.IndexFunc(r.Claims, func(c history.Claim) bool { return c.ID == repeated.ID })
		if i < 0 {
			continue
		}

		switch c := &r.Claims[i]; {
		case repeated.Status == history.Violated:
			c.Status, c.Observed = history.Violated, repeated.Observed
			c.Violations = append(slices.Clone(c.Violations), "violated in the repetition; see "+RepetitionDir+"/report.html")
		case !c.Narrow && !starved(*c):
		case r.repetitionInterrupted:
			c.Evidence += "; the repetition was interrupted"
		case repeated.Status == history.Holds && finished:
			c.Status, c.Violations = history.Holds, nil
			c.Evidence += fmt.Sprintf("; %s, then met in %d repetitions: %s", firstResult(*c), Repetitions, repeated.Observed)
			c.Observed = "met when repeated; first run: " + c.Observed
		case starved(*c) && repeated.Status == history.Missed && finished:
			c.Status, c.Observed = history.Missed, repeated.Observed
			c.Violations = []string{"missed in the repetition: the machine does not explain it; see " + RepetitionDir + "/report.html"}
		default:
			c.Evidence += fmt.Sprintf("; %d repetitions did not clear the miss: %s", Repetitions, repeated.Observed)
		}
	}

	r.repeated = true
}

// repetitionText names the bounds that were repeated and gives the result of their
// repetition. It returns "" if nothing was repeated.
func repetitionText(r *Report) string {
	if !r.repeated {
		return ""
	}
	type result struct {
		first string
		met   bool
	}
	var results []result // in the order of their first bounds
	bounds := make(map[result][]string)
	for _, c := range r.Claims {
		if !c.Narrow && len(c.Starved) == 0 {
			continue
		}
		key := result{firstResult(c), c.Status == history.Holds}
		if bounds[key] == nil {
			results = append(results, key)
		}
		bounds[key] = append(bounds[key], oneLine(c.ID))
	}

	var clauses []string
	for _, key := range results {
		subject, pronoun := "bound %s was", "it"
		if len(bounds[key]) > 1 {
			subject, pronoun = "bounds %s were", "them"
		}
		second := fmt.Sprintf("%d repetitions did not clear %s", Repetitions, pronoun)
		if key.met {
			second = fmt.Sprintf("then met in %d repetitions", Repetitions)
		} else if r.repetitionInterrupted {
			second = "the repetition was interrupted"
		}
		clauses = append(clauses, fmt.Sprintf(subject+" %s, and %s", strings.Join(bounds[key], ", "), key.first, second))
	}
	return fmt.Sprintf("The %s (see %s/report.html).", strings.Join(clauses, "; the "), RepetitionDir)
}
