package replica

import (
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/replica/internal/storage"
)

// An applied entry is committed, and Raft never reverts it. An operator can, by restoring old
// copies of the data directories of a majority. The cluster then continues from that point and
// reuses indexes that a newer copy, or a member that kept running, has already applied. If that
// member skipped entries by index alone, its registry would diverge permanently.
//
// Raft detects the conflict only through terms, and the cluster may reach the same terms again.
// So the members also compare registry hashes; see comparison.

const (
	// oldCopyCause is the cause given in the error messages.
	oldCopyCause = "an old copy of a data directory was restored on this member or on the others"
	// divergedAdvice is the remedy. A majority must keep its data, or no leader could be elected.
	divergedAdvice = storage.StartEmptyAdvice + "; however, if a majority of the members exit with this error, keep their data: " +
		"stop the members that are still running, restart the majority, " +
		"then start the stopped members with empty data directories"
)

// A raftLog is the log store passed to Raft. Instead of truncating applied entries, it reports a
// fatal error.
type raftLog struct {
	*raft.LogCache
	applied func() uint64
	fatal   func(error)
	path    string // the data directory

	snapshots raft.SnapshotStore
	trailing  atomic.Int64 // maximum number of entries kept after a snapshot; see compactionLimit

	offered atomic.Pointer[logPosition] // the last entry of the snapshot that Raft received last
	// base is an entry that a snapshot covers, and after which the log lacks no entry. It is nil if there
	// is none.
	base atomic.Pointer[logPosition]
}

// DeleteRange implements raft.LogStore. Raft deletes a suffix that conflicts with the leader's
// log, or a prefix that a snapshot covers. A prefix never includes the last entry.
// Deleting a suffix that includes an applied entry is a fatal error. Of a prefix, DeleteRange
// deletes only the entries up to compactionLimit.
func (l *raftLog) DeleteRange(first, last uint64) error {
	end, err := l.LastIndex()
	if err != nil || end == 0 { // a snapshot has replaced all of it, see installed
		return err
	}
	if applied := l.applied(); last >= end && first <= applied { // a suffix with an applied entry
		return l.contradicted(first, applied)
	}
	if last < end { // a prefix
		if last, err = l.compactionLimit(first, last); err != nil || last < first {
			return err
		}
		var entry raft.Log
		if l.GetLog(last, &entry) == nil { // an entry in a gap precedes the base
			l.advanceBase(logPosition{entry.Index, entry.Term})
		}
	}
	return l.LogCache.DeleteRange(first, last)
}

// contradicted reports and returns the fatal error that the cluster's log conflicts at index with
// the entries that this member has applied.
func (l *raftLog) contradicted(index, applied uint64) error {
	err := fmt.Errorf("the log in %s conflicts with the cluster's log at entry %d, but this member has applied entry %d: %s; %s",
		l.path, index, applied, oldCopyCause, divergedAdvice)
	l.fatal(err)
	return err
}
