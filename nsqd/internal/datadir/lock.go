package datadir

import (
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
	return f, nil
}
