package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/replica/internal/storage"
)

// snapshotTimeout limits how long Member.Snapshot waits.
const snapshotTimeout = 10 * time.Second

// repairInterval is the minimum time between two attempts to replace a damaged snapshot.
const repairInterval = 10 * time.Second

// maintenance maintains the data directory: it syncs the commit mark, triggers snapshots and measures
// disk usage.
type maintenance struct {
	// Read-only.
	raft       *raft.Raft
	snapshots  *raftSnapshots
	store      *storage.Store
	log        hclog.Logger
	memberSets func() map[string]uint32 // see storage.Identity.CommandSets
	key        func() []byte            // the current member key

	// Owned by the caller of tick.
	replayed int64     // log bytes replayed at startup and not yet in a snapshot
	repaired time.Time // of the last attempt to replace a damaged snapshot
	savedKey []byte    // the member key on disk

	snapshotting atomic.Bool                   // a requested snapshot is in progress
	used         atomic.Pointer[storage.Usage] // of the data path; nil: not measured
}

// tick performs the periodic maintenance. It is called once a second.
func (m *maintenance) tick() {
	if err := m.store.Mark.Sync(); err != nil {
		m.log.Error("cannot sync the commit mark to disk", "err", err)
	}
	m.measureDisk()
	m.saveMemberSets()
	m.saveKey()
	m.replaceDamagedSnapshot()
	if m.replayed+m.store.Log.LogBytes() > snapshotBytes {
		m.replayed = 0
		m.store.Log.ResetLogBytes()
		if err := m.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			m.log.Warn("cannot write a snapshot", "err", err)
		}
	}
}

// saveMemberSets stores the command sets of the other members. After a failure, the next tick tries again.
func (m *maintenance) saveMemberSets() {
	if sets := m.memberSets(); len(sets) > 0 {
		if err := m.store.SaveCommandSets(sets); err != nil {
			m.log.Debug("cannot record the versions of the other members on disk", "err", err)
		}
	}
}

// saveKey stores the member key if it has changed. After a failure, the next tick tries again.
func (m *maintenance) saveKey() {
	key := m.key()
	if bytes.Equal(key, m.savedKey) {
		return
	}
	if err := m.store.Log.Set(memberKeyKey, key); err != nil {
		m.log.Debug("cannot save the member key", "err", err)
		return
	}
	m.savedKey = key
}

// replaceDamagedSnapshot writes a snapshot if Raft could not read the newest one.
func (m *maintenance) replaceDamagedSnapshot() {
	damage := m.snapshots.damage.Load()
	if damage == nil || time.Since(m.repaired) < repairInterval {
		return
	}
	m.log.Error("cannot read the newest snapshot; writing a new one from memory; check this member's disk", "err", *damage)
	if err := m.raft.Snapshot().Error(); err != nil {
		m.log.Warn("cannot write a snapshot", "err", err)
	}
	m.repaired = time.Now()
	m.snapshots.damage.Store(nil) // also after a failure, because the read error may have been transient
}

// ErrSnapshotting means that a previously requested snapshot is still being written.
var ErrSnapshotting = errors.New("a snapshot is being written")

// snapshot writes a snapshot and returns the index of the newest one. See Member.Snapshot.
func (m *maintenance) snapshot(ctx context.Context) (uint64, error) {
	if !m.snapshotting.CompareAndSwap(false, true) {
		return 0, ErrSnapshotting
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	err := await(ctx, callbackFuture{m.raft.Snapshot(), func() { m.snapshotting.Store(false) }})
	switch {
	case ctx.Err() != nil:
		return 0, fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
	case err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot):
		return 0, err
	}
	return snapshotIndex(m.raft), nil
}

// snapshotIndex returns the index of the newest snapshot, 0 if there is none.
func snapshotIndex(r consensus) uint64 {
	index, err := strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64)
	if err != nil {
		panic("cannot parse last_snapshot_index in the raft statistics: " + err.Error())
	}
	return index
}

// measureDisk updates m.used. It can block on a stalled disk.
func (m *maintenance) measureDisk() {
	used, err := m.store.Dir.Usage()
	if err != nil {
		m.log.Debug("cannot measure the size of the data directory", "err", err)
		return
	}
	m.used.Store(&used)
}
