package datadir

import (
	"io/fs"
	"os"
	"time"
)

// A Meter is an FS that times the calls to another one. It is safe for concurrent use.
type Meter struct {
	FS
	synced func(time.Duration)

	// Each kind can hang alone. A frozen file system completes fsyncs, and the page cache of a hung
	// device completes writes and many reads. The kernel answers the periodic checks of the directory from
	// memory, so they show no progress.
	reads, writes, syncs Calls
}

// NewMeter returns a Meter of fsys that passes the duration of each fsync to synced.
func NewMeter(fsys FS, synced func(time.Duration)) *Meter { return &Meter{FS: fsys, synced: synced} }

// Stall returns the longest Calls.Stall of the reads, the writes and the fsyncs.
func (m *Meter) Stall() time.Duration { return max(m.reads.Stall(), m.writes.Stall(), m.syncs.Stall()) }

func (m *Meter) endSync(call Call) { m.synced(m.syncs.End(call)) }

// OpenFile implements FS.
func (m *Meter) OpenFile(path string, flag int) (File, error) {
	calls := &m.reads
	if flag&(os.O_CREATE|os.O_TRUNC) != 0 {
		calls = &m.writes
	}
	defer calls.Forget(calls.Begin()) // an existing file opens without a write

	f, err := m.FS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return &meteredFile{f, m}, nil
}

// Watch implements FS.
func (m *Meter) Watch(dir string) (func() error, error) {
	check, err := m.FS.Watch(dir)
	if err != nil {
		return nil, err
	}
	return func() error {
		defer m.reads.Forget(m.reads.Begin())
		return check()
	}, nil
}

// Stat implements FS.
func (m *Meter) Stat(path string) (fs.FileInfo, error) {
	defer m.reads.Forget(m.reads.Begin())
	return m.FS.Stat(path)
}

// ReadDir implements FS.
func (m *Meter) ReadDir(path string) ([]fs.DirEntry, error) {
	defer m.reads.Forget(m.reads.Begin())
	return m.FS.ReadDir(path)
}

// FreeSpace implements FS.
func (m *Meter) FreeSpace(dir string) (int64, error) {
	defer m.reads.Forget(m.reads.Begin())
	return m.FS.FreeSpace(dir)
}

// TotalSpace implements FS.
func (m *Meter) TotalSpace(dir string) (int64, error) {
	defer m.reads.Forget(m.reads.Begin())
	return m.FS.TotalSpace(dir)
}

// Mkdir implements FS.
func (m *Meter) Mkdir(path string) error {
	defer m.writes.End(m.writes.Begin())
	return m.FS.Mkdir(path)
}

// Remove implements FS.
func (m *Meter) Remove(path string) error {
	defer m.writes.End(m.writes.Begin())
	return m.FS.Remove(path)
}

// RemoveAll implements FS.
func (m *Meter) RemoveAll(path string) error {
	defer m.writes.End(m.writes.Begin())
	return m.FS.RemoveAll(path)
}

// Rename implements FS.
func (m *Meter) Rename(from, to string) error {
	defer m.writes.End(m.writes.Begin())
	return m.FS.Rename(from, to)
}

// Link implements FS.
func (m *Meter) Link(from, to string) error {
	defer m.writes.End(m.writes.Begin())
	return m.FS.Link(from, to)
}

// Truncate implements FS.
func (m *Meter) Truncate(path string, size int64) error {
	defer m.writes.End(m.writes.Begin())
	return m.FS.Truncate(path, size)
}

// SyncDir implements FS.
func (m *Meter) SyncDir(path string) error {
	defer m.endSync(m.syncs.Begin())
	return m.FS.SyncDir(path)
}

type meteredFile struct {
	File
	m *Meter
}

func (f *meteredFile) Read(b []byte) (int, error) {
	defer f.m.reads.End(f.m.reads.Begin())
	return f.File.Read(b)
}

func (f *meteredFile) ReadAt(b []byte, offset int64) (int, error) {
	defer f.m.reads.End(f.m.reads.Begin())
	return f.File.ReadAt(b, offset)
}

func (f *meteredFile) Stat() (fs.FileInfo, error) {
	defer f.m.reads.End(f.m.reads.Begin())
	return f.File.Stat()
}

func (f *meteredFile) Evict() error {
	defer f.m.reads.End(f.m.reads.Begin())
	return f.File.Evict()
}

func (f *meteredFile) Close() error {
	defer f.m.reads.End(f.m.reads.Begin())
	return f.File.Close()
}

func (f *meteredFile) Write(b []byte) (int, error) {
	defer f.m.writes.End(f.m.writes.Begin())
	return f.File.Write(b)
}

func (f *meteredFile) WriteAt(b []byte, offset int64) (int, error) {
	defer f.m.writes.End(f.m.writes.Begin())
	return f.File.WriteAt(b, offset)
}

func (f *meteredFile) Truncate(size int64) error {
	defer f.m.writes.End(f.m.writes.Begin())
	return f.File.Truncate(size)
}

func (f *meteredFile) Allocate(offset, n int64) error {
	defer f.m.writes.End(f.m.writes.Begin())
	return f.File.Allocate(offset, n)
}

func (f *meteredFile) Sync() error {
	defer f.m.endSync(f.m.syncs.Begin())
	return f.File.Sync()
}

func (f *meteredFile) SyncData() error {
	defer f.m.endSync(f.m.syncs.Begin())
	return f.File.SyncData()
}
