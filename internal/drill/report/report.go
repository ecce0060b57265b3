package report

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"nsqraft/internal/drill/history"
)

// A Report is a run with its results, ready to be written. Its fields must not change after the
// first method call. It is not safe for concurrent use.
type Report struct {
	Run      *history.Run
	Claims   []history.Claim
	Baseline *Report // the same drills against upstream NSQ; nil: none
	Previous *JSON   // the last run in the same directory; nil: none
	Broken   string  // why the run did not finish normally; "": it did
	Dir      string  // the run's directory, with its history and daemon logs

	series   []SeriesRun // set by Series.Summary
	repeated bool        // set by AddRepetition

	repetitionInterrupted bool   // set by AddRepetition
	doc                   *JSON  // cached by document
	files                 []file // set by Write
}

// Exit codes of a verdict.
const (
	exitHolds        = 0
	exitViolated     = 1
	exitMissed       = 2
	exitInconclusive = 3
)

// ExitCode returns the verdict: 0 if all invariants hold, 1 if a safety or availability
// invariant is violated, 2 if the cluster only missed a bound, and 3 if the run is inconclusive.
//
// A violation takes precedence over everything else, such as a checker that ran out of time. A
// missed bound yields 2 only if safety is established. A run is inconclusive if it did not
// finish normally, a safety invariant could not be verified, no invariant was tested, or a busy
// machine caused every missed bound.
func (r *Report) ExitCode() int {
	count := make(map[history.Status]int)
	undecided := false // a safety invariant, or the recovery from a fault, is inconclusive
	for _, c := range r.Claims {
		count[c.Status]++
		essential := c.Safety || c.ID == "faults/healed"
		if essential && c.Status == history.Inconclusive && !starved(c) {
			undecided = true
		}
	}
	switch {
	case count[history.Violated] > 0:
		return exitViolated
	case undecided || r.Broken != "":
		return exitInconclusive
	case count[history.Missed] > 0:
		return exitMissed
	case count[history.Inconclusive] > 0 || count[history.Holds] == 0:
		return exitInconclusive
	}
	return exitHolds
}

// violatedProperty returns "Safety" if a safety invariant is violated, and otherwise
// "Availability". The exit code must be exitViolated.
func (r *Report) violatedProperty() string {
	if slices.ContainsFunc(r.Claims, func(c history.Claim) bool { return c.Safety && c.Status == history.Violated }) {
		return "Safety"
	}
	return "Availability"
}

// Write writes report.html, report.json, report.md and junit.xml into dir, which must exist. If
// one file fails, it still writes the others.
func (r *Report) Write(dir string) error {
	r.files = r.beside(dir)
	files := []struct {
		name string
		make func() ([]byte, error)
	}{
		{jsonName, r.json},
		{"report.html", r.html},
		{"report.md", r.markdown},
		{"junit.xml", r.junit},
	}
	var errs []error
	for _, f := range files {
		content, err := f.make()
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, f.name), content, 0o644)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("report: %s: %w", f.name, err))
		}
	}
	return errors.Join(errs...)
}
