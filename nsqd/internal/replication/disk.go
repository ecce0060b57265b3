package replication

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
)

// An Entry is a file or a directory.
type Entry struct {
	Name string
	Size int64
}

// A Disk is an nsqd's data directory. Names are relative to it and use slashes.
type Disk struct {
	FS   datadir.FS
	Path string
	// Admit is called before size bytes are written to a segment, and done afterwards.
	// An error fails the write.
	Admit func(size int64) (done func(), err error)
}

func (d Disk) path(name string) string { return filepath.Join(d.Path, filepath.FromSlash(name)) }

// List returns a directory's entries, sorted by name. A missing directory has none.
func (d Disk) List(dir string) ([]Entry, error) {
	files, err := d.FS.ReadDir(d.path(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var entries []Entry
	for _, f := range files {
		if info, err := f.Info(); err == nil { // otherwise it was just removed
			entries = append(entries, Entry{f.Name(), info.Size()})
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return entries, err
}

// ReadFile returns the content of a file.
func (d Disk) ReadFile(name string) ([]byte, error) { return datadir.ReadFile(d.FS, d.path(name)) }

// ReadRange returns the bytes of a file between two offsets, or fewer if the file ends earlier.
func (d Disk) ReadRange(name string, start, end int64) ([]byte, error) {
	f, err := d.FS.OpenFile(d.path(name), os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	content := make([]byte, end-start)
	n, err := fsutil.ZeroLost(f).ReadAt(content, start)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return content[:n], nil
}

// WriteFile replaces a file atomically and durably. It creates missing directories.
func (d Disk) WriteFile(name string, content []byte) error {
	if err := d.makeDir(filepath.Dir(name)); err != nil {
		return err
	}
	return datadir.ReplaceFile(d.FS, d.path(name), content)
}

// makeDir never creates the data directory itself, whose loss must be noticed.
func (d Disk) makeDir(dir string) error {
	if _, err := d.FS.Stat(d.path(dir)); err == nil || dir == "." {
		return err
	}
	parent := filepath.Dir(dir)
	if err := d.makeDir(parent); err != nil {
		return err
	}
	if err := d.FS.Mkdir(d.path(dir)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return d.SyncDir(parent)
}

// CreateSegment creates a file in an existing directory. Its name is durable after SyncDir.
func (d Disk) CreateSegment(name string) (*SegmentFile, error) {
	f, err := d.FS.OpenFile(d.path(name), os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return nil, err
	}
	return &SegmentFile{File: f, admit: d.Admit}, nil
}

// SyncFile makes the content of an existing file durable. If it succeeds, reads no longer return the bytes that
// an earlier, failed fsync has left only in the page cache.
func (d Disk) SyncFile(name string) error {
	f, err := d.FS.OpenFile(d.path(name), os.O_WRONLY)
	if err != nil {
		return err
	}
	if err = f.SyncData(); err == nil {
		err = f.Evict()
	}
	return errors.Join(err, f.Close())
}

// SyncDir makes the creations and removals in a directory durable.
func (d Disk) SyncDir(dir string) error { return d.FS.SyncDir(d.path(dir)) }

// Remove removes a file or a directory tree, if it exists.
func (d Disk) Remove(name string) error { return d.FS.RemoveAll(d.path(name)) }

// Space returns the free and the total space of the file system, in bytes.
func (d Disk) Space() (free, total int64, err error) {
	if free, err = d.FS.FreeSpace(d.Path); err != nil {
		return 0, 0, err
	}
	total, err = d.FS.TotalSpace(d.Path)
	return free, total, err
}
