//go:build unix

package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

func TestOnlyTheOutputOfFailedRunsIsKept(t *testing.T) {
	dir := t.TempDir()
	const failOnce = `if mkdir "$0"; then echo reason; exit 1; fi; echo '--- PASS: TestA'`
	var out strings.Builder
	err := repeat(t.Context(), &out, 3, dir, []string{"sh", "-c", failOnce, filepath.Join(t.TempDir(), "failed")})
	if want := "2 runs passed, 1 failed\n"; !errors.Is(err, errFailed) || !strings.HasSuffix(out.String(), want) {
		t.Errorf("error %v and output %q, want %v and the last line %q", err, &out, errFailed, want)
	}
	logs, _ := filepath.Glob(filepath.Join(dir, "*"))
	if len(logs) != 1 {
		t.Fatalf("kept %v, want one file", logs)
	}
	if got, err := os.ReadFile(logs[0]); string(got) != "reason\n" {
		t.Errorf("the file contains %q (error %v), want %q", got, err, "reason\n")
	}
}

func TestFailedTestsAreNamed(t *testing.T) {
	const failures = "    --- FAIL: TestA/b (0.00s)\nFAIL\tpkg\t0.1s\n"
	var out strings.Builder
	repeat(t.Context(), &out, 1, t.TempDir(), []string{"sh", "-c", `echo '--- PASS: TestB'; printf %s "$0"; exit 1`, failures})
	if got := out.String(); !strings.Contains(got, failures) || strings.Contains(got, "TestB") {
		t.Errorf("output %q, want only the failures %q", got, failures)
	}
}

func TestARunWithoutTestsIsAnError(t *testing.T) {
	err := repeat(t.Context(), io.Discard, 2, t.TempDir(), []string{"echo", "--- SKIP: TestA"})
	if !errors.Is(err, errNoTest) {
		t.Errorf("error %v, want %v", err, errNoTest)
	}
}

func TestInterruptionKillsChildProcesses(t *testing.T) {
	// The child ignores SIGINT, and holds the named pipe open until it exits.
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	closed := make(chan error, 1)
	go func() {
		f, err := os.Open(pipe)
		interrupt()
		if err == nil {
			_, err = io.ReadAll(f)
			f.Close()
		}
		closed <- err
	}()
	err := repeat(ctx, io.Discard, 1, t.TempDir(), []string{"sh", "-c", `(trap '' INT; exec sleep 600 >"$0") & wait`, pipe})
	if !errors.Is(err, errInterrupted) {
		t.Errorf("error %v, want %v", err, errInterrupted)
	}
	select {
	case err := <-closed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(nsqtest.Timeout):
		t.Error("the child process is still running, want it killed")
	}
}
