package diskspace

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
)

// An error from a full disk ends when there is space again, even if the queue gets no more writes. Other errors
// remain.
func TestHealthRecoversWhenDiskSpaceReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options.Default()
		o.DataPath = filepath.Join(t.TempDir(), "not there yet")
		o.MemQueueSize = 0 // with a disk reserve, only a refused publish is a failure
		s := New(Config{FS: datadir.OS, Options: o, Log: hclog.NewNullLogger()})
		go s.watchHealth(t.Context())
		s.health.Failed("idle", &os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC})
		time.Sleep(time.Minute)
		if s.health.Err() == nil {
			t.Error("health is OK while nothing can be written")
		}
		if err := os.Mkdir(o.DataPath, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * ProbeInterval)
		if err := s.health.Err(); err != nil {
			t.Errorf("health is %v, want no error", err)
		}
		broken := errors.New("input/output error")
		s.health.Failed("broken", broken)
		time.Sleep(time.Minute)
		if s.health.Err() != broken {
			t.Errorf("health is %v, want %v", s.health.Err(), broken)
		}
	})
}

// For an empty path, os.CreateTemp would use the temporary directory, which may be on another disk.
func TestProbeIsInTheWorkingDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	if err := probe(datadir.OS, "", probeSize); err != nil {
		t.Error(err)
	}
}
