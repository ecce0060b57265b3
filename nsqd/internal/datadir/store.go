package datadir

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sync/errgroup"
)

// This file has the durable writes of the logs that stand in for other files.

// IsFull reports whether err means that the disk is full or the quota is exceeded.
func IsFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// IsShortage reports whether err is a shortage that may be temporary: of disk space or of file descriptors.
func IsShortage(err error) bool {
	return IsFull(err) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// RemoveIfExists removes a file, and returns nil if it does not exist.
func RemoveIfExists(fsys FS, path string) error {
	if err := fsys.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// ReadLog returns the durable contents of the two files of a log in dir. A missing file is empty. badSector
// means that an unreadable page was replaced with zeros.
func ReadLog(fsys FS, dir string, names [2]string) (contents [2][]byte, badSector bool, err error) {
	for i, name := range names {
		// The page cache may have a generation whose fsync has failed. A log that continued that one would overwrite
		// the last durable generation.
		path := filepath.Join(dir, name)
		SyncAndEvict(fsys, path) // a failure loses no completed commit

		content, bad, err := salvage(fsys, path, filepath.Join(dir, "nsqd.probe.0.tmp"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return contents, false, err
		}
		contents[i], badSector = content, badSector || bad
	}
	return contents, badSector, nil
}

// Store gives a file the content, or removes it if that is nil. The caller must sync the directory.
func Store(fsys FS, path string, content []byte) error {
	if content == nil {
		return RemoveIfExists(fsys, path)
	}

	// A current file needs no space. Only a read from the disk shows that none of its writes has failed.
	current := func() bool {
		stored, err := ReadFile(fsys, path)
		return err == nil && bytes.Equal(stored, content)
	}
	if current() && SyncAndEvict(fsys, path) == nil && current() {
		return nil
	}
	return ReplaceFile(fsys, path, content)
}

// StoreOrEmpty is Store for a disk that may be full. It then reuses the file's blocks, or else leaves it empty or
// absent, rather than outdated. The log must still have the content, because a crash can tear the file.
func StoreOrEmpty(fsys FS, path string, content []byte) error {
	if err := Store(fsys, path, content); !IsFull(err) {
		return err
	}
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE)
	if IsFull(err) {
		return nil
	}
	if err != nil {
		return err
	}

	// A power failure could otherwise cut the new content to the old size, and upstream nsqd reads some of these files.
	if info, err := f.Stat(); err == nil && info.Size() < int64(len(content)) && f.Truncate(int64(len(content))) == nil {
		f.Sync() // the write does not depend on it
	}
	size, err := f.WriteAt(content, 0)
	if err != nil {
		size = 0
	}
	return errors.Join(f.Truncate(int64(size)), f.Sync(), f.Close())
}

// StoreFiles durably applies StoreOrEmpty to the named files in dir, and syncs dir.
func StoreFiles(fsys FS, dir string, contents map[string][]byte) error {
	err := ForEach(slices.Sorted(maps.Keys(contents)), func(name string) error {
		return StoreOrEmpty(fsys, filepath.Join(dir, name), contents[name])
	})
	if err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// syncConcurrency is the number of files that are synced at a time while a publish, a start or a shutdown waits for
// them. Concurrent fsyncs share the commits of the file system's journal.
const syncConcurrency = 32

// ForEach calls f concurrently for all elements, and returns the first error. It is for calls that sync a file.
func ForEach[T any](list []T, f func(T) error) error {
	var group errgroup.Group
	group.SetLimit(syncConcurrency)
	for _, element := range list {
		group.Go(func() error { return f(element) })
	}
	return group.Wait()
}

// After a failed fsync, Linux treats the pages as written. It is not enough to write them again: ext4 then reports
// success, but still reads zeros from the blocks that it had newly allocated. A process cannot find out whether an
// fsync of its predecessor has failed.

// minFreeToTruncate is the free space in bytes below which the blocks that a truncation frees may not be available
// again, for example because the superuser has used the reserved blocks.
const minFreeToTruncate = 1 << 20

// Discard makes f safe to write from the offset on, even if an fsync of that range has failed. The content of the
// range is then undefined. It returns the size of f, which keeps its space on a full disk.
func Discard(fsys FS, f File, offset int64) (size int64, err error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	if info.Size() <= offset {
		return info.Size(), nil
	}
	if free, err := fsys.FreeSpace(filepath.Dir(f.Name())); err == nil && free < minFreeToTruncate {
		return info.Size(), errors.Join(f.Sync(), f.Evict())
	}
	return offset, f.Truncate(offset)
}

// StoreEnd durably replaces the end of a file, which need not exist. write writes the new bytes from the offset on.
// After an error, the bytes from the offset on are undefined.
func StoreEnd(fsys FS, path string, offset int64, write func(File) error) error {
	f, err := fsys.OpenFile(path, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	if err == nil && info.Size() > offset { // an earlier attempt has left these bytes, and its fsync may have failed
		err = f.Truncate(offset)
	}
	if err == nil {
		err = write(f)
	}
	if err == nil {
		err = f.SyncData()
	}
	if err != nil {
		f.Truncate(offset) // frees the space; the next attempt repeats it
		return err
	}

	if mayBeNew := offset == 0 || info.Size() != offset; mayBeNew {
		return fsys.SyncDir(filepath.Dir(path))
	}
	return nil
}
