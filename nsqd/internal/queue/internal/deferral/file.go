package deferral

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/protocol"
)

// Suffix follows the name of the queue in the name of the file.
const Suffix = ".deferred.dat"

// EntrySize is the size of one deadline in the file, in bytes.
const EntrySize = len(protocol.MessageID{}) + 8

const (
	// maxObsolete is the number of obsolete entries that the file may always hold.
	maxObsolete = 4096

	// loadEntries is the number of entries that load reads at a time.
	loadEntries = 2048
)

// A file is NAME.deferred.dat. Calls of its methods must not overlap.
type file struct {
	fs      datadir.FS
	path    string
	handle  datadir.Appender // nil before the first append, and after a failure
	absent  bool             // the file is known not to exist
	entries int
}

func appendEntry(b []byte, id protocol.MessageID, until int64) []byte {
	return binary.BigEndian.AppendUint64(append(b, id[:]...), uint64(until))
}

// load calls visit with each entry. A partial entry at the end was left by a crash, and its message was not
// acknowledged.
func (f *file) load(visit func(key uint64, until int64)) error {
	in, err := f.fs.OpenFile(f.path, os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		f.absent = true
		return nil
	}
	if err != nil {
		return err
	}
	defer in.Close()

	content := io.NewSectionReader(fsutil.ZeroLost(in), 0, math.MaxInt64)
	for buffer := make([]byte, loadEntries*EntrySize); err == nil; {
		var n int
		n, err = io.ReadFull(content, buffer)
		for rest := buffer[:n]; len(rest) >= EntrySize; rest = rest[EntrySize:] {
			if key, ok := idset.Parse((*[16]byte)(rest)); ok { // otherwise no message has this ID
				visit(key, max(0, int64(binary.BigEndian.Uint64(rest[EntrySize-8:]))))
			}
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// appendable reports whether append may be called while the given number of deadlines exists. The file of an
// earlier process requires restart or resume, because it may end in a partial entry or a range whose fsync has failed.
func (f *file) appendable(deadlines int) bool {
	return f.handle != nil && f.entries <= 2*deadlines+maxObsolete
}

// append adds entries. After a failure, the file is no longer appendable.
func (f *file) append(entries []byte) error {
	if _, err := f.handle.Write(entries); err != nil {
		f.close()
		return err
	}
	f.entries += len(entries) / EntrySize
	return nil
}

// sync makes the appended entries durable. After a failure, the file is no longer appendable.
func (f *file) sync() error {
	err := f.handle.Sync()
	if err != nil {
		f.close()
	}
	return err
}

// restart is replace, and makes the file appendable.
func (f *file) restart(entries []byte) error {
	journal, logged := f.fs.(datadir.Journal)
	if logged && f.absent {
		f.handle, f.absent, f.entries = journal.OpenEnd(f.path, 0), false, 0
		return f.append(entries)
	}

	if err := f.replace(entries); err != nil {
		return err
	}
	f.absent = false
	if logged {
		f.handle = journal.OpenEnd(f.path, int64(len(entries)))
		return nil
	}
	handle, err := f.fs.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE)
	if err != nil {
		return err
	}
	f.handle = handle
	return f.fs.SyncDir(filepath.Dir(f.path))
}

// resume makes the present file appendable without an fsync, or creates it. It removes a partial entry.
func (f *file) resume() error {
	f.close()
	f.absent = false
	handle, err := f.fs.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE)
	if err != nil {
		return err
	}

	info, err := handle.Stat()
	if err == nil {
		err = handle.Truncate(info.Size() - info.Size()%int64(EntrySize))
	}
	if err != nil {
		return errors.Join(err, handle.Close())
	}
	f.handle = handle
	f.entries = 0 // the earlier entries must not cause a rewrite
	return nil
}

// replace closes the file and durably replaces its content, or removes it if there are no entries.
func (f *file) replace(entries []byte) error {
	f.close()
	f.entries = len(entries) / EntrySize
	f.absent = false
	if len(entries) > 0 {
		return datadir.ReplaceFile(f.fs, f.path, entries)
	}
	return datadir.RemoveIfExists(f.fs, f.path)
}

func (f *file) close() {
	if f.handle != nil {
		f.handle.Close() // an error does not matter, because the content will be replaced
		f.handle = nil
	}
}
