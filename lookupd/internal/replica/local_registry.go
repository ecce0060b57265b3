package replica

import (
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// A localRegistry is this member's copy of the registry. It is restored from disk and then updated
// from the log. It keeps its recent hashes for comparison with other members.
type localRegistry struct {
	registry    *fsm.Registry
	machine     *fsm.Machine
	fatal       func(error)
	hashes      hashHistory
	tombstones  *tombstoneTimes
	changes     changeIndex
	viewChanged broadcast // notified when the view changes
}

func newLocalRegistry(tombstoneLifetime time.Duration, now time.Time, fatal func(error)) *localRegistry {
	r := &localRegistry{registry: fsm.New(), fatal: fatal, tombstones: newTombstoneTimes(tombstoneLifetime, now)}
	r.machine = fsm.NewMachine(r.registry, fsm.Hooks{
		Verify: raftguard.Verify, Fatal: r.cannotApply, Applied: r.applied, Tombstoned: r.tombstones.record,
		Applying: func(index uint64, b *fsmpb.Batch) { r.changes.applying(index, b, r.view()) },
		Restored: func() {
			r.tombstones.restore()
			r.changes.restored()
		},
	})
	return r
}

// view returns the current state. It never blocks.
func (r *localRegistry) view() *fsm.View { return r.registry.View() }

// cannotApply reports a fatal error for an entry that the state machine rejects. It runs on
// Raft's goroutine and does not return, because Raft must not apply the next entry.
func (r *localRegistry) cannotApply(err error) {
	if errors.Is(err, fsm.ErrUnknownKind) || errors.Is(err, raftguard.ErrLaterVersion) {
		err = storage.Unusable("a replicated Raft log entry", err)
	}
	r.fatal(err)
	runtime.Goexit()
}

// applied is called after each entry, on Raft's goroutine.
func (r *localRegistry) applied(index uint64) {
	r.hashes.record(index, r.view().Hash())
	r.viewChanged.notify()
}

// changed returns a channel that is closed at the first view newer than v.
func (r *localRegistry) changed(v *fsm.View) <-chan struct{} {
	moved := r.viewChanged.wait()
	if r.view() != v {
		return closedChannel
	}
	return moved
}

var closedChannel = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// restore rebuilds the state that this member had applied before it stopped: it loads the newest
// snapshot and replays the log up to the commit mark. It returns the number of replayed bytes.
// Raft delivers the same entries again once it learns that they are committed, and the state
// machine skips them. path is the data directory, for error messages.
func (r *localRegistry) restore(store *storage.Store, path string, log hclog.Logger) (replayed int64, err error) {
	snapshots, err := store.Snapshots.List()
	if err != nil {
		return 0, fmt.Errorf("list snapshots: %w", err)
	}
	// Only the newest snapshot, which is first in the list, is tried. An older one may be useless, because compaction
	// may have deleted the log entries between the two.
	if len(snapshots) > 0 {
		meta, rd, err := store.Snapshots.Open(snapshots[0].ID)
		if err == nil {
			err = errors.Join(r.registry.Restore(rd), rd.Close())
		}
		if err != nil {
			return 0, storage.Unusable("snapshot "+snapshots[0].ID, err)
		}
		// The index in the metadata can be ahead of the registry's own index, because the snapshot of a forced recovery
		// may end with a log entry that the registry does not apply.
		r.registry.Advance(meta.Index, meta.Term)
		log.Info("restored snapshot", "id", meta.ID, "index", meta.Index)
	}

	mark, err := store.Mark.Load()
	if err != nil {
		return 0, err
	}
	last, err := store.Log.LastIndex()
	if err != nil {
		return 0, fmt.Errorf("read the last log index: %w", err)
	}
	// A member that lacks entries which it has acknowledged must not start, because it would vote without them.
	if err := store.CheckComplete(path, snapshots, mark, last); err != nil {
		return 0, err
	}

	// The replay stops at the mark, because later entries may be uncommitted, and only Raft may deliver those.
	//
	// The log can end before the mark. CheckComplete has then verified that the snapshot covers the mark, so no entry
	// is left to replay.
	for index := r.view().Index() + 1; index <= min(mark, last); index++ {
		bytes, err := r.replay(store, index)
		if err != nil {
			return 0, storage.Unusable(fmt.Sprintf("log entry %d", index), err)
		}
		replayed += bytes
	}
	return replayed, nil
}

// replay applies the log entry at index in the same way as Raft would, and returns its size.
func (r *localRegistry) replay(store *storage.Store, index uint64) (bytes int64, err error) {
	var entry raft.Log
	if err := store.Log.GetLog(index, &entry); err != nil {
		return 0, err
	}
	bytes = int64(len(entry.Data))
	switch entry.Type {
	case raft.LogCommand:
		batch, err := fsm.Decode(entry.Data)
		if err != nil {
			return 0, err
		}
		r.registry.Apply(entry.Index, entry.Term, batch)
		r.applied(index)
	case raft.LogConfiguration:
		r.machine.StoreConfiguration(index, raft.Configuration{})
	}
	return bytes, nil
}
