package redo

import (
	"os"
	"path/filepath"
	"slices"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
)

func (l *Log) covers(path string) bool {
	return l.config.Covers(filepath.Base(path)) && filepath.Dir(path) == l.config.Dir
}

// OpenFile implements datadir.FS. A covered file must not be opened with os.O_TRUNC.
func (l *Log) OpenFile(path string, flag int) (datadir.File, error) {
	writes := flag&(os.O_WRONLY|os.O_RDWR) != 0
	if !l.covers(path) {
		if writes {
			l.bypassSmall(path)
		}
		return l.FS.OpenFile(path, flag)
	}
	open := l.FS.OpenFile
	if writes {
		open = l.openForWriting
	}
	f, err := open(path, flag)
	if err != nil {
		return nil, err
	}
	name := filepath.Base(path)
	return &verifiedFile{overlay: overlay{File: f, log: l, name: name, opened: l.incompleteEntry(name)}}, nil
}

func (l *Log) openForWriting(path string, flag int) (datadir.File, error) {
	e, err := l.acquire(path)
	if err != nil {
		return nil, err
	}

	f := &file{log: l, entry: e, buffered: l.isBuffered(e.name)}
	if flag&os.O_CREATE != 0 { // the log may still have the records of an earlier file with this name
		var size int64
		size, err = f.awaitWritable()
		if size == 0 { // otherwise it exists
			defer l.dirChanged.Store(true)
		}
	}
	if err == nil {
		f.File, err = l.FS.OpenFile(path, flag&^(os.O_APPEND|os.O_WRONLY)|os.O_RDWR) // its writes are verified
	}
	if err != nil {
		l.release(e)
		return nil, err
	}

	e.syncing.Lock()
	defer e.syncing.Unlock()
	e.handle = f.File
	return f, nil
}

// Remove implements datadir.FS.
func (l *Log) Remove(path string) error {
	if _, recorded := l.Recorded(path); recorded {
		l.Record(path, nil) // so that the bypass removes the file
		l.bypassSmall(path)
		return removeIfExists(l.FS, path)
	}
	if !l.covers(path) {
		l.bypassSmall(path)
	}

	err := l.FS.Remove(path)
	if err == nil {
		l.unlinked(path)
	}
	return err
}

// Rename implements datadir.FS. A file that replaces a covered one must be synced.
func (l *Log) Rename(from, to string) error {
	if l.covers(to) {
		if err := l.detach(filepath.Base(to)); err != nil {
			return err
		}
	}
	l.bypassSmall(to)
	err := l.FS.Rename(from, to)
	if err == nil {
		l.unlinked(from)
		l.unlinked(to)
	}
	return err
}

// unlinked records that path no longer refers to the same file.
func (l *Log) unlinked(path string) {
	if !l.covers(path) {
		return
	}
	l.mu.Lock()
	e := l.entries[filepath.Base(path)]
	l.mu.Unlock()
	l.endUnlinked(e)
}

// endUnlinked ends the entry of a file that has lost its name. e may be nil.
func (l *Log) endUnlinked(e *entry) {
	l.mu.Lock()
	l.dirChanged.Store(true)
	l.endLocked(e)
	l.mu.Unlock()
	if e != nil {
		l.closeRetained(e) // it would keep the file's space
	}
}

// detach ensures that recovery neither changes the named file nor needs to. It precedes a rename to that name,
// because recovery would apply the old file's records to the new one. The file is synced before its entry ends,
// because the rename may still fail or be undone by a crash.
func (l *Log) detach(name string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending.full || l.committed == 0 { // this repairs the file, and replaces a recovered log
		if err := l.awaitUnlocking(l.changes); err != nil {
			return err
		}
	}
	if e := l.entries[name]; e != nil {
		l.mu.Unlock()
		err := l.syncFile(e)
		l.mu.Lock()
		if err != nil {
			return err
		}
		l.endLocked(e)
	}
	return l.awaitUnlocking(l.lastEnd)
}

// A file is a covered file that is open for writing.
type file struct {
	datadir.File
	log      *Log
	entry    *entry
	buffered bool
	closing  iolock.Once
	retained bool // Close has passed File to the log
}

// awaitWritable waits until recovery would undo an uncommitted write, and returns the size of the file. While
// commits fail, it fails too, so that the retries of a refused write do not accumulate in the file.
func (f *file) awaitWritable() (size int64, err error) {
	l := f.log
	l.mu.Lock()
	defer l.mu.Unlock()
	change := f.entry.sized
	if l.pending.full || l.pending.bytes >= maxUncommitted {
		change = l.changes
	}
	err = l.awaitUnlocking(change)
	return f.entry.size, err
}

// Write appends b.
func (f *file) Write(b []byte) (int, error) {
	size, err := f.awaitWritable()
	if err != nil {
		return 0, err
	}
	return f.write(b, size)
}

// WriteAt appends b. The offset must be the end of the successful writes.
func (f *file) WriteAt(b []byte, offset int64) (int, error) {
	if _, err := f.awaitWritable(); err != nil {
		return 0, err
	}
	return f.write(b, offset)
}

func (f *file) write(b []byte, offset int64) (int, error) {
	l, e := f.log, f.entry
	e.writing.Lock()
	defer e.writing.Unlock()
	if f.buffered && e.buffers(offset, len(b)) {
		e.buffer = append(e.buffer, b...)
		e.bufferTo = f.File
		l.recordWrite(e, b, offset)
		return len(b), nil
	}

	l.flush(e)
	n, err := f.File.WriteAt(b, offset)
	if err == nil && n == len(b) {
		e.bufferAt = offset + int64(n)
		e.sums.add(f.File, b, offset)
		l.recordWrite(e, b, offset)
	}
	return n, err
}

// Truncate shortens the file.
func (f *file) Truncate(size int64) error {
	l, e := f.log, f.entry
	e.writing.Lock()
	defer e.writing.Unlock()
	l.flush(e)
	e.sums.truncate(f.File, size)
	if err := f.File.Truncate(size); err != nil {
		return err
	}
	if c := e.missing.Load(); c != nil && size < c.size {
		c = &content{extents: slices.Clone(c.extents)}
		c.resize(size)
		l.setMissing(e, c)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if !e.ended && size < e.size {
		l.resizeLocked(e, size)
	}
	e.dirtyLocked()
	return nil
}

// Sync syncs the file itself, and commits its size, so that recovery keeps all of it.
func (f *file) Sync() error { return f.SyncData() }

// SyncData equals Sync.
func (f *file) SyncData() error {
	l := f.log
	l.mu.Lock()
	last := f.entry.last
	l.mu.Unlock()
	err := l.syncFile(f.entry)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.awaitUnlocking(l.changes) // tries to repair the file
		return err
	}
	return l.awaitAppendsUnlocking(f.entry, last)
}

func (f *file) Close() error {
	f.closing.Do(func() {
		e := f.entry
		e.syncing.Lock()
		defer e.syncing.Unlock()
		e.writing.Lock()
		f.log.flush(e)
		e.buffer, e.bufferTo = nil, nil
		e.writing.Unlock()

		e.handle = nil
		f.retained = f.log.retain(e, f.File)
		f.log.release(e)
	})
	if f.retained {
		return nil
	}
	return f.File.Close()
}
