package queue

import (
	"errors"
	"io/fs"
	"os"
	"sync/atomic"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// stateSuffix follows the name of the queue in the name of the file.
const stateSuffix = ".state.dat"

// A stateFile is NAME.state.dat. Calls of its methods must not overlap.
type stateFile struct {
	// Read-only.
	fs      datadir.FS
	path    string
	reserve *diskspace.Reserve // may be nil

	exists atomic.Bool
}

// newStateFile returns the stateFile at path. If it may exist, Read must precede all other calls. reserve may be nil.
func newStateFile(fsys datadir.FS, path string, reserve *diskspace.Reserve) *stateFile {
	return &stateFile{fs: fsys, path: path, reserve: reserve}
}

// mayExist reports whether a state may be stored. It does no I/O, and may be called at any time.
func (f *stateFile) mayExist() bool { return f.exists.Load() }

// read returns the stored state, which is empty if there is no file.
func (f *stateFile) read() (channelState, error) {
	content, err := datadir.ReadFile(f.fs, f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return channelState{}, nil
	}
	f.exists.Store(true)
	if err != nil {
		return channelState{}, err
	}
	return decodeState(content)
}

// write stores the state durably.
func (f *stateFile) write(s *channelState) error {
	content := s.encode()
	f.exists.Store(true)
	err := f.reserve.SpendSpare(int64(len(content)), func() error { return datadir.ReplaceFile(f.fs, f.path, content) })
	if diskspace.IsFull(err) && f.overwrite(content) {
		return nil
	}
	return err
}

// overwrite writes the content into the blocks of the existing file if it fits, which needs no free space. It
// reports whether that has succeeded. The checksum reveals an incomplete write.
func (f *stateFile) overwrite(content []byte) bool {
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

// remove deletes the stored state, if there is one.
func (f *stateFile) remove() error {
	if !f.exists.Load() {
		return nil
	}
	if err := f.fs.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f.exists.Store(false)
	return nil
}
