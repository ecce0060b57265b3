package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"nsqraft/internal/fsutil"
)

// A QuotaConfig describes the files that a Quota limits. All fields are required.
type QuotaConfig struct {
	Dir  string
	Owns func(name string) bool // selects the entries of Dir that count; a directory counts with all its files

	Size int64        // in bytes
	Room func() int64 // a further, changing limit in bytes
	Full error        // for a write beyond the limits; it must wrap syscall.ENOSPC

	// Measured receives the size of the files in bytes. They are never larger than the last value by more than a
	// sixteenth of Size, and the writes in progress.
	Measured func(used int64)
}

// A Quota is an FS on which one directory behaves like a small volume. It is meant for a file system in memory,
// because it lists the directory often. It is safe for concurrent use.
//
// Only the growth of files is counted. The space that was freed, also by other programs, shows at the next listing,
// which precedes every refusal.
type Quota struct {
	FS
	c QuotaConfig

	mu      sync.Mutex
	listed  int64 // bytes at the last listing
	grown   int64 // bytes that have been granted since
	writing int64 // bytes that are granted, and that a listing can still miss
}

// NewQuota returns a Quota on fsys. It does no I/O.
func NewQuota(fsys FS, c QuotaConfig) *Quota {
	return &Quota{FS: fsys, c: c, grown: c.Size} // the first use lists the directory
}

// FullError returns QuotaConfig.Full if fsys is a Meter of a Quota, and otherwise nil.
func FullError(fsys FS) error {
	if m, ok := fsys.(*Meter); ok {
		if q, ok := m.FS.(*Quota); ok {
			return q.c.Full
		}
	}
	return nil
}

// pageSize is the unit in which a file system in memory allocates.
var pageSize = int64(os.Getpagesize())

func wholePages(size int64) int64 { return (size + pageSize - 1) / pageSize * pageSize }

// sizeOf returns the space of the selected entries of dir. An entry that cannot be read has just been removed, or
// is not nsqd's.
func (q *Quota) sizeOf(dir string, selects func(name string) bool) (size int64) {
	entries, _ := q.FS.ReadDir(dir)
	for _, e := range entries {
		if !selects(e.Name()) {
			continue
		}
		if e.IsDir() {
			size += q.sizeOf(filepath.Join(dir, e.Name()), func(string) bool { return true })
		} else if info, err := e.Info(); err == nil {
			size += wholePages(info.Size())
		}
	}
	return size
}

func (q *Quota) listLocked() {
	q.listed, q.grown = q.sizeOf(q.c.Dir, q.c.Owns), q.writing
	q.c.Measured(q.listed)
}

func (q *Quota) freeLocked() int64 { return min(q.c.Size, q.c.Room()) - q.listed - q.grown }

// tolerance is the number of bytes by which the count may be wrong without a listing.
func (q *Quota) tolerance() int64 { return q.c.Size / 16 }

// grant claims n bytes, and reports whether they fit. After success, the caller calls written with n.
func (q *Quota) grant(n int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n > q.freeLocked() || q.grown > q.writing+q.tolerance() {
		q.listLocked()
	}
	if n > q.freeLocked() {
		return false
	}
	q.grown += n
	q.writing += n
	return true
}

func (q *Quota) written(n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writing -= n
}

// FreeSpace implements FS.
func (q *Quota) FreeSpace(dir string) (int64, error) {
	q.mu.Lock()
	if q.listed+q.grown > q.tolerance() {
		q.listLocked()
	}
	free := max(0, q.freeLocked())
	q.mu.Unlock()

	volume, err := q.FS.FreeSpace(dir)
	return atMost(free, volume, err)
}

// TotalSpace implements FS.
func (q *Quota) TotalSpace(dir string) (int64, error) {
	volume, err := q.FS.TotalSpace(dir)
	return atMost(q.c.Size, volume, err)
}

// atMost limits the result of FreeSpace or TotalSpace of a volume that may have no size of its own.
func atMost(limit, volume int64, err error) (int64, error) {
	if errors.Is(err, fsutil.ErrSpaceUnknown) {
		return limit, nil
	}
	return min(limit, volume), err
}

// OpenFile implements FS.
func (q *Quota) OpenFile(path string, flag int) (File, error) {
	f, err := q.FS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return &quotaFile{f, q}, nil
}

type quotaFile struct {
	File
	q *Quota
}

// atEnd is the offset of a write that extends the file.
const atEnd = -1

// grow calls write, which stores n bytes at the offset, if the file may become that large. As on a full volume,
// overwriting always works.
func (f *quotaFile) grow(offset, n int64, write func() error) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if offset == atEnd {
		offset = info.Size()
	}
	if growth := wholePages(offset+n) - wholePages(info.Size()); growth > 0 {
		if !f.q.grant(growth) {
			return &fs.PathError{Op: "write", Path: f.Name(), Err: f.q.c.Full}
		}
		defer f.q.written(growth)
	}
	return write()
}

func (f *quotaFile) Write(b []byte) (n int, err error) {
	err = f.grow(atEnd, int64(len(b)), func() error {
		n, err = f.File.Write(b)
		return err
	})
	return n, err
}

func (f *quotaFile) WriteAt(b []byte, offset int64) (n int, err error) {
	err = f.grow(offset, int64(len(b)), func() error {
		n, err = f.File.WriteAt(b, offset)
		return err
	})
	return n, err
}

func (f *quotaFile) Allocate(offset, n int64) error {
	return f.grow(offset, n, func() error { return f.File.Allocate(offset, n) })
}

func (f *quotaFile) Truncate(size int64) error {
	return f.grow(size, 0, func() error { return f.File.Truncate(size) })
}
