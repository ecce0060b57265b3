package redo

import (
	"io/fs"
	"path/filepath"

	"nsqraft/nsqd/internal/datadir"
)

// Linux reliably reports a failed writeback only to the descriptors that were open at that time. A later descriptor
// misses the error if another process has received it, or if the inode was evicted. The log therefore retains the
// descriptor of a file that awaits SyncLater, within Config.MaxRetained. Any other file that is closed before its fsync
// is read back from the disk.
//
// A consumed file is not read back, because that would cost each slow queue further device operations. If its
// writeback fails and another process receives the error by syncing it, the log therefore misses the failure. ext4
// then loses later appends to the failed block, although they were committed.

// retain reports whether the log takes over f, which the writer of e is closing. e.syncing is held.
func (l *Log) retain(e *entry, f datadir.File) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	needsDescriptor := e.needsSyncLocked(l.changes) && e.retained == nil
	syncIsScheduled := !l.closed && e.awaitsSync.Load()
	atLimit := l.retained >= l.config.MaxRetained
	switch {
	case !needsDescriptor:
		return false
	case !syncIsScheduled || atLimit:
		e.unwatched = true
		return false
	}
	e.retained = f
	l.retained++
	return true
}

// takeRetained returns the retained descriptor of e, or nil. The caller must close it.
func (l *Log) takeRetained(e *entry) datadir.File {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := e.retained
	if f != nil {
		e.retained = nil
		l.retained--
	}
	return f
}

// closeRetained is called for an entry that will have no further fsync.
func (l *Log) closeRetained(e *entry) {
	if f := l.takeRetained(e); f != nil {
		f.Close()
	}
}

// Consumed implements datadir.Journal for a covered file.
func (l *Log) Consumed(path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.entries[filepath.Base(path)]; e != nil {
		e.sums.forget(e.size)
	}
}

// verifyOnDisk returns an error unless the disk has the written bytes of a range that was just synced.
func (e *entry) verifyOnDisk(f datadir.File, from, to int64) error {
	pages, _ := e.sums.within(from, to)
	if len(pages) == 0 {
		return nil
	}
	if err := e.evict(f, to); err != nil {
		return err
	}
	if !e.sums.verify(f, pages[0].offset, to) {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: errLostWrite}
	}
	return nil
}

// evict drops the pages of a file that was just synced up to the given size.
func (e *entry) evict(f datadir.File, synced int64) error {
	e.writing.Lock()
	defer e.writing.Unlock()
	if later, _ := e.sums.within(synced, maxOffset); len(later) > 0 { // the last page is dirty again, and would stay
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return f.Evict()
}
