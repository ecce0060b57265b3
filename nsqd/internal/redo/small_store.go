package redo

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"nsqraft/nsqd/internal/datadir"
)

// This file makes small files durable without the log.

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

func removeIfExists(fsys datadir.FS, path string) error {
	if err := fsys.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// store gives a file the content, or removes it if that is nil. The caller must sync the directory.
func store(fsys datadir.FS, path string, content []byte) error {
	if content == nil {
		return removeIfExists(fsys, path)
	}

	// A current file needs no space. Only a read from the disk shows that none of its writes has failed.
	current := func() bool {
		stored, err := datadir.ReadFile(fsys, path)
		return err == nil && bytes.Equal(stored, content)
	}
	if current() && datadir.SyncAndEvict(fsys, path) == nil && current() {
		return nil
	}
	return datadir.ReplaceFile(fsys, path, content)
}

// storeOrEmpty is store for a disk that may be full. It then reuses the file's blocks, or else leaves it empty or
// absent, rather than outdated. The log must still have the content, because a crash can tear the file.
func storeOrEmpty(fsys datadir.FS, path string, content []byte) error {
	if err := store(fsys, path, content); !isFull(err) {
		return err
	}
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE)
	if isFull(err) {
		return nil
	}
	if err != nil {
		return err
	}

	size, err := f.WriteAt(content, 0)
	if err != nil {
		size = 0
	}
	return errors.Join(f.Truncate(int64(size)), f.Sync(), f.Close())
}

// storeAll durably applies storeOrEmpty to the named files in dir.
func storeAll(fsys datadir.FS, dir string, contents map[string][]byte) error {
	if len(contents) == 0 {
		return nil
	}
	err := forEach(slices.Sorted(maps.Keys(contents)), func(name string) error {
		return storeOrEmpty(fsys, filepath.Join(dir, name), contents[name])
	})
	if err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}
