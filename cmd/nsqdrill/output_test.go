package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"nsqraft/internal/drill/report"
)

func TestNewRunKeepsAnEarlierRunThatDidNotPass(t *testing.T) {
	verdict := func(code int) *report.JSON { return &report.JSON{Verdict: report.Verdict{ExitCode: code}} }
	run := []string{"history.jsonl.gz", "nodes/n1.log"}
	for name, tt := range map[string]struct {
		files    []string
		previous *report.JSON
		kept     bool
	}{
		"passed":               {run, verdict(0), false},
		"violated":             {run, verdict(1), true},
		"missed":               {run, verdict(2), true},
		"killed":               {run, nil, true},
		"passed when repeated": {append([]string{"repeated/history.jsonl.gz"}, run...), verdict(0), true},
		"failed upgrade":       {[]string{"upgrade-01/history.jsonl.gz", "upgrade-02/history.jsonl.gz"}, verdict(1), true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			others := []string{"notes.txt", "failed/earlier/history.jsonl.gz"}
			writeFiles(t, dir, slices.Concat(tt.files, others))
			kept, err := clearOutput(dir, tt.previous)
			if err != nil || (kept != "") != tt.kept {
				t.Fatalf("the run is kept in %q, error %v; want kept: %v", kept, err, tt.kept)
			}
			for _, file := range tt.files {
				if exists(dir, file) || (tt.kept && !exists(kept, file)) {
					t.Errorf("%s is still in place, or was not kept", file)
				}
			}
			for _, file := range others {
				if !exists(dir, file) {
					t.Errorf("%s was removed", file)
				}
			}
		})
	}
}

func TestDirectoryWithoutAHistoryIsLeftAlone(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, []string{"nodes/list.txt"})
	if kept, err := clearOutput(dir, nil); kept != "" || err != nil || !exists(dir, "nodes/list.txt") {
		t.Errorf("the directory was changed: kept in %q, error %v", kept, err)
	}
}

func writeFiles(t *testing.T, dir string, files []string) {
	t.Helper()
	for _, file := range files {
		path := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func exists(dir, file string) bool {
	_, err := os.Stat(filepath.Join(dir, file))
	return err == nil
}
