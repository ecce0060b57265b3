package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"nsqraft/internal/fsutil"
)

// lockName is the name of the empty file that Lock locks in addition to the directory, because an NFS client does
// not send the lock of a directory to the server.
const lockName = "nsqd.lock"

func (osFS) Lock(dir string) (io.Closer, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("failed to lock data-path: %w", fsutil.ExplainPermission(err, dir))
	}
	if info, err := f.Stat(); err != nil || !info.IsDir() {
		f.Close()
		return nil, fmt.Errorf("failed to lock data-path: %s is not a directory", dir)
	}

	l := dirLock{dir: f}
	if err = flock(f); err == nil {
		l.file, err = lockFile(filepath.Join(dir, lockName))
	}
	if err != nil {
		l.Close()
		// Upstream's text.
		return nil, fmt.Errorf("failed to lock data-path: cannot flock directory %s - %w "+
			"(possibly in use by another instance of nsqd)", dir, err)
	}
	return l, nil
}

// lockFile fails only if another process has the lock. After any other error, the result is nil or not locked,
// because nsqd must also start on a full disk, and on a file system without a lock service.
func lockFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600) // NFS requires write access for an exclusive lock
	if err != nil {
		return nil, nil
	}

	err = flock(f)
	if err == nil && isUnlinked(f) { // another process held the lock when f was opened
		err = syscall.EWOULDBLOCK
	}
	if errors.Is(err, syscall.EWOULDBLOCK) {
		f.Close()
		return nil, err
	}
	return f, nil
}

// isUnlinked reports whether the name of f is known to refer to no file, or to another one.
func isUnlinked(f *os.File) bool {
	named, err := os.Open(f.Name()) // an NFS client would answer a stat from its cache
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	defer named.Close()
	a, errA := f.Stat()
	b, errB := named.Stat()
	return errA == nil && errB == nil && !os.SameFile(a, b)
}

// A dirLock is an open, locked directory and its lockName, which may be nil.
type dirLock struct{ dir, file *os.File }

// Close releases the locks. Closing alone would not, while a new child process still has the descriptors.
func (l dirLock) Close() (err error) {
	if l.file != nil {
		if !isUnlinked(l.file) { // the directory may have been replaced
			os.Remove(l.file.Name())
		}
		err = errors.Join(funlock(l.file), l.file.Close())
	}
	return errors.Join(err, funlock(l.dir), l.dir.Close())
}
