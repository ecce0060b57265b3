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

// An error from a full disk ends when there is space again, even if the queue gets no more writes.
func TestHealthRecoversWhenDiskSpaceReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options.Default()
		o.DataPath = filepath.Join(t.TempDir(), "not there yet")
		o.SyncEvery, o.MemQueueSize = 2500, 0 // with a disk reserve, only a refused publish is a failure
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
	})
}

func TestTestWriteClearsOnlyFailuresThatHaveEnded(t *testing.T) {
	other := errors.New("any other error")
	for name, tt := range map[string]struct {
		err     error
		recurs  bool
		cleared bool
	}{
		"other error":     {other, false, true},
		"missing file":    {&os.PathError{Op: "open", Path: "missing", Err: syscall.ENOENT}, false, true},
		"removed file":    {&os.PathError{Op: "open", Path: "missing", Err: syscall.EACCES}, false, true},
		"directory":       {&os.PathError{Op: "open", Path: ".", Err: syscall.EACCES}, false, true},
		"file size limit": {syscall.EFBIG, false, false},
		"recurring error": {other, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := options.Default()
				o.DataPath = t.TempDir()
				s := New(Config{FS: datadir.OS, Options: o, Log: hclog.NewNullLogger()})
				go s.watchHealth(t.Context())

				s.health.Failed("t", tt.err)
				time.Sleep(ProbeInterval / 2)
				if tt.recurs {
					s.health.Failed("t", tt.err)
				}
				time.Sleep(ProbeInterval)
				if err := s.health.Err(); (err == nil) != tt.cleared {
					t.Errorf("health is %v, want cleared = %t", err, tt.cleared)
				}
			})
		})
	}
}

// For an empty path, os.CreateTemp would use the temporary directory, which may be on another disk.
func TestProbeIsInTheWorkingDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	if err := probe(datadir.OS, "", probeSize); err != nil {
		t.Error(err)
	}
}
