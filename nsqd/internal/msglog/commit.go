package msglog

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"runtime"
	"slices"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// Commit returns nil once all earlier appends are durable. Concurrent calls share an fsync. After an error, the
// appends stay in their streams, but a crash may undo them until a later commit succeeds.
func (l *Log) Commit() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.awaitUnlocking(max(l.lastAppend, 1)) // the first change is the creation of the log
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
		if r.upTo >= change { // otherwise that round began before the change, which needs the next one
			return r.err
		}
	}
	return nil
}

// runRoundUnlocking runs a round and wakes its waiters. No other round may be in progress.
func (l *Log) runRoundUnlocking() *round {
	r := &round{done: make(chan struct{})}
	l.running = r
	l.gatherUnlocking()

	// Writers that are ready to run can still join this round, which saves their own fsync. If there are none, this
	// returns at once.
	l.mu.Unlock()
	runtime.Gosched()
	l.writing.Lock()
	defer l.writing.Unlock()
	l.mu.Lock()

	began, publishes := time.Now(), l.group.take()
	err := l.commitUnlocking(r, l.failing || l.trimming || l.writer.isLong(l.config.Size))
	if errors.Is(err, errNoGrowth) { // the other file has the space for a snapshot
		err = l.commitUnlocking(r, true)
	}
	l.failing = err != nil
	if err != nil {
		r.err = fmt.Errorf("commit the message log: %w", err)
	}

	l.group.committed(publishes, began)
	l.config.Work.Committed()
	l.running = nil
	close(r.done)
	if l.roundEnded != nil {
		close(l.roundEnded)
		l.roundEnded = nil
	}
	return r
}

// A commit is the state that one round writes. It refers only to immutable bytes.
type commit struct {
	ended   []string
	streams []streamState
	small   []smallState
}

// A streamState has the positions of a stream, and the appends to at most one of its runs.
type streamState struct {
	stream           *Stream
	released, stored Position
	run              *Run // nil if there are no extents
	extents          []Extent
}

type smallState struct {
	name    string
	content []byte
}

// commitUnlocking commits all changes so far, and sets r.upTo. With snapshot, it begins a generation. l.writing is held.
func (l *Log) commitUnlocking(r *round, snapshot bool) error {
	if l.closed {
		return fs.ErrClosed
	}
	r.upTo = l.changes
	c := l.captureLocked(snapshot)
	l.writer.mayGrow = snapshot || l.free-l.owed > 3*l.config.Size+maxGrowth // a long generation must leave space for the spills

	l.mu.Unlock()
	err := l.prepare()
	if err == nil && snapshot {
		err = l.begin(c)
	} else if err == nil {
		err = l.writer.append(c)
	}
	l.mu.Lock()
	if err == nil && l.committed == 0 {
		err = l.callUnlocking(l.config.Claim)
	}
	if err != nil {
		return err
	}

	l.committed = r.upTo
	for _, s := range c.streams {
		if s.run != nil {
			s.run.logged = s.extents[len(s.extents)-1].end()
			s.stream.dropReleasedLocked()
		}
	}
	if snapshot {
		l.retireSmallLocked()
	}
	return nil
}

// begin starts a generation with the snapshot c. l.writing is held.
func (l *Log) begin(c commit) error {
	w := &l.writer
	w.sizing.Lock()
	l.mu.Lock()
	need := l.snapshotSizeLocked(0)
	l.reserved = min(l.reserved, need) // later appends must not count on space that is about to be freed
	trimming := l.trimming
	l.mu.Unlock()
	if trimming {
		w.other().shrink(max(need, l.config.Size/2))
	}
	err := w.clearOther(need, 3*l.config.Size+maxGrowth)
	l.noteCapacity()
	w.sizing.Unlock()

	if err != nil {
		return err
	}
	return w.begin(c)
}

// trim gives back the disk space that the snapshots of a backlog have taken. Only the obsolete file can be shortened,
// so both files need a generation. They keep the size of a generation without a backlog, or of the present snapshot.
func (l *Log) trim() {
	w := &l.writer
	w.sizing.Lock()
	l.mu.Lock()
	kept := max(l.snapshotSizeLocked(0), l.config.Size/2)
	l.mu.Unlock()
	oversized := max(w.files[0].size, w.files[1].size) > kept+maxGrowth
	w.sizing.Unlock()
	if !oversized {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.trimming = true
	for range FileNames {
		l.changes++
		l.awaitUnlocking(l.changes) // a failure keeps the space, and the next append repeats the round
	}
	l.trimming = false
}

// captureLocked returns the changes since the previous call. With snapshot, it returns everything instead.
func (l *Log) captureLocked(snapshot bool) (c commit) {
	p := l.pending
	l.pending = changed{}
	for _, s := range p.streams {
		s.pending = false
	}
	for _, s := range p.small {
		s.pending = false
	}
	if snapshot {
		p = changed{streams: slices.Collect(maps.Values(l.streams)), small: slices.Collect(maps.Values(l.small))}
	}

	c = commit{ended: p.ended, streams: make([]streamState, 0, len(p.streams))}
	for _, s := range p.streams {
		c.streams = s.appendStateLocked(c.streams, snapshot)
	}
	for _, s := range p.small {
		if !s.ended {
			c.small = append(c.small, smallState{s.name, s.content})
		}
	}
	return c
}

// snapshotSizeLocked returns an upper bound on the size of a log file with a snapshot, if the runs grow by n bytes.
func (l *Log) snapshotSizeLocked(n int64) int64 {
	records := l.live + n + l.tableBytes + l.smallBytes
	return firstBlock + records + records/64 + pageSize // the extra parts cover the headers, and some more small files
}

// prepare does what must be durable before a commit. l.writing is held.
func (l *Log) prepare() error {
	if !l.writer.ready {
		return l.writer.open() // also syncs the directory
	}
	if !l.dirChanged.Swap(false) {
		return nil
	}
	return l.SyncDir(l.config.Dir)
}

// endLocked records that recovery must ignore the earlier records with the name.
func (l *Log) endLocked(name string) {
	l.changes++
	l.pending.ended = append(l.pending.ended, name)
}
