package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestWriteFileReplacesTheContent(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	for _, want := range []string{"first", "2nd", ""} {
		if err := WriteFile(path, []byte(want)); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(path); string(got) != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	if names, err := os.ReadDir(dir); len(names) != 1 || err != nil {
		t.Errorf("the directory contains %v, %v; want only the file", names, err)
	}
}

func TestSyncDirIgnoresOnlyUnsupportedErrors(t *testing.T) {
	refused := func(errno syscall.Errno) error { return &fs.PathError{Op: "sync", Path: "d", Err: errno} }
	tests := []struct {
		err    error
		passes bool
	}{
		{nil, true},
		{refused(syscall.EINVAL), true},
		{refused(syscall.ENOTSUP), true},
		{refused(syscall.EIO), false},
		{refused(syscall.ENOSPC), false},
	}
	for _, tt := range tests {
		if err := ignoreUnsupported(tt.err); (err == nil) != tt.passes {
			t.Errorf("%v: got %v, want ignored = %v", tt.err, err, tt.passes)
		}
	}
	if err := SyncDir(filepath.Join(t.TempDir(), "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("SyncDir of a missing directory = %v, want fs.ErrNotExist", err)
	}
}
