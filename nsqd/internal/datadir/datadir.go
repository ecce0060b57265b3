// Package datadir defines FS, the interface through which nsqd accesses its data directory. Each
// component receives an FS in its options: OS in production, and possibly a simulated disk in tests.
package datadir

import (
	"io"
	"io/fs"
)

// An FS is a file system. Its methods receive complete paths, and behave like the functions of the
// same name in package os or fsutil. New files have mode 0600, and new directories 0700.
type FS interface {
	OpenFile(path string, flag int) (File, error)
	Stat(path string) (fs.FileInfo, error)
	SameFile(a, b fs.FileInfo) bool
	// ReadDir returns a directory's entries, in no particular order.
	ReadDir(path string) ([]fs.DirEntry, error)
	Mkdir(path string) error
	Remove(path string) error
	RemoveAll(path string) error
	Rename(from, to string) error
	Link(from, to string) error
	Truncate(path string, size int64) error
	// SyncDir makes the creations, renames and removals in a directory durable.
	SyncDir(path string) error
	// FreeSpace returns the available bytes of the file system of dir, and TotalSpace its size. The
	// error is fsutil.ErrSpaceUnknown if the file system does not report them.
	FreeSpace(dir string) (int64, error)
	TotalSpace(dir string) (int64, error)
	// Lock locks dir until the result is closed or the process exits. It fails immediately if the
	// directory does not exist or another process has locked it.
	Lock(dir string) (io.Closer, error)
	// Watch records the identity of dir. check fails once dir is deleted or replaced.
	Watch(dir string) (check func() error, err error)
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
	// Evict drops the file's clean pages from the page cache, as fsutil.Evict does. After Sync and Evict, reads
	// return what the disk has, and no earlier failed fsync affects a write.
	Evict() error
	// Allocate extends the file by n bytes at the offset, as fsutil.Allocate does.
	Allocate(offset, n int64) error
}
