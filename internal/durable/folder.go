package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// A Folder is a data folder as it was when its process began. A file that is deleted or
// replaced while it is open can still be read and written, and is gone when the process
// ends: nothing else tells.
type Folder struct {
	path  string
	files map[string]fs.FileInfo // by path, of the folder itself too
}

// NoteFolder returns the folder dir. The files called names are in it, and are never
// replaced by their process.
func NoteFolder(dir string, names ...string) (*Folder, error) {
	f := &Folder{path: filepath.Clean(dir), files: make(map[string]fs.FileInfo)}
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

// ErrLost is wrapped by the errors of Check for what was deleted or replaced.
var ErrLost = errors.New("was deleted or replaced while it was in use")

// Check returns an error if the folder or one of its files is not there any more, or
// is another. A disk that hangs may hang the caller.
func (f *Folder) Check() error {
	for path, was := range f.files {
		info, err := os.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && !os.SameFile(info, was):
			return fmt.Errorf("the data path %s %w", f.path, ErrLost)
		case err != nil:
			return fmt.Errorf("check the data directory: %w", err)
		}
	}
	return nil
}
