package fsutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// A WatchedDir records the identity of a data directory and its files at startup, to detect their
// deletion or replacement. Nothing else would reveal it: an open file stays readable and
// writable after deletion, and its data is lost when the process exits.
type WatchedDir struct {
	path  string
	files map[string]fs.FileInfo // by path; includes the directory itself
}

// WatchDir records dir and the named files in it. The files must exist, and the process must
// never replace them.
func WatchDir(dir string, names ...string) (*WatchedDir, error) {
	f := &WatchedDir{path: filepath.Clean(dir), files: make(map[string]fs.FileInfo)}
	for _, name := range append([]string{""}, names...) {
		path := filepath.Join(f.path, name)
		info, err := os.Stat(path)
		if err != nil {
			return nil, fmt.Errorf("stat the data directory: %w", err)
		}
		f.files[path] = info
	}
	return f, nil
}

// ErrLost is wrapped by the error of Check if the directory or a file was deleted or replaced.
var ErrLost = errors.New("was deleted or replaced while it was in use")

// Check returns an error if the directory or one of the recorded files was deleted or
// replaced, or cannot be examined. It may block if the disk hangs.
func (d *WatchedDir) Check() error {
	for path, was := range d.files {
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && !os.SameFile(info, was):
			return fmt.Errorf("the data path %s %w", d.path, ErrLost)
		case err != nil:
			return fmt.Errorf("check the data directory: %w", err)
		}
	}
	return nil
}
