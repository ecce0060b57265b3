//go:build unix && !solaris && !aix

package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestDataPathLockIsExclusive(t *testing.T) {
	dir := t.TempDir()
	lock, err := OS.Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	want := "failed to lock data-path: cannot flock directory " + dir + " - "
	if _, err := OS.Lock(dir); err == nil || !strings.HasPrefix(err.Error(), want) || !strings.HasSuffix(err.Error(), " (possibly in use by another instance of nsqd)") {
		t.Errorf("second lock: got %v, want %s…", err, want)
	}
	inherited, err := syscall.Dup(int(lock.(dirLock).dir.Fd())) // as by a fork
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(inherited)
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	lock, err = OS.Lock(dir)
	if err != nil {
		t.Fatalf("lock after a release: %v", err)
	}
	lock.Close()
}

func TestDataPathMustBeADirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{file, file + "2"} {
		if lock, err := OS.Lock(dir); err == nil || !strings.HasPrefix(err.Error(), "failed to lock data-path: ") {
			t.Errorf("%s: got %v, %v, want an error", dir, lock, err)
		}
	}
}

// Like two NFS mounts of one export, the directories share their files but not their own locks.
func TestDataPathLockExcludesAnotherMount(t *testing.T) {
	one, other := t.TempDir(), t.TempDir()
	lock, err := OS.Lock(one)
	if err == nil {
		err = os.Link(filepath.Join(one, lockName), filepath.Join(other, lockName))
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := OS.Lock(other); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("second lock: got %v, want a refusal", err)
	}

	lock.Close()
	if left, err := Names(OS, one); len(left) > 0 || err != nil {
		t.Errorf("the released lock has left %v, %v", left, err)
	}
	if lock, err = OS.Lock(other); err != nil {
		t.Fatalf("lock after a release: %v", err)
	}
	lock.Close()
}

func TestDirectoryIsLockedIfTheLockFileCannotBeCreated(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, lockName), 0o700); err != nil {
		t.Fatal(err)
	}
	lock, err := OS.Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if _, err := OS.Lock(dir); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("second lock: got %v, want a refusal", err)
	}
}
