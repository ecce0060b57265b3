package redo

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"nsqraft/nsqd/internal/datadir"
)

// Recover durably restores the files in dir to the last commit of its log, and reports whether there is one. It does
// not change the log, so it can be repeated after an error or a crash. The caller must know that no other program has
// changed the files. After ErrDamaged, no file has changed.
func Recover(fsys datadir.FS, dir string) (found bool, err error) {
	p, err := readPlan(fsys, dir)
	if err != nil {
		return false, err
	}

	err = datadir.ForEach(slices.Sorted(maps.Keys(p.files)), func(name string) error {
		if restore(fsys, filepath.Join(dir, name), p.files[name]) == nil {
			return nil
		}
		// The first fsync also reports a failed writeback of the earlier process.
		return restore(fsys, filepath.Join(dir, name), p.files[name])
	})
	if err != nil {
		return false, err
	}
	return p.last.generation > 0, datadir.StoreFiles(fsys, dir, p.small)
}

// restore durably gives the file at path its committed content c. It cuts off the uncommitted bytes, and writes
// all logged bytes again, because the page cache cannot show whether they have reached the disk. A missing file
// stays missing. A creation is durable before any commit of data, so the file either had no such commit or was removed.
func restore(fsys datadir.FS, path string, c *content) error {
	info, err := fsys.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	f, err := fsys.OpenFile(path, os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()

	if info.Size() > c.size {
		if err := f.Truncate(c.size); err != nil {
			return err
		}
	}
	if _, err := datadir.Discard(fsys, f, c.loggedFrom()); err != nil {
		return err
	}
	if err := c.writeTo(f); err != nil {
		return err
	}
	return f.Sync() // also without a change, which an interrupted recovery may have made
}
