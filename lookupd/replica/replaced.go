package replica

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"nsqraft/internal/defect"
)

// What a member has applied was committed, and Raft never takes that back. Operators do:
// when old copies of data folders are put back on a majority, the cluster goes on from
// there, and later entries get the indexes of those that a newer copy, or a member that was
// never stopped, has applied already. To go by the index alone, and pass over what is
// applied, would make a member that answers another truth for ever.
//
// Raft notices only by the terms, and the cluster may have come to the same ones again. So
// the leader compares registries too: see compareHash.

const (
	// oldCopy is how that comes about.
	oldCopy = "an old copy of a data directory was restored on this member or on the others"
	// emptyTheFew is what to do: most have to keep what they have, or nobody could vote.
	emptyTheFew = startEmpty + "; however, if a majority of the members exit with this error, keep their data: stop the members that are still running, restart the majority, then start the stopped members with empty data directories"
)

// unchecked reports whether a defect is on that has to be found by its consequences, which
// these checks would prevent.
func unchecked() bool {
	return defect.Seeded && (defect.On(defect.SameInstance) || defect.On(defect.NoSync) || defect.On(defect.SkipEntries))
}

// A raftLog is the log as Raft gets it. It refuses to have cut off what this member has
// applied, and ends the process.
type raftLog struct {
	*raft.LogCache
	applied func() uint64
	fatal   func(error)
	path    string // of the data folder

	snapshots raft.SnapshotStore
	trailing  atomic.Int64 // entries that are kept behind a snapshot at the most, see spare

	// offered is the snapshot that the leader sent last.
	offered atomic.Pointer[raft.InstallSnapshotRequest]
}

// DeleteRange implements raft.LogStore. Raft deletes the end of the log where the leader has
// other entries, and the beginning, never up to the end, behind a snapshot.
func (l *raftLog) DeleteRange(first, last uint64) error {
	end, err := l.LastIndex()
	if err != nil || end == 0 { // a snapshot has replaced all of it, see installed
		return err
	}
	if applied := l.applied(); last >= end && first <= applied && !unchecked() {
		return l.contradicted(first, applied)
	}
	if last < end {
		if last, err = l.spare(first, last); err != nil || last < first {
			return err
		}
	}
	return l.LogCache.DeleteRange(first, last)
}

// contradicted ends the process: the cluster has other entries than this member has applied.
func (l *raftLog) contradicted(index, applied uint64) error {
	err := fmt.Errorf("the log in %s conflicts with the cluster's log at entry %d, but this member has applied entry %d: %s; %s", l.path, index, applied, oldCopy, emptyTheFew)
	l.fatal(err)
	return err
}

// offer looks at a snapshot that the leader is about to send.
func (l *raftLog) offer(snapshot *raft.InstallSnapshotRequest) error {
	l.offered.Store(snapshot)
	applied := l.applied()
	if snapshot.LastLogIndex > applied || unchecked() {
		return nil
	}
	var own raft.Log
	err := l.GetLog(snapshot.LastLogIndex, &own)
	if err == nil && own.Term != snapshot.LastLogTerm {
		return l.contradicted(snapshot.LastLogIndex, applied)
	}
	return nil // the same, or in a snapshot of this member's own
}

// installed is called when the state machine has taken over the snapshot that was
// offered last. Unless the log goes on from there, nothing in it is the cluster's any
// more, and must never be sent to another member. Raft would keep it (hashicorp/raft#697).
func (l *raftLog) installed() error {
	snapshot := l.offered.Load()
	var own raft.Log
	switch err := l.GetLog(snapshot.LastLogIndex, &own); {
	case err == nil && own.Term == snapshot.LastLogTerm:
		return nil
	case err != nil && !errors.Is(err, raft.ErrLogNotFound):
		return err
	}
	first, err := l.FirstIndex()
	if err != nil {
		return err
	}
	last, err := l.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	if err := l.LogCache.DeleteRange(first, last); err != nil {
		return fmt.Errorf("delete the log entries replaced by a snapshot: %w", err)
	}
	if last > snapshot.LastLogIndex {
		// Raft still takes the deleted entry for its last one, and would refuse all that follows.
		err := fmt.Errorf("a snapshot replaced uncommitted log entries up to index %d, and Raft cannot continue from it without a restart (hashicorp/raft#697); restart this member", last)
		l.fatal(err)
		return err
	}
	return nil
}
