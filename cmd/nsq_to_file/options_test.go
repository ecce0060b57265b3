package main

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"nsqraft/internal/testing/nsqtest/commandtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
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

func TestDefaultOutputDirIsTheWorkingDirectory(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	n := nsqdtest.Start(t)
	n.Publish("t", "m")
	c := commandtest.Start(t, runWithLongTimeouts, "--topic=t", "--nsqd-tcp-address="+n.TCP, "--filename-format=archive", "--sync-interval=10ms")
	n.AwaitChannel("t", app, func(c nsqdtest.Channel) bool { return c.Messages == 1 && c.Depth+c.InFlight == 0 })
	c.Stop()
	if got, err := os.ReadFile(filepath.Join(dir, "archive")); string(got) != "m\n" {
		t.Errorf("the archive has %q (%v), want the message", got, err)
	}
}

func TestUnwritableWorkingDirectoryNamesTheFlag(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.Remove(dir); err != nil { // unlike a file mode, this also stops root
		t.Fatal(err)
	}
	commandtest.Refuse(t, run, []commandtest.WrongFlags{
		{"--topic=t --nsqd-tcp-address=127.0.0.1:1", 1, "cannot write to the working directory; set --output-dir"},
	})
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
