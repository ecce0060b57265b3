package datapath

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/msglog"
)

// stuckFS is a full file system on which no file can be removed.
type stuckFS struct{ datadir.FS }

func (s stuckFS) OpenFile(path string, flag int) (datadir.File, error) {
	if flag&os.O_CREATE != 0 {
		return nil, syscall.ENOSPC
	}
	return s.FS.OpenFile(path, flag)
}

func (stuckFS) Remove(string) error { return syscall.EIO }

func TestInterruptedRemovalOfTheMessageLogOnAFullDiskLeavesNoBadFile(t *testing.T) {
	d := newTestDirectory(t, nil)
	dir := d.opts.DataPath
	metadata := append(currentClaim.text(), `"topics":[]}`...)
	if err := errors.Join(os.WriteFile(d.metadata.path(), metadata, 0o600), os.WriteFile(filepath.Join(dir, "nsqd.messages.0"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	d.base, d.metadata.fs = stuckFS{datadir.OS}, stuckFS{datadir.OS}
	if err := d.removeLog(retiredLog, msglog.FileNames, ""); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the removal returned %v, want the injected error", err)
	}

	next := newTestDirectory(t, nil)
	next.opts.DataPath = dir
	if err := next.Prepare(0); err != nil {
		t.Fatal(err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "nsqd.messages.*")); err != nil || len(left) > 0 {
		t.Errorf("the next start left %q, %v", left, err)
	}
}
