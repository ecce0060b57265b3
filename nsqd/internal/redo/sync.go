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

// syncHandle is syncFile for the open file f, with e.syncing held. After a success, the log may overwrite its records
// of the synced bytes. syncHandle therefore advances e.syncedSize only if nothing suggests a lost write, and otherwise
// schedules a repair. Writers continue during the fsync.
func (l *Log) syncHandle(e *entry, f datadir.File) error {
	// No append may come between the flush and recording the range that this fsync covers.
	e.writing.Lock()
	l.flush(e)
	l.mu.Lock()
	e.sums.endPage(e.size)
	e.writing.Unlock()
	defer l.mu.Unlock()
	switch {
	case e.ended: // the file is synced or removed
		return nil
	case e.unsynced == 0 && !e.inherited: // neither this process nor an earlier one has left unsynced bytes
		return nil
	case e.failed: // another fsync would succeed without writing the lost pages
		return *l.failure.Load()
	}

	upTo := l.changes
	from, to := e.syncedSize, e.size
	e.syncingSize = e.size // a truncation during the fsync lowers it
	l.mu.Unlock()
	err := f.Sync()
	if err == nil && e.unwatched { // this descriptor may have missed a failed writeback; see retain.go
		err = e.verifyOnDisk(f, from, to)
	}
	l.mu.Lock()
	if err == nil && e.failed { // a concurrent read or flush needs a repair of this range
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
	if e.last > upTo {          // the fsync may have missed a change that overlapped it
		e.unsynced = upTo + 1
	}
	l.endUnusedLocked(e)
	return nil
}

// failLocked has the next round repair the file.
func (l *Log) failLocked(e *entry, err error) {
	e.failed = true
	e.dirtyLocked()
	l.failure.Store(&err)
	l.requireFullLocked()
}
