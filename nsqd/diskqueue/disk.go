package diskqueue

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"nsqraft/nsqd/internal/datadir"
)

// A file is an open segment, or the meta file while it is being written.
type file interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Size() (int64, error)
	Sync() error
	Truncate(size int64) error
}

// A disk is the directory of a queue, and file names are relative to it. Tests implement it to
// inject faults.
type disk interface {
	Open(name string, flag int) (file, error)
	Size(name string) (int64, error)
	Remove(name string) error // returns nil if the file does not exist
	Rename(from, to string) error
	Link(from, to string) error
	Same(a, b string) bool // reports whether both names refer to the same file
	Read(name string, most int) ([]byte, error)
	List() ([]string, error)
	Sync() error // makes creations, renames and removals durable
}

type osFile struct{ datadir.File }

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

type osDisk string

func (d osDisk) path(name string) string { return filepath.Join(string(d), name) }

func (d osDisk) Open(name string, flag int) (file, error) {
	f, err := datadir.OpenFile(d.path(name), flag)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (d osDisk) Size(name string) (int64, error) {
	path := d.path(name)
	if !datadir.Mounted(path) {
		return fileSize(path)
	}
	info, err := datadir.Stat(path)
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (d osDisk) Remove(name string) error {
	if err := datadir.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (d osDisk) Rename(from, to string) error { return datadir.Rename(d.path(from), d.path(to)) }
func (d osDisk) Link(from, to string) error   { return datadir.Link(d.path(from), d.path(to)) }

func (d osDisk) Same(a, b string) bool { return datadir.Same(d.path(a), d.path(b)) }

func (d osDisk) Read(name string, most int) ([]byte, error) {
	f, err := datadir.OpenFile(d.path(name), os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, int64(most)))
}

func (d osDisk) List() ([]string, error) { return datadir.Names(string(d)) }

func (d osDisk) Sync() error { return datadir.SyncDir(string(d)) }
