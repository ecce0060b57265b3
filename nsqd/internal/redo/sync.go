package redo

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"nsqraft/nsqd/internal/datadir"
)

// This file makes covered files durable without the log.

// SyncLater implements datadir.Journal for a covered file.
func (l *Log) SyncLater(path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.entries[filepath.Base(path)]; e != nil && e.unsynced != 0 {
		l.config.Work.Syncs.GoOnce(&e.awaitsSync, func() { l.syncInTurn(e) })
	}
}

// syncInTurn is the task of SyncLater.
func (l *Log) syncInTurn(e *entry) {
	l.mu.Lock()
	needed := e.needsSyncLocked(l.changes)
	closed := l.closed
	l.mu.Unlock()
	if !needed || closed {
		return
	}

	if err := l.syncFile(e); err != nil {
		l.config.Failed(err)
		l.Commit(l.Mark()) // tries to repair the file, as each later commit does
	}
	l.config.Work.Yield()
}

// selectEntries returns the matching entries, by name. match is called with mu held.
func (l *Log) selectEntries(match func(*entry) bool) (list []*entry) {
	l.mu.Lock()
	for _, e := range l.entries {
		if match(e) {
			list = append(list, e)
		}
	}
	l.mu.Unlock()
	slices.SortFunc(list, func(a, b *entry) int { return cmp.Compare(a.name, b.name) })
	return list
}

// needsSyncLocked reports whether the file needs an fsync for the given change or an earlier one.
func (e *entry) needsSyncLocked(change uint64) bool {
	return !e.ended && e.unsynced != 0 && e.unsynced <= change
}

// unsyncedEntries returns the entries that need an fsync for the given change or an earlier one.
func (l *Log) unsyncedEntries(change uint64) []*entry {
	return l.selectEntries(func(e *entry) bool { return e.needsSyncLocked(change) })
}

// syncDir syncs the directory if a covered file has changed it. It is called in a round.
func (l *Log) syncDir() error {
	if !l.dirChanged.Swap(false) {
		return nil
	}
	err := l.FS.SyncDir(l.config.Dir)
	if err != nil {
		l.dirChanged.Store(true)
	}
	return err
}

// syncFile makes the content of a file durable without the log. After a failed fsync, it fails until the repair.
func (l *Log) syncFile(e *entry) error {
	e.syncing.Lock()
	defer e.syncing.Unlock()
	if f := l.takeRetained(e); f != nil {
		defer f.Close()
		return l.syncHandle(e, f)
	}
	if e.handle != nil {
		return l.syncHandle(e, e.handle)
	}
	return l.withFile(e, func(f datadir.File) error { return l.syncHandle(e, f) })
}

// withFile opens the file for use. If the file is gone, it ends the entry instead.
func (l *Log) withFile(e *entry, use func(datadir.File) error) error {
	f, err := l.FS.OpenFile(l.path(e), os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		l.endUnlinked(e)
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	return use(f)
}

// syncHandle syncs f, the open file of e, so that its content is durable without the log. e.syncing is held. Writers
// continue during the fsync.
//
// After a success, the log may overwrite its records of the synced bytes. syncHandle therefore advances e.syncedSize
// only if nothing suggests a lost write. Otherwise failLocked makes the next round repair the file.
func (l *Log) syncHandle(e *entry, f datadir.File) error {
	// flush writes the buffered appends, so that the fsync covers all of e.size. No append may come between the flush
	// and the reading of that size below, so mu is acquired before e.writing is released.
	e.writing.Lock()
	l.flush(e)
	l.mu.Lock()
	// e.sums has checksums of the unsynced pages, with which reads are verified. Later appends get checksums of their
	// own, so that those of the synced range can be dropped below.
	e.sums.endPage(e.size)
	e.writing.Unlock()
	defer l.mu.Unlock()

	switch {
	case e.ended: // the file is synced or removed, so even an earlier failure no longer matters
		return nil
	case e.unsynced == 0 && !e.inherited: // neither this process nor an earlier one has left unsynced bytes
		return nil
	case e.failed: // only a repair helps, because another fsync would succeed without writing the lost pages
		return *l.failure.Load()
	}

	upTo := l.changes
	from, to := e.syncedSize, e.size
	e.syncingSize = e.size // a truncation during the fsync lowers it
	l.mu.Unlock()
	err := f.Sync()
	if err == nil && e.unwatched {
		// The file was closed while it had unsynced bytes. An fsync through a new descriptor may not report a
		// writeback that failed in that time, so the bytes are read back from the disk.
		err = e.verifyOnDisk(f, from, to)
	}
	l.mu.Lock()
	if err == nil && e.failed { // during the fsync, a read or a flush has found a lost write
		err = *l.failure.Load()
	}
	if err != nil {
		l.failLocked(e, err)
		return err
	}

	e.unsynced = 0
	e.inherited = false
	e.syncedSize = e.syncingSize
	e.unwatched = false
	e.sums.forget(e.syncedSize) // reads of synced bytes need no verification
	if e.last > upTo {          // a change has arrived during the fsync, and may need another one
		e.unsynced = upTo + 1 // this fsync has covered the changes up to upTo
	}
	l.endUnusedLocked(e) // a synced file that is not in use needs no entry
	return nil
}

// failLocked has the next round repair the file.
func (l *Log) failLocked(e *entry, err error) {
	e.failed = true
	e.dirtyLocked()
	l.failure.Store(&err)
	l.requireFullLocked()
}
