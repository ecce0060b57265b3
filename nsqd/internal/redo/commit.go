package redo

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// A Mark is a point in time before some writes.
type Mark struct{ failure *error }

// Mark returns the argument of the Commit for the writes that follow.
func (l *Log) Mark() Mark { return Mark{l.failure.Load()} }

// Commit returns nil once all writes between the mark and this call are durable. Concurrent calls share an fsync.
// After an error, the writes remain in their files, but a crash may undo them and a repair may zero them.
func (l *Log) Commit(since Mark) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.awaitUnlocking(l.changes)
	// A repair cannot restore writes that were not in the log yet, if the kernel has dropped them.
	if failure := l.failure.Load(); err == nil && failure != since.failure {
		return *failure
	}
	return err
}

// CommitAppends implements datadir.Journal for a covered file.
func (l *Log) CommitAppends(path string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[filepath.Base(path)]
	if e == nil { // it is synced or removed
		return l.awaitUnlocking(l.lastEnd)
	}
	return l.awaitAppendsUnlocking(e, e.last)
}

// awaitAppendsUnlocking is awaitUnlocking for a change of one file. It also reports a repair that has lost
// uncommitted writes, once.
func (l *Log) awaitAppendsUnlocking(e *entry, change uint64) error {
	if err := l.awaitUnlocking(change); err != nil {
		return err
	}
	if e.lostUncommitted {
		e.lostUncommitted = false
		return *l.failure.Load()
	}
	return nil
}

// await is awaitUnlocking with an urgency. Lingering lets the periodic changes of any number of files join the
// commits of other writers, or share one of their own.
func (l *Log) await(change uint64, u datadir.Urgency) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if u == datadir.Soon && l.committed < change {
		l.lingerUnlocking(change)
	}
	return l.awaitUnlocking(change)
}

// lingerUnlocking waits until the round of another caller has committed a change, but at most for Config.Linger.
func (l *Log) lingerUnlocking(change uint64) {
	timeout := time.NewTimer(l.config.Linger)
	defer timeout.Stop()
	for expired := false; !expired && l.committed < change; {
		if l.roundEnded == nil {
			l.roundEnded = make(chan struct{})
		}
		ended := l.roundEnded
		l.mu.Unlock()
		select {
		case <-ended:
		case <-timeout.C:
			expired = true
		}
		l.mu.Lock()
	}
}

// A round is one attempt to commit.
type round struct {
	upTo uint64        // the last change that it covers; guarded by Log.mu
	done chan struct{} // closed when err is final
	err  error
}

// awaitUnlocking returns when a change is committed, or a round that covers it has failed. If no round is in
// progress, the caller runs one for all waiters.
func (l *Log) awaitUnlocking(change uint64) error {
	for l.committed < change {
		r := l.running
		switch {
		case r != nil:
			l.mu.Unlock()
			<-r.done
			l.mu.Lock()
		case l.closed:
			return fs.ErrClosed
		default:
			r = l.runRoundUnlocking()
		}
		if r.upTo >= change { // otherwise that round took its batch before the change, which needs the next one
			return r.err
		}
	}
	return nil
}

// runRoundUnlocking runs a round and wakes its waiters. No other round may be in progress.
func (l *Log) runRoundUnlocking() *round {
	r := &round{done: make(chan struct{})}
	l.running = r

	// Writers that are ready to run can still join this round, which saves their own fsync. If there are none, this
	// returns at once.
	l.mu.Unlock()
	runtime.Gosched()
	l.mu.Lock()

	err := l.commitUnlocking(r)
	if _, noSpace := errors.AsType[growthError](err); noSpace { // a full round reuses the existing space
		l.requireFullLocked()
		err = l.commitUnlocking(r)
	}
	if err == nil {
		l.committed = r.upTo
		l.preserved = slices.DeleteFunc(l.preserved, func(w preservedWrite) bool { return w.change <= r.upTo })
	} else {
		// The batch's records are gone, so only an fsync of all files can still make its changes durable.
		r.err = fmt.Errorf("commit the redo log: %w", err)
		l.requireFullLocked()
	}
	l.config.Work.Committed()
	l.running = nil
	close(r.done)
	if l.roundEnded != nil {
		close(l.roundEnded)
		l.roundEnded = nil
	}
	return r
}

// commitUnlocking takes the pending batch, sets r.upTo to the batch's last change, and writes the batch to the log as
// one frame. The fsync of that frame is the commit. It is called and returns with mu held.
//
// The frame is completed under mu, so it describes all files at one moment. The I/O runs without mu, while writers
// fill the next batch.
func (l *Log) commitUnlocking(r *round) error {
	b := l.pending
	lastCommitted := l.committed
	table := l.tableBytes + l.smallBytes // an upper bound of the table's size in bytes
	// The next batch reuses the map b.bodies, which this round does not need.
	clear(b.bodies)
	l.pending = batch{frame: l.spare[:headerSize], bodies: b.bodies}
	r.upTo = l.changes

	// A direct write is committed as the new size of its file. The size is taken before prepare syncs the file, so it
	// never includes a byte that is not durable. It also omits e.partial, the first parts of a write that is still in
	// progress, because a commit must have all parts of that write or none.
	for _, e := range b.direct {
		e.direct = false
		if !e.ended { // a size after the end record would make recovery change the file again
			b.frame = appendRecord(b.frame, kindSize, e.name, e.size-e.partial)
		}
	}

	// A full round syncs all files, so it drops the records of the batch.
	if b.full {
		b.frame = b.frame[:headerSize]
	}
	// The frame begins a new generation in two cases: the current generation would exceed Config.Size, or the round is
	// full, so that recovery must not apply the earlier frames. The table does not count towards Config.Size, because
	// a large table would fill each generation at once.
	exceedsSize := l.writer.length+int64(len(b.frame)) > l.config.Size+table
	begins := b.full || exceedsSize
	if begins {
		// A generation starts with the table, so that it still describes all files after the earlier generations are
		// overwritten.
		for _, s := range l.small {
			b.frame = s.appendRecordLocked(b.frame)
		}
		for _, e := range l.entries {
			b.frame = appendRecord(b.frame, kindSize, e.name, e.size-e.partial)
		}
	}
	l.spare = b.frame // only the next round reuses it
	l.mu.Unlock()
	defer l.mu.Lock()

	// Recovery relies on the frame once it is durable. The files with direct writes and the directory are therefore
	// synced first. A new generation also needs the checkpoint of the generation that it overwrites.
	if err := l.prepare(b, begins); err != nil {
		return err
	}

	// The other log file reserves space for a table, so that a full round can commit even on a full disk.
	w := &l.writer
	w.reserve(w.other(), firstFrame+headerSize+table) // an error is ignored: the write that needs the space reports it
	if begins {
		l.begunAt = lastCommitted        // the next checkpoint must sync the changes up to lastCommitted
		return w.begin(b.frame, !b.full) // after a full round, recovery does not need the previous generation
	}
	if err := w.append(b.frame); err != nil {
		return err
	}
	// The checkpoint of the previous generation advances as this one fills, which spreads its fsyncs over time.
	filled := float64(w.length-table) / float64(l.config.Size)
	l.advanceCheckpoint(filled)
	return nil
}

// prepare syncs everything that must be durable before the frame of b, which may begin a generation.
func (l *Log) prepare(b batch, begins bool) error {
	if !l.writer.ready { // the claim comes first, because a start must know that it has to recover a commit
		if err := l.config.Claim(); err != nil {
			return err
		}
		if err := l.writer.open(); err != nil {
			return err
		}
	}

	var err error
	switch {
	case b.full:
		return l.syncAll()
	case begins: // the new generation overwrites the previous one, whose writes must be durable in their files
		err = l.completeCheckpoint()
	}
	if err == nil && len(b.direct) > 0 {
		err = forEach(b.direct, l.syncFile)
	}
	if err != nil {
		return err
	}
	// The directory comes last. syncFile skips a file that was removed meanwhile, so that removal must be durable.
	return l.syncDir()
}

// syncAll makes all files durable without the log.
func (l *Log) syncAll() error {
	l.endCheckpoint() // its work is repeated
	if err := l.repair(); err != nil {
		return err
	}
	if err := forEach(l.unsyncedEntries(math.MaxUint64), l.syncFile); err != nil {
		return err
	}
	return l.syncDir()
}

// Close syncs all files, and closes the log and Config.Work. No write may be in progress or follow. If it returns
// nil, the directory needs no recovery.
func (l *Log) Close() error {
	l.mu.Lock()
	l.closed = true
	running := l.running
	l.mu.Unlock()
	if running != nil {
		<-running.done
	}
	l.config.Work.Close()

	defer l.writer.close()
	err := l.syncAll()
	if err != nil { // the fsyncs may have revealed earlier failures, which a second pass repairs
		err = l.syncAll()
	}
	for _, e := range l.unsyncedEntries(math.MaxUint64) {
		l.closeRetained(e)
	}
	if err != nil || l.config.Lost() {
		return err
	}
	return storeAll(l.FS, l.config.Dir, l.smallContents())
}
