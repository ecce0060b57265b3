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
	if datadir.SyncAndEvict(fsys, path) == nil {
		if stored, err := datadir.ReadFile(fsys, path); err == nil && bytes.Equal(stored, content) {
			return nil
		}
	}
	return datadir.ReplaceFile(fsys, path, content)
}

// storeOrEmpty is store, but leaves an empty file on a full disk, rather than an outdated or torn one.
func storeOrEmpty(fsys datadir.FS, path string, content []byte) error {
	if err := store(fsys, path, content); !isFull(err) {
		return err
	}
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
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
