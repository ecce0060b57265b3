package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"

	"nsqraft/internal/fsutil"
)

func (osFS) Lock(dir string) (io.Closer, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("failed to lock data-path: %w", fsutil.ExplainPermission(err, dir))
	}
	if info, err := f.Stat(); err != nil || !info.IsDir() {
		f.Close()
		return nil, fmt.Errorf("failed to lock data-path: %s is not a directory", dir)
	}
	if err := flock(f); err != nil {
		f.Close()
		// Upstream's text.
		return nil, fmt.Errorf("failed to lock data-path: cannot flock directory %s - %w (possibly in use by another instance of nsqd)", dir, err)
	}
	return dirLock{f}, nil
}

// A dirLock is an open, locked directory.
type dirLock struct{ dir *os.File }

// Close releases the lock. Closing alone would not, while a new child process still has the descriptor.
func (l dirLock) Close() error { return errors.Join(funlock(l.dir), l.dir.Close()) }
