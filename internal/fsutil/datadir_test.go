package fsutil

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestCheckDetectsDeletedOrReplacedDirectory(t *testing.T) {
	tests := []struct {
		name string
		do   func(dir string) error
		lost bool
	}{
		{"no change", func(string) error { return nil }, false},
		{"another file is added", func(dir string) error { return WriteFile(filepath.Join(dir, "other"), nil) }, false},
		{"the file is written", func(dir string) error { return os.WriteFile(filepath.Join(dir, "file"), []byte("x"), 0o600) }, false},
		{"the file is deleted", func(dir string) error { return os.Remove(filepath.Join(dir, "file")) }, true},
		{"the file is replaced", func(dir string) error { return WriteFile(filepath.Join(dir, "file"), nil) }, true},
		{"the directory is deleted", os.RemoveAll, true},
		{"the directory is replaced by a copy", func(dir string) error {
			return errors.Join(os.CopyFS(dir+".copy", os.DirFS(dir)), os.Rename(dir, dir+".old"), os.Rename(dir+".copy", dir))
		}, true},
	}
	for _, tt := range tests {
		dir := filepath.Join(t.TempDir(), "data")
		if err := errors.Join(os.Mkdir(dir, 0o700), WriteFile(filepath.Join(dir, "file"), nil)); err != nil {
			t.Fatal(err)
		}
		f, err := WatchDir(dir, "file")
		if err != nil {
			t.Fatal(err)
		}
		if err := tt.do(dir); err != nil {
			t.Fatal(err)
		}
		if err := f.Check(); errors.Is(err, ErrLost) != tt.lost || (!tt.lost && err != nil) {
			t.Errorf("%s: got %v, want ErrLost = %v", tt.name, err, tt.lost)
		}
	}
}
