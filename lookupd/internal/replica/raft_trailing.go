package replica

import "github.com/hashicorp/raft"

const (
	// trailingLogs is the maximum number of entries kept after a snapshot, so that a briefly
	// absent member can catch up from the log.
	trailingLogs = 10240

	// trailingBytes is the amount of entry data that is kept even if the snapshot is smaller.
	trailingBytes = 1 << 20
)

// compactionLimit returns the highest index from first to last that compaction may delete, or
// first-1 for none. It keeps the newest entries up to the size of the newest snapshot. A member
// that lags further catches up faster from the snapshot.
func (l *raftLog) compactionLimit(first, last uint64) (uint64, error) {
	left := int64(trailingBytes)
	snapshots, err := l.snapshots.List()
	if err != nil {
		return 0, err
	}
	if len(snapshots) > 0 {
		left = max(left, snapshots[0].Size)
	}
	for range l.trailing.Load() {
		if last < first {
			break
		}
		var entry raft.Log
		if err := l.GetLog(last, &entry); err != nil {
			return 0, err
		}
		left -= int64(len(entry.Data))
		if left < 0 {
			break
		}
		last--
	}
	return last, nil
}
