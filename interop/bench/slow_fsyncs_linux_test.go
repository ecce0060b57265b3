package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

func TestSlowFsyncsDelayTheGoroutineAndItsProcesses(t *testing.T) {
	const delay = 100 * time.Millisecond
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}

	for name, sync := range map[string]func() error{
		"fsync of the goroutine": func() error {
			_, err := timeSyncs(dir, 1)
			return err
		},
		"fsync of a child":          exec.Command("sync", file).Run,
		"fdatasync of a grandchild": exec.Command("sh", "-c", `sync -d "$0" && true`, file).Run,
	} {
		begun := time.Now()
		err := withSlowFsyncs(delay, sync)
		if took := time.Since(begun); err != nil || took < delay {
			t.Errorf("%s: returned %v after %v; want success after at least %v", name, err, took, delay)
		}
	}

	if _, err := timeSyncs(dir, 1); err != nil {
		t.Errorf("a later fsync failed: %v", err)
	}
}
