package replica

import (
	"testing"

	"github.com/hashicorp/raft"
)

// snapshotsOf is a store with one snapshot of size bytes, or none if size is 0.
type snapshotsOf struct {
	raft.SnapshotStore
	size int64
}

func (s snapshotsOf) List() ([]*raft.SnapshotMeta, error) {
	if s.size == 0 {
		return nil, nil
	}
	return []*raft.SnapshotMeta{{Size: s.size}}, nil
}

// After a snapshot, the log keeps only the entries that are cheaper to send than the snapshot.
func TestCompactionLimitsTrailingEntriesByCountAndSize(t *testing.T) {
	const end = 20_000
	for _, tt := range []struct {
		name     string
		entry    int // bytes
		snapshot int64
		trailing int64
		first    uint64 // the first entry kept after a snapshot at end-100
	}{
		{"small entries", 50, 1 << 10, trailingLogs, end - 100 - trailingLogs + 1},
		{"batches", 64 << 10, 1 << 10, trailingLogs, end - 100 - 16 + 1},
		{"batches of a large registry", 64 << 10, 4 << 20, trailingLogs, end - 100 - 64 + 1},
		{"no snapshot yet", 64 << 10, 0, trailingLogs, end - 100 - 16 + 1},
		{"no followers", 50, 1 << 10, 0, end - 100 + 1},
	} {
		store := raft.NewInmemStore()
		data := make([]byte, tt.entry)
		for i := range uint64(end) {
			store.StoreLog(&raft.Log{Index: i + 1, Data: data})
		}
		cache, err := raft.NewLogCache(logCache, store)
		if err != nil {
			t.Fatal(err)
		}
		l := &raftLog{LogCache: cache, applied: func() uint64 { return end }, fatal: func(err error) { t.Error(err) }, snapshots: snapshotsOf{size: tt.snapshot}}
		l.trailing.Store(tt.trailing)
		if err := l.DeleteRange(1, end-100); err != nil {
			t.Fatal(err)
		}
		if first, err := l.FirstIndex(); first != tt.first || err != nil {
			t.Errorf("%s: the log begins at %d, want %d; %v", tt.name, first, tt.first, err)
		}
		if last, err := l.LastIndex(); last != end || err != nil {
			t.Errorf("%s: the log ends at %d, want %d; %v", tt.name, last, end, err)
		}
		// Raft may request the deletion of the kept entries again.
		if err := l.DeleteRange(tt.first, end-100); err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}
