package nsqd

import (
	"fmt"
	"io"
	"os"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
)

// lockDataPath locks dir, or the working directory if dir is empty, until the result is closed or
// the process exits. It fails immediately if the directory does not exist or another nsqd has
// locked it.
func lockDataPath(dir string) (io.Closer, error) {
	if dir == "" {
		dir = "."
	}
	if datadir.Mounted(dir) { // no other process can reach it
		return io.NopCloser(nil), nil
	}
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
