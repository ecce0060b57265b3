package replica

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// raftSnapshots is the snapshot store passed to Raft. It records that the newest snapshot is unreadable,
// so that maintenance can replace it. A leader would otherwise try forever to send it to a follower.
type raftSnapshots struct {
	raft.SnapshotStore
	raft   atomic.Pointer[raft.Raft] // nil while Raft starts
	damage atomic.Pointer[error]     // nil if none is known
}

// List implements raft.SnapshotStore. It fails if the newest snapshot is missing, because the log may no
// longer continue an older one. While damage is known, it fails without reading the disk.
func (s *raftSnapshots) List() ([]*raft.SnapshotMeta, error) {
	if damage := s.damage.Load(); damage != nil {
		return nil, *damage
	}
	var newest uint64 // the index of Raft's newest snapshot; 0 if it has none or is still starting
	if r := s.raft.Load(); r != nil {
		newest = snapshotIndex(r)
	}
	list, err := s.SnapshotStore.List()
	lacksNewest := newest > 0 && (len(list) == 0 || list[0].Index < newest)
	if err == nil && lacksNewest {
		err = fmt.Errorf("the snapshot at index %d is missing, or its metadata is damaged", newest)
	}
	if err != nil {
		s.damage.Store(&err)
		return nil, err
	}
	return list, nil
}

// Open implements raft.SnapshotStore.
func (s *raftSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.SnapshotStore.Open(id)
	if err != nil {
		s.damage.Store(&err)
	}
	return meta, state, err
}
