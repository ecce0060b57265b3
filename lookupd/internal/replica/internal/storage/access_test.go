package storage

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestDataPathIsNotInterpretedAsAGlobPattern(t *testing.T) {
	for _, name := range []string{"nsq[1]", "nsq[", `a\b*`} {
		dir := filepath.Join(memoryDir(t), name)
		mustOpenStorage(t, dir, "n1").Close()
		leftovers := []string{filepath.Join(dir, identityFile+".1.tmp"), filepath.Join(dir, logDir, "x.tmp")}
		for _, path := range leftovers {
			if err := os.WriteFile(path, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		mustOpenStorage(t, dir, "n1").Close()
		for _, path := range leftovers {
			if _, err := os.Stat(path); !os.IsNotExist(err) {
				t.Errorf("%s was not removed: %v", path, err)
			}
		}
	}
}

func TestIOErrorIsNotReportedAsCorruption(t *testing.T) {
	for errno, want := range map[syscall.Errno]string{
		syscall.EACCES: "read and write access",
		syscall.ENOSPC: "free some disk space",
		syscall.EDQUOT: "free some disk space",
		syscall.EMFILE: "limit of open files",
		syscall.EROFS:  "check the disk",
		syscall.EIO:    "check the disk",
		syscall.ENOENT: StartEmptyAdvice,
	} {
		got := Unusable("log", &fs.PathError{Op: "open", Path: "log/1", Err: errno}).Error()
		if !strings.Contains(got, want) || strings.Contains(got, "damaged") != (want == StartEmptyAdvice) {
			t.Errorf("%v: %s; want %q", errno, got, want)
		}
	}
}

// blockFiles makes the files that match pattern fail to open, until unblock is called. It
// uses symlink loops, because permissions do not stop root.
func blockFiles(t *testing.T, pattern string) (unblock func()) {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s: %v, %v", pattern, paths, err)
	}
	for _, path := range paths {
		if err := os.Rename(path, path+".blocked"); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(path, path); err != nil {
			t.Fatal(err)
		}
	}
	return func() {
		for _, path := range paths {
			if err := os.Rename(path+".blocked", path); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestInaccessibleFilesAreKept(t *testing.T) {
	intact := intactDirectory(t)
	state, err := loadDirectory(copyDirectory(t, intact))
	if err != nil {
		t.Fatal(err)
	}
	for _, pattern := range []string{"log/*.entries", "log/end.mark", "snapshots/*/state.bin"} {
		dir := copyDirectory(t, intact)
		unblock := blockFiles(t, filepath.Join(dir, pattern))
		if _, err := loadDirectory(dir); err == nil || !strings.Contains(err.Error(), "cannot access") {
			t.Errorf("%s: %v, want an access error", pattern, err)
		}
		unblock()
		wantState(t, pattern, dir, state)
	}

	snapshots, err := openSnapshots(intact, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	list, err := snapshots.List()
	if err != nil {
		t.Fatal(err)
	}
	unblock := blockFiles(t, filepath.Join(snapshots.dir, list[0].ID, snapshotMetaFile))
	compacted := &Store{Snapshots: snapshots, contiguousFrom: list[0].Index}
	if err := compacted.CheckComplete(intact, list[1:], 0, list[0].Index); err == nil || !strings.Contains(err.Error(), "cannot access snapshot "+list[0].ID) {
		t.Errorf("a log that needs an inaccessible snapshot: %v, want an access error", err)
	}
	snapshots.reap(retainedSnapshots)
	unblock()
	if after, err := snapshots.List(); err != nil || len(after) != len(list) {
		t.Errorf("%d of %d snapshots remain, %v; want all", len(after), len(list), err)
	}
}
