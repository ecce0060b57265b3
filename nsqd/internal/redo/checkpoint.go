package redo

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"

	"nsqraft/nsqd/internal/datadir"
)

// startCheckpoint syncs the files of the previous generation in the background, unless that has begun.
func (l *Log) startCheckpoint() {
	if l.checkpoint != nil {
		return
	}
	result, upTo := make(chan error, 1), l.begunAt
	l.checkpoint = result
	go func() {
		err := l.syncUpTo(upTo)
		l.retireSmall()
		result <- err
	}()
}

// awaitCheckpoint returns the result of the started checkpoint, or nil if there is none.
func (l *Log) awaitCheckpoint() error {
	result := l.checkpoint
	if result == nil {
		return nil
	}
	l.checkpoint = nil
	return <-result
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

// syncUpTo syncs the files that need it for the given change or an earlier one.
func (l *Log) syncUpTo(change uint64) error {
	return forEach(l.selectEntries(func(e *entry) bool { return e.unsynced != 0 && e.unsynced <= change }), l.syncFile)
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
	if e.handle != nil {
		return l.syncHandle(e, e.handle)
	}
	return l.withFile(e, func(f datadir.File) error { return l.syncHandle(e, f) })
}

// withFile opens the file for use. If the file is gone, it ends the entry instead.
func (l *Log) withFile(e *entry, use func(datadir.File) error) error {
	f, err := l.FS.OpenFile(l.path(e), os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.dirChanged.Store(true)
		l.endLocked(e)
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	return use(f)
}

// syncHandle is syncFile with e.syncing held.
func (l *Log) syncHandle(e *entry, f datadir.File) error {
	// No append may come between the flush and recording the range that this fsync covers.
	e.writing.Lock()
	l.flush(e)
	l.mu.Lock()
	e.writing.Unlock()
	defer l.mu.Unlock()
	switch {
	case e.ended, e.unsynced == 0 && !e.inherited:
		return nil
	case e.failed:
		return *l.failure.Load()
	}

	upTo := l.changes
	e.syncingSize = e.size
	l.mu.Unlock()
	err := f.Sync()
	l.mu.Lock()
	if err != nil {
		l.failLocked(e, err)
		return err
	}

	// The fsync may have missed a change that overlapped it.
	e.unsynced, e.inherited, e.syncedSize = 0, false, e.syncingSize
	if e.last > upTo {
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
