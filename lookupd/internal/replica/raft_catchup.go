package replica

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
)

// This file joins a follower's log to the snapshot that precedes it.
//
// A snapshot from the leader can arrive late or twice, and it replaces entries to which the leader's requests
// still refer. Raft handles these cases badly: it installs a snapshot that it already has, keeps entries that
// conflict with the snapshot, and rejects requests that overlap it.
//
// The base (raftLog.base) is the position up to which a snapshot has replaced the log. It only advances, all
// entries up to it are committed, and the log lacks no entry after it.
//
// A placeholder in the log for the snapshot's last entry would also satisfy Raft's check, but this member
// could later replicate that invented entry as a leader. See "Catching up by snapshot" in lookupd/DESIGN.md.

// A logPosition identifies a log entry. Two logs that have the same position are equal up to it.
type logPosition struct{ index, term uint64 }

// excludes reports whether a log that has the entry p cannot have other, which is no later than p.
func (p logPosition) excludes(other logPosition) bool {
	// The terms in a log never decrease, and a log has one entry at each index.
	return other.term > p.term || (other.index == p.index && other.term != p.term)
}

// advanceBase records that a snapshot covers the entries up to p. It never moves the base back, although a
// compaction and an installation can call it concurrently.
func (l *raftLog) advanceBase(p logPosition) {
	for {
		old := l.base.Load()
		alreadyCovered := old != nil && old.index >= p.index
		if alreadyCovered || l.base.CompareAndSwap(old, &p) {
			return
		}
	}
}

// skipCovered removes from a leader's request the entries that a snapshot has replaced in this log.
//
// A request names the entry that precedes its entries, and Raft checks that this member has that previous entry. Raft
// does not find an entry that a snapshot has replaced, unless it is the member's very last entry. After a lost
// response, Raft would therefore reject the repeated request, and the leader would send the same snapshot forever.
// skipCovered compares the request with the snapshot instead. It then clears the previous entry, so that Raft omits its
// own check.
//
// A changed request never makes this member commit an entry that has not been compared with the leader's log.
func (l *raftLog) skipCovered(req *raft.AppendEntriesRequest) {
	base := l.base.Load() // the last entry that a snapshot has replaced
	if base == nil || req.PrevLogEntry > base.index {
		return // the request refers to no entry that a snapshot has replaced
	}
	// If the log still has the previous entry, Raft's own check works, and the request stays unchanged. Any read error
	// other than a missing entry is left to Raft too.
	//
	// A request that begins with entry 1 has no previous entry, and its PrevLogEntry is 0. Raft then looks up entry 1
	// to compare it with the request, so that entry is read instead.
	if err := l.GetLog(max(req.PrevLogEntry, 1), new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		return
	}

	// covered is the number of the request's entries that the snapshot covers. last is the last of them, or the
	// previous entry if there are none. It is the position that is compared with the base.
	covered := min(base.index-req.PrevLogEntry, uint64(len(req.Entries)))
	last := logPosition{req.PrevLogEntry, req.PrevLogTerm}
	if covered > 0 {
		last = logPosition{req.Entries[covered-1].Index, req.Entries[covered-1].Term}
	}

	if base.excludes(last) {
		// The sender's log conflicts with the snapshot, and Raft rejects the unchanged request. The conflict is
		// harmless if the entry at last is uncommitted, because the sender may be a deposed leader. If the sender has
		// committed that entry, two committed histories differ, and this member must stop.
		if last.index <= req.LeaderCommitIndex {
			l.contradicted(last.index, l.applied()) // it reports the error as fatal
		}
		return
	}

	if last == *base {
		// Both logs are equal up to the base, so the remaining entries continue this member's log. After the
		// request's last entry, this log may still differ from the leader's. The commit index is therefore limited
		// to that entry.
		req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
	} else {
		// The request ends before the base, so this member cannot tell whether the snapshot has the same entries. They
		// can differ: a leader that was restored from an old copy of its data reuses the indexes for new entries.
		//
		// A leader uses a successful response to commit an uncommitted entry of its own term. This member must not help
		// to commit an entry that it may lack, so such a request stays unchanged, and Raft rejects it.
		responseCouldCommit := covered > 0 && last.term == req.Term && last.index > req.LeaderCommitIndex
		if responseCouldCommit {
			return
		}
		// A success only lets the leader send the next entries, until a request reaches the base. No entry has been
		// verified, so the request must commit nothing on this member. Raft ignores a commit index of 0.
		req.LeaderCommitIndex = 0
	}

	// Raft now accepts the request without looking for a previous entry.
	req.PrevLogEntry, req.PrevLogTerm = 0, 0
	req.Entries = req.Entries[covered:]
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
	logMatches := err == nil && own.Term == end.term
	logConflicts := err == nil && own.Term != end.term
	switch {
	case logConflicts && end.index <= applied, covered && base.excludes(end):
		// A snapshot may replace uncommitted entries, but applied and covered entries are committed.
		return l.contradicted(end.index, applied)
	case logMatches, covered:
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

// continueFrom makes the log fit a snapshot whose last entry is at the position end, and makes end the base. It deletes
// the whole log if the log stops before end, or has an entry of another term at that index. The entries of such a log
// may not be the cluster's and must never be replicated, but Raft would keep them (hashicorp/raft#697). It returns the
// last deleted index, or 0 if it keeps the log.
//
// A log that has the entry at end is kept, because it equals the snapshot up to there. A log that begins after end is
// kept too, because its entries were appended after the snapshot.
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

	conflicts := err == nil && own.Term != end.term
	endsBefore := last > 0 && last < end.index // an empty log has nothing to delete
	if conflicts || endsBefore {
		first, err := l.FirstIndex()
		if err == nil {
			// This bypasses raftLog.DeleteRange, which refuses to delete the end of a log that has applied entries.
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
