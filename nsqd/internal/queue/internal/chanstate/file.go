package chanstate

import (
	"errors"
	"io/fs"
	"os"
	"sync/atomic"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// Suffix follows the name of the queue in the name of the file.
const Suffix = ".state.dat"

// A File is NAME.state.dat. Calls of its methods must not overlap.
type File struct {
	// Read-only.
	fs      datadir.FS
	path    string
	reserve *diskspace.Reserve // may be nil

	exists atomic.Bool
}

// NewFile returns the File at path. If it may exist, Read must precede all other calls. reserve may be nil.
func NewFile(fsys datadir.FS, path string, reserve *diskspace.Reserve) *File {
	return &File{fs: fsys, path: path, reserve: reserve}
}

// MayExist reports whether a state may be stored. It does no I/O, and may be called at any time.
func (f *File) MayExist() bool { return f.exists.Load() }

// Read returns the stored state, which is empty if there is no file.
func (f *File) Read() (State, error) {
	content, err := datadir.ReadLatest(f.fs, f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return State{}, nil
	}
	f.exists.Store(true)
	if err != nil {
		return State{}, err
	}
	return decodeState(content)
}

// Write stores the state durably.
func (f *File) Write(s *State, u datadir.Urgency) error {
	content := s.encode()
	f.exists.Store(true)
	err := f.reserve.SpendSpare(int64(len(content)), func() error {
		if journal, ok := f.fs.(datadir.Journal); ok {
			return journal.Replace(f.path, content)(u)
		}
		return datadir.ReplaceFile(f.fs, f.path, content)
	})
	if datadir.IsFull(err) && f.overwrite(content) {
		return nil
	}
	return err
}

// overwrite writes the content into the blocks of the existing file if it fits, which needs no free space. It
// reports whether that has succeeded. The checksum reveals an incomplete write.
func (f *File) overwrite(content []byte) bool {
	file, err := f.fs.OpenFile(f.path, os.O_WRONLY)
	if err != nil {
		return false
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil || int64(len(content)) > diskspace.RoundUp(info.Size()) {
		return false
	}
	_, err = file.WriteAt(content, 0)
	return err == nil && file.Sync() == nil
}

// Remove deletes the stored state, if there is one.
func (f *File) Remove(u datadir.Urgency) error {
	if !f.exists.Load() {
		return nil
	}
	var err error
	if journal, ok := f.fs.(datadir.Journal); ok && u == datadir.Soon {
		err = journal.Replace(f.path, nil)(u)
	} else {
		err = f.fs.Remove(f.path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f.exists.Store(false)
	return nil
}
