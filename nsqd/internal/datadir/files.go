package datadir

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"nsqraft/internal/fsutil"
)

// This file has the operations that consist of several calls of an FS. Where the operating system
// has a cheaper form, they use it.

// ReadFile returns the content of a file.
func ReadFile(path string) ([]byte, error) {
	if !Mounted(path) {
		return os.ReadFile(path)
	}
	f, err := OpenFile(path, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var content bytes.Buffer
	if info, err := f.Stat(); err == nil {
		content.Grow(int(info.Size()) + bytes.MinRead)
	}
	_, err = content.ReadFrom(f)
	return content.Bytes(), err
}

// WriteFile creates or overwrites a file without syncing it.
func WriteFile(path string, content []byte) error {
	f, err := OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}

// ReplaceFile replaces a file atomically and durably, as fsutil.WriteFile does.
func ReplaceFile(path string, content []byte) error {
	f, err := CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp")
	if err != nil {
		return err
	}
	if _, err = f.Write(content); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = Rename(f.Name(), path)
	}
	if err != nil {
		Remove(f.Name()) // the first error is reported
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// CreateTemp creates a file in dir. Its name is pattern, with a random number in place of the "*".
func CreateTemp(dir, pattern string) (File, error) {
	for {
		name := strings.Replace(pattern, "*", strconv.FormatUint(uint64(rand.Uint32()), 10), 1)
		if f, err := OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE|os.O_EXCL); !errors.Is(err, fs.ErrExist) {
			return f, err
		}
	}
}

// Truncate changes the size of a file.
func Truncate(path string, size int64) error {
	if !Mounted(path) {
		return os.Truncate(path, size) // needs no file descriptor
	}
	f, err := OpenFile(path, os.O_WRONLY)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Close())
}

// Same reports whether both paths exist and refer to the same file.
func Same(a, b string) bool {
	one, err := Stat(a)
	if err != nil {
		return false
	}
	other, err := Stat(b)
	return err == nil && fsOf(a).SameFile(one, other)
}

// Names returns the names in a directory, in no particular order.
func Names(dir string) ([]string, error) {
	if !Mounted(dir) {
		f, err := os.Open(dir)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return f.Readdirnames(-1)
	}
	entries, err := ReadDir(dir)
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}

// FreeSpace returns the available bytes of the file system of dir.
func FreeSpace(dir string) (int64, error) {
	if !Mounted(dir) {
		return fsutil.FreeSpace(dir)
	}
	free, _, err := Space(dir)
	return free, err
}

// Watch records the identity of dir. check fails once dir is deleted or replaced; see fsutil.Folder.
func Watch(dir string) (check func() error, err error) {
	if Mounted(dir) { // a mount point cannot be replaced
		return func() error {
			_, err := Stat(dir)
			return err
		}, nil
	}
	folder, err := fsutil.NoteFolder(dir)
	if err != nil {
		return nil, err
	}
	return folder.Check, nil
}
