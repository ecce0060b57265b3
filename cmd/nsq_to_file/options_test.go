package main

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
)

func TestUsesExistingSubdirectory(t *testing.T) {
	dir := t.TempDir()
	write(t, "", dir, "file")
	if err := os.Mkdir(filepath.Join(dir, "logs"), dirMode); err != nil {
		t.Fatal(err)
	}
	for format, want := range map[string]bool{
		"logs/a": true, "/logs/a": true, "<TOPIC>/a": true,
		"logs": false, "<TOPIC>.log": false, "other/a": false, "file/a": false,
	} {
		o := options{outputDir: dir, filenameFormat: format}
		if got := o.usesExistingSubdirectory(); got != want {
			t.Errorf("%s: got %v, want %v", format, got, want)
		}
	}
}

func TestStartLeavesNoProbeFile(t *testing.T) {
	for name, tt := range map[string]struct {
		left      []string // the directories in which a killed process has left its file
		processes int
	}{
		"first start":                       {nil, 1},
		"killed while testing --output-dir": {[]string{"out"}, 1},
		"killed before the link":            {[]string{"work"}, 1},
		"killed after the link":             {[]string{"out", "work"}, 1},
		"concurrent starts":                 {nil, 500},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, left := range tt.left {
				write(t, "", dir, left, probeName)
			}

			var starts sync.WaitGroup
			for range tt.processes {
				starts.Go(func() {
					o := options{outputDir: filepath.Join(dir, "out"), workDir: filepath.Join(dir, "work")}
					if err := o.prepareFolders(); err != nil {
						t.Error(err)
					}
				})
			}
			starts.Wait()

			if left, err := filepath.Glob(filepath.Join(dir, "*", "*")); err != nil || len(left) > 0 {
				t.Errorf("files left: %v, %v; want none", left, err)
			}
		})
	}
}
