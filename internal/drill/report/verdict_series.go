package report

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"nsqraft/internal/admin/format"
)

// A SeriesRun is the verdict of one run of a series.
type SeriesRun struct {
	Dir string `json:"directory"` // relative to the summary
	Verdict
}

// A Series collects the runs of rolling-upgrade, each of which has its own cluster and history.
// The zero value is an empty series.
type Series struct {
	runs  []SeriesRun
	worst *Report // the first run with the most severe verdict
}

// bySeverity lists the exit codes from the best verdict to the worst.
var bySeverity = []int{exitHolds, exitMissed, exitInconclusive, exitViolated}

// Add adds a run to the series and returns its verdict.
func (s *Series) Add(r *Report) Verdict {
	v := r.document().Verdict
	s.runs = append(s.runs, SeriesRun{filepath.Base(r.Dir), v})
	if s.worst == nil || slices.Index(bySeverity, v.ExitCode) > slices.Index(bySeverity, s.worst.ExitCode()) {
		s.worst = r
	}
	return v
}

// Summary returns the report of the worst run, whose verdict also counts the outcomes of all
// runs. It returns nil if the series is empty.
func (s *Series) Summary() *Report {
	if s.worst == nil {
		return nil
	}
	return &Report{Run: s.worst.Run, Claims: s.worst.Claims, Broken: s.worst.Broken, Dir: s.worst.Dir, series: s.runs}
}

// seriesText counts the outcomes of the series and names the run that the report shows. It
// returns "" if r is not a summary.
func seriesText(r *Report) string {
	if len(r.series) == 0 {
		return ""
	}
	dirs := make(map[int][]string)
	for _, run := range r.series {
		dirs[run.ExitCode] = append(dirs[run.ExitCode], run.Dir)
	}
	outcomes := []string{fmt.Sprintf("%d passed", len(dirs[exitHolds]))}
	for _, code := range bySeverity[1:] {
		if n := len(dirs[code]); n > 0 {
			outcomes = append(outcomes, fmt.Sprintf("%d %s (%s)", n, outcome(code), listed(dirs[code])))
		}
	}
	return fmt.Sprintf("%s from the older version, each of a new cluster: %s. This report shows %s.",
		format.Count(len(r.series), "upgrade"), strings.Join(outcomes, ", "), filepath.Base(r.Dir))
}
