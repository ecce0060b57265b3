package report

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/dustin/go-humanize"
)

// A file is an output file of a run. Name and Link are relative to the report.
type file struct{ Name, Link, What, Size string }

// beside returns the output files of the run, with links relative to the report directory dir.
func (r *Report) beside(dir string) []file {
	var all []file
	add := func(pattern, what string) {
		found, _ := filepath.Glob(pattern) // its only error is a bad pattern
		for _, name := range found {
			f := file{What: what}
			if rel, err := filepath.Rel(dir, name); err == nil {
				f.Name, f.Link = filepath.ToSlash(rel), (&url.URL{Path: filepath.ToSlash(rel)}).EscapedPath()
			}
			if info, err := os.Stat(name); err == nil {
				f.Size = humanize.IBytes(uint64(info.Size()))
			}
			all = append(all, f)
		}
	}

	quoted := strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace
	add(filepath.Join(quoted(dir), "porcupine-*.html"), "linearizability visualization of a topic’s calls (Porcupine)")
	if r.Dir != "" {
		add(filepath.Join(quoted(r.Dir), logsDir, "*.log"), "log of a member or nsqd")
		add(filepath.Join(quoted(r.Dir), "history.jsonl*"), "the recorded history")
	}
	if b := r.Baseline; b != nil && b.Dir != "" {
		add(filepath.Join(quoted(b.Dir), "report.html"), "the separate report for upstream NSQ")
	}
	return all
}
