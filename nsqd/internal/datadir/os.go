package datadir

import (
	"io/fs"
	"os"

	"nsqraft/internal/fsutil"
)

// osFS is the file system of the operating system.
type osFS struct{}

func (osFS) OpenFile(path string, flag int) (File, error) {
	f, err := os.OpenFile(path, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Stat(path string) (fs.FileInfo, error)      { return os.Stat(path) }
func (osFS) SameFile(a, b fs.FileInfo) bool             { return os.SameFile(a, b) }
func (osFS) ReadDir(path string) ([]fs.DirEntry, error) { return os.ReadDir(path) }
func (osFS) Mkdir(path string) error                    { return os.Mkdir(path, 0o700) }
func (osFS) Remove(path string) error                   { return os.Remove(path) }
func (osFS) RemoveAll(path string) error                { return os.RemoveAll(path) }
func (osFS) Rename(from, to string) error               { return os.Rename(from, to) }
func (osFS) Link(from, to string) error                 { return os.Link(from, to) }
func (osFS) SyncDir(path string) error                  { return fsutil.SyncDir(path) }

func (osFS) Space(path string) (free, total int64, err error) {
	if free, err = fsutil.FreeSpace(path); err != nil {
		return 0, 0, err
	}
	total, err = fsutil.TotalSpace(path)
	return free, total, err
}

type osFile struct{ *os.File }

func (f osFile) SyncData() error                { return fsutil.SyncData(f.File) }
func (f osFile) Allocate(offset, n int64) error { return fsutil.Allocate(f.File, offset, n) }
