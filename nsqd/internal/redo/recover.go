package redo

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"nsqraft/nsqd/internal/datadir"
)

// syncConcurrency is the number of files that are synced at a time while a commit, a start or a shutdown waits for
// them. Concurrent fsyncs share the commits of the file system's journal.
const syncConcurrency = 32

// forEach calls f concurrently for all elements, and returns the first error.
func forEach[T any](list []T, f func(T) error) error {
	if len(list) == 1 {
		return f(list[0])
	}
	var group errgroup.Group
	group.SetLimit(syncConcurrency)
	for _, element := range list {
		group.Go(func() error { return f(element) })
	}
	return group.Wait()
}

// A Recovery is the result of Recover. The zero value stands for a directory without a log.
type Recovery struct {
	last       header
	small      map[string][]byte   // see plan
	incomplete map[string]*content // the files that lack bytes; see overlay.go
	err        error               // the cause of that
}

// Incomplete returns an error if the disk was too full to restore all files. They must then be accessed only
// through a Log, which completes them.
func (r Recovery) Incomplete() error { return r.err }

// Finish makes the files in dir independent of the log, for a caller that does not pass r to New.
func (r Recovery) Finish(fsys datadir.FS, dir string) error {
	if r.err != nil {
		return r.err
	}
	return storeAll(fsys, dir, r.small)
}

// Found reports whether the directory had a log with at least one commit.
func (r Recovery) Found() bool { return r.last.generation > 0 }

// Recover durably restores the covered files in dir to the last commit of its log. It does not change the log, so it can
// be repeated after an error or a crash. The caller must know that no other program has changed the files. After
// ErrDamaged, no file has changed.
func Recover(fsys datadir.FS, dir string) (Recovery, error) {
	// The page cache may have a generation whose fsync has failed. A log that continued that one would overwrite
	// the last durable generation.
	for _, name := range fileNames {
		datadir.SyncAndEvict(fsys, filepath.Join(dir, name)) // a failure loses no completed commit
	}
	p, err := readPlan(fsys, dir)
	if err != nil {
		return Recovery{}, err
	}

	r := Recovery{last: p.last, small: p.small, incomplete: make(map[string]*content)}
	var mu sync.Mutex
	err = forEach(slices.Sorted(maps.Keys(p.files)), func(name string) error {
		path := filepath.Join(dir, name)
		c := p.files[name]
		err := restore(fsys, path, c)
		if err != nil { // the first fsync also reports a failed writeback of the earlier process
			err = restore(fsys, path, c)
		}
		if !isFull(err) {
			return err
		}

		// A full disk must not prevent the start, because only consumers can free space. The file stays
		// incomplete, but must still lose its uncommitted bytes.
		mu.Lock()
		r.incomplete[name] = c
		r.err = err
		mu.Unlock()
		if info, err := fsys.Stat(path); err != nil || info.Size() <= c.size { // the Log supplies the missing end
			return err
		}
		return fsys.Truncate(path, c.size)
	})
	if err != nil {
		return Recovery{}, err
	}
	return r, fsys.SyncDir(dir) // the files that a killed process has removed must not return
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
	if _, err := discard(fsys, filepath.Dir(path), f, c.loggedFrom()); err != nil {
		return err
	}
	if err := c.writeTo(f); err != nil {
		return err
	}
	return f.Sync() // also without a change, which an interrupted recovery may have made
}

// Exists reports whether dir may have a file of a log.
func Exists(fsys datadir.FS, dir string) bool {
	return slices.ContainsFunc(fileNames[:], func(name string) bool {
		_, err := fsys.Stat(filepath.Join(dir, name))
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// Remove durably removes the log in dir. A crash can leave a part of it, so the caller must have recorded that the
// log is not to be recovered.
func Remove(fsys datadir.FS, dir string) error { return dispose(fsys, dir, fsys.Remove) }

// SetAside is like Remove, but keeps the files with the suffix .bad.
func SetAside(fsys datadir.FS, dir string) error {
	return dispose(fsys, dir, func(path string) error { return fsys.Rename(path, path+".bad") })
}

func dispose(fsys datadir.FS, dir string, remove func(path string) error) error {
	if err := fsys.SyncDir(dir); err != nil { // the caller's record may come from a killed process
		return err
	}
	for _, name := range fileNames {
		if err := remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return fsys.SyncDir(dir)
}
