package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nsqraft/internal/drill/report"
)

// failedDir is the subdirectory of --out that keeps the earlier runs that did not pass.
const failedDir = "failed"

// historyPattern matches the history file of a run.
const historyPattern = "history.jsonl*"

// runPatterns match everything that a run writes to its directory.
var runPatterns = []string{
	historyPattern, "report.html", "report.json", "report.md", "junit.xml", "porcupine-*.html",
	"nodes", baselineDir, report.RepetitionDir, seriesPattern,
}

// clearOutput makes room for a new run in dir, so that the new cluster does not start with the
// data of an earlier one. previous is the earlier run's report, or nil. An earlier run that passed
// at the first attempt is deleted. Any other is moved below failedDir, and kept is its new
// directory. A directory without a history or report is left alone.
func clearOutput(dir string, previous *report.JSON) (kept string, err error) {
	recorded, err := entriesMatching(dir, historyPattern, seriesPattern)
	if err != nil || len(recorded) == 0 {
		return "", err
	}
	names, err := entriesMatching(dir, runPatterns...)
	if err != nil {
		return "", err
	}

	if previous != nil && previous.Verdict.ExitCode == 0 && !slices.Contains(names, report.RepetitionDir) {
		for _, name := range names {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, name)))
		}
		return "", err
	}

	if err := os.MkdirAll(filepath.Join(dir, failedDir), 0o755); err != nil {
		return "", err
	}
	started := time.Now()
	if previous != nil {
		started = previous.Run.Started
	}
	if kept, err = os.MkdirTemp(filepath.Join(dir, failedDir), started.Format("20060102-150405-")); err != nil {
		return "", err
	}

	err = os.Chmod(kept, 0o755)
	for _, name := range names {
		err = errors.Join(err, os.Rename(filepath.Join(dir, name), filepath.Join(kept, name)))
	}
	return kept, err
}

// entriesMatching returns the sorted names in dir that match one of patterns. A missing directory
// has no entries.
func entriesMatching(dir string, patterns ...string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the report directory: %w", err)
	}
	for _, entry := range entries {
		if slices.ContainsFunc(patterns, func(pattern string) bool {
			ok, _ := filepath.Match(pattern, entry.Name()) // its only error is a bad pattern
			return ok
		}) {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}
