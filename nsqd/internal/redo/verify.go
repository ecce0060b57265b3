package redo

import (
	"errors"
	"io/fs"
)

// The kernel writes a file's pages back whenever it chooses. If that fails, it may evict them, and a read then returns
// zeros without an error. A reader would skip these bytes as corrupt, although the log has them. An fsync before
// each read would reveal the failure, but would cost a write for each file. Reads of unsynced bytes are therefore
// compared with checksums in memory.

// A verifiedFile is an open, covered file whose reads never return a lost write.
type verifiedFile struct {
	overlay
	offset int64 // of Read
}

// ReadAt repairs the file if it has lost a write in the range. While that is impossible, it returns errLostWrite.
func (f *verifiedFile) ReadAt(b []byte, offset int64) (int, error) {
	l := f.log
	l.mu.Lock()
	e := l.entries[f.name]
	l.mu.Unlock()
	if e == nil {
		return f.overlay.ReadAt(b, offset)
	}

	n, ok, err := e.sums.read(&f.overlay, b, offset)
	if ok || f.unlinked() {
		return n, err
	}

	lost := &fs.PathError{Op: "read", Path: f.Name(), Err: errLostWrite}
	l.mu.Lock()
	known := e.failed
	l.failLocked(e, lost)
	l.awaitUnlocking(l.changes) // even a failed repair can supply the bytes
	l.mu.Unlock()
	if !known {
		l.config.Failed(lost)
	}

	n, ok, err = e.sums.read(&f.overlay, b, offset)
	if !ok {
		return 0, lost
	}
	return n, err
}

// unlinked reports whether f is closed or has lost its name. The entry of that name does not describe it then.
func (f *verifiedFile) unlinked() bool {
	open, err := f.File.Stat()
	if err != nil {
		return errors.Is(err, fs.ErrClosed)
	}
	named, err := f.log.FS.Stat(f.Name())
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	return !f.log.FS.SameFile(open, named)
}

func (f *verifiedFile) Read(b []byte) (int, error) {
	n, err := f.ReadAt(b, f.offset)
	f.offset += int64(n)
	if n > 0 {
		err = nil // as in os.File, the next call reports it
	}
	return n, err
}
