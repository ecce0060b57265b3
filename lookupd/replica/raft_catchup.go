package replica

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/raftguard"
)

// This file joins a follower's log to the snapshot that precedes it.

// A logPosition identifies a log entry. Two logs that have the same position are equal up to it.
type logPosition struct{ index, term uint64 }

// excludes reports whether a log that has the entry p cannot have other, which is no later than p.
func (p logPosition) excludes(other logPosition) bool {
	return other.term > p.term || other.index == p.index && other.term != p.term
}

// advanceBase records that a snapshot covers the entries up to p.
func (l *raftLog) advanceBase(p logPosition) {
	for {
		old := l.base.Load()
		if old != nil && old.index >= p.index || l.base.CompareAndSwap(old, &p) {
			return
		}
	}
}

// skipCovered removes from a leader's request the entries that a snapshot has replaced in this log.
//
// Raft looks for the request's previous entry only in the log, unless that entry is its last one. After a
// lost response, it would therefore reject the repeated request and all earlier ones, and receive the same
// snapshot forever. skipCovered compares the request with the snapshot instead, and clears the previous
// entry, so that Raft omits its own check. It invents no entry, so none can be replicated.
func (l *raftLog) skipCovered(req *raft.AppendEntriesRequest) {
	base := l.base.Load()
	if base == nil || req.PrevLogEntry > base.index {
		return
	}
	if err := l.GetLog(max(req.PrevLogEntry, 1), new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		return
	}

	covered := min(base.index-req.PrevLogEntry, uint64(len(req.Entries)))
	last := logPosition{req.PrevLogEntry, req.PrevLogTerm}
	if covered > 0 {
		last = logPosition{req.Entries[covered-1].Index, req.Entries[covered-1].Term}
	}

	// A request that ends before the base cannot be verified. Every leader has these committed entries,
	// unless old copies of the data were restored. For that case, the response must not help to commit.
	couldCommit := covered > 0 && last.term == req.Term && last.index > req.LeaderCommitIndex
	switch {
	case last == *base:
		req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	case base.excludes(last):
		if last.index <= req.LeaderCommitIndex { // otherwise, the sender may be a deposed leader
			l.contradicted(last.index, l.applied()) // it reports the error as fatal
		}
		return
	case !couldCommit:
		req.LeaderCommitIndex = 0
	default:
		return
	}
	req.PrevLogEntry, req.PrevLogTerm, req.Entries = 0, 0, req.Entries[covered:]
}

// offer records a snapshot that Raft is about to install. It fails if the snapshot conflicts with an
// applied entry. It returns raftguard.ErrSnapshotRedundant if this member has the snapshot's entries,
// because Raft would move its applied index and its configuration back.
func (l *raftLog) offer(snapshot *raft.InstallSnapshotRequest) error {
	end := logPosition{snapshot.LastLogIndex, snapshot.LastLogTerm}
	var own raft.Log
	err := l.GetLog(end.index, &own)
	applied := l.applied()
	base := l.base.Load()
	covered := base != nil && end.index <= base.index
	switch {
	case err == nil && own.Term != end.term && end.index <= applied, covered && base.excludes(end):
		return l.contradicted(end.index, applied)
	case err == nil && own.Term == end.term, covered:
		return raftguard.ErrSnapshotRedundant
	}
	l.offered.Store(&end)
	return nil
}

// installed must be called after the state machine has restored the last offered snapshot.
func (l *raftLog) installed() error {
	end := *l.offered.Load()
	deleted, err := l.continueFrom(end)
	if deleted > end.index {
		// Raft still treats the deleted entry as its last one, and would reject all further
		// entries.
		err = fmt.Errorf("a snapshot replaced uncommitted log entries up to index %d, "+
			"and Raft cannot continue from it without a restart (hashicorp/raft#697); restart this member", deleted)
		l.fatal(err)
	}
	return err
}

// resume must be called before Raft starts. It completes an installation that was interrupted after the
// snapshot had been stored.
func (l *raftLog) resume() error {
	snapshots, err := l.snapshots.List()
	if err == nil && len(snapshots) > 0 {
		_, err = l.continueFrom(logPosition{snapshots[0].Index, snapshots[0].Term})
	}
	return err
}

// continueFrom makes the log continue the snapshot that ends at end. It deletes a log that ends before
// that entry or conflicts with it, and returns the last deleted index, or 0. Such entries may not be the
// cluster's and must never be replicated, but Raft would keep them (hashicorp/raft#697).
func (l *raftLog) continueFrom(end logPosition) (deleted uint64, err error) {
	last, err := l.LastIndex()
	if err != nil {
		return 0, err
	}
	var own raft.Log
	err = l.GetLog(end.index, &own)
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return 0, err
	}

	conflicts, endsBefore := err == nil && own.Term != end.term, last > 0 && last < end.index
	if conflicts || endsBefore {
		first, err := l.FirstIndex()
		if err == nil {
			err = l.LogCache.DeleteRange(first, last)
		}
		if err != nil {
			return 0, fmt.Errorf("delete the log entries replaced by a snapshot: %w", err)
		}
		deleted = last
	}
	l.advanceBase(end)
	return deleted, nil
}
