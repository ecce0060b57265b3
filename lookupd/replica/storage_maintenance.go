package replica

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/replica/internal/storage"
)

// moveSet is the first command set whose members read data directories of format 2.
const moveSet = 5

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
	commandSet func() uint32            // the newest command set that all members support
	memberSets func() map[string]uint32 // see storage.Identity.CommandSets

	// Owned by the caller of tick.
	replayed int64     // log bytes replayed at startup and not yet in a snapshot
	repaired time.Time // of the last attempt to replace a damaged snapshot

	snapshotting atomic.Bool                   // a requested snapshot is in progress
	used         atomic.Pointer[storage.Usage] // of the data path; nil: not measured
}

// tick performs the periodic maintenance. It is called once a second.
func (u *maintenance) tick() {
	if err := u.store.Mark.Sync(); err != nil {
		u.log.Error("cannot sync the commit mark to disk", "err", err)
	}
	u.measureDisk()
	if u.commandSet() >= moveSet {
		if err := u.store.AllowMigration(); err != nil {
			u.log.Error("cannot record on disk that all members are upgraded", "err", err)
		}
	}
	if sets := u.memberSets(); len(sets) > 0 {
		if err := u.store.SaveCommandSets(sets); err != nil {
			u.log.Debug("cannot record the versions of the other members on disk", "err", err)
		}
	}
	u.replaceDamagedSnapshot()
	if u.replayed+u.store.Log.LogBytes() > snapshotBytes {
		u.replayed = 0
		u.store.Log.ResetLogBytes()
		if err := u.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
			u.log.Warn("cannot write a snapshot", "err", err)
		}
	}
}

// replaceDamagedSnapshot writes a snapshot if Raft could not read the newest one.
func (u *maintenance) replaceDamagedSnapshot() {
	damage := u.snapshots.damage.Load()
	if damage == nil || time.Since(u.repaired) < repairInterval {
		return
	}
	u.log.Error("cannot read the newest snapshot; writing a new one from memory; check this member's disk", "err", *damage)
	if err := u.raft.Snapshot().Error(); err != nil {
		u.log.Warn("cannot write a snapshot", "err", err)
	}
	u.repaired = time.Now()
	u.snapshots.damage.Store(nil) // also after a failure, because the read error may have been transient
}

// ErrSnapshotting means that a previously requested snapshot is still being written.
var ErrSnapshotting = errors.New("a snapshot is being written")

// snapshot writes a snapshot and returns the index of the newest one. See Member.Snapshot.
func (u *maintenance) snapshot(ctx context.Context) (uint64, error) {
	if !u.snapshotting.CompareAndSwap(false, true) {
		return 0, ErrSnapshotting
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	err := await(ctx, callbackFuture{u.raft.Snapshot(), func() { u.snapshotting.Store(false) }})
	switch {
	case ctx.Err() != nil:
		return 0, fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
	case err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot):
		return 0, err
	}
	return snapshotIndex(u.raft), nil
}

// snapshotIndex returns the index of the newest snapshot, 0 if there is none.
func snapshotIndex(r consensus) uint64 {
	index, err := strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64)
	if err != nil {
		panic("cannot parse last_snapshot_index in the raft statistics: " + err.Error())
	}
	return index
}

// measureDisk updates u.used. It can block on a stalled disk.
func (u *maintenance) measureDisk() {
	used, err := u.store.Dir.Usage()
	if err != nil {
		u.log.Debug("cannot measure the size of the data directory", "err", err)
		return
	}
	u.used.Store(&used)
}
