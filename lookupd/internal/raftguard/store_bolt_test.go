package raftguard_test

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/lookupd/internal/raftguard"
)

func TestOpenBoltWaitsOneSecondForTheLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	synctest.Test(t, func(t *testing.T) {
		first, err := raftguard.OpenBolt(path)
		if err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		_, err = raftguard.OpenBolt(path)
		if err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "another process") {
			t.Errorf("second open: %v, want an error that names %s and the reason", err, path)
		}
		if waited := time.Since(begin); waited > 2*time.Second {
			t.Errorf("OpenBolt failed after %v, want about 1s", waited)
		}

		// OpenBolt waits for a process that is exiting.
		time.AfterFunc(500*time.Millisecond, func() { first.Close() })
		second, err := raftguard.OpenBolt(path)
		if err != nil {
			t.Fatalf("open while the first store closes: %v", err)
		}
		second.Close()
	})
}

func TestOpenBoltErrorNamesThePath(t *testing.T) {
	path := filepath.Join(t.TempDir(), "missing", "raft.db")
	if _, err := raftguard.OpenBolt(path); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("open in a missing directory: %v, want an error that names %s", err, path)
	}
}
