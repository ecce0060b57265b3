// Package datadir provides the file operations on nsqd's data directory. They go to the operating
// system, unless a test has mounted another FS at the directory.
//
// Each function behaves like the function of the same name in package os or fsutil. New files have
// mode 0600, and new directories 0700.
package datadir

import (
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
)

// An FS is a file system. It receives complete paths, and returns the errors of package os.
type FS interface {
	OpenFile(path string, flag int) (File, error)
	Stat(path string) (fs.FileInfo, error)
	SameFile(a, b fs.FileInfo) bool
	// ReadDir returns a directory's entries, sorted by name.
	ReadDir(path string) ([]fs.DirEntry, error)
	Mkdir(path string) error
	Remove(path string) error
	RemoveAll(path string) error
	Rename(from, to string) error
	Link(from, to string) error
	// SyncDir makes the creations, renames and removals in a directory durable.
	SyncDir(path string) error
	// Space returns the available bytes and the size of the file system.
	Space(path string) (free, total int64, err error)
}

// A File is an open file.
type File interface {
	io.ReadWriteCloser
	io.ReaderAt
	io.WriterAt
	Name() string
	Stat() (fs.FileInfo, error)
	Truncate(size int64) error
	Sync() error
	// SyncData is like Sync, but may skip metadata other than the size.
	SyncData() error
	// Allocate extends the file by n bytes at the offset, as fsutil.Allocate does.
	Allocate(offset, n int64) error
}

var (
	mounts     sync.Map     // FS by directory
	mountCount atomic.Int32 // spares a process without mounts the lookup
)

// Mount directs the operations on dir and below it to fsys, until unmount is called. dir must be
// absolute and clean. Only tests call Mount.
func Mount(dir string, fsys FS) (unmount func()) {
	mounts.Store(dir, fsys)
	mountCount.Add(1)
	return func() {
		mounts.Delete(dir)
		mountCount.Add(-1)
	}
}

// Mounted reports whether path is on a mounted FS.
func Mounted(path string) bool { return fsOf(path) != FS(osFS{}) }

func fsOf(path string) FS {
	if mountCount.Load() == 0 {
		return osFS{}
	}
	for {
		if fsys, ok := mounts.Load(path); ok {
			return fsys.(FS)
		}
		parent := filepath.Dir(path)
		if parent == path {
			return osFS{}
		}
		path = parent
	}
}

// OpenFile opens a file with the flags of os.OpenFile.
func OpenFile(path string, flag int) (File, error) { return fsOf(path).OpenFile(path, flag) }

// Stat describes a file.
func Stat(path string) (fs.FileInfo, error) { return fsOf(path).Stat(path) }

// ReadDir returns a directory's entries, sorted by name.
func ReadDir(path string) ([]fs.DirEntry, error) { return fsOf(path).ReadDir(path) }

// Mkdir creates a directory in an existing one.
func Mkdir(path string) error { return fsOf(path).Mkdir(path) }

// Remove removes a file or an empty directory.
func Remove(path string) error { return fsOf(path).Remove(path) }

// RemoveAll removes a file or a directory tree, if it exists.
func RemoveAll(path string) error { return fsOf(path).RemoveAll(path) }

// Rename renames a file, and replaces an existing one.
func Rename(from, to string) error { return fsOf(from).Rename(from, to) }

// Link creates a hard link.
func Link(from, to string) error { return fsOf(from).Link(from, to) }

// SyncDir makes the creations, renames and removals in a directory durable.
func SyncDir(path string) error { return fsOf(path).SyncDir(path) }

// Space returns the available bytes and the size of the file system of dir. The error is
// fsutil.ErrSpaceUnknown if the file system does not report them.
func Space(dir string) (free, total int64, err error) { return fsOf(dir).Space(dir) }
