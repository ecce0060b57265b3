package fsm

import (
	"fmt"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"nsqraft/fsm/fsmpb"
)

var (
	_ raft.FSM                = (*Machine)(nil)
	_ raft.ConfigurationStore = (*Machine)(nil)
)

// Hooks are the callbacks of a Machine. Each may be nil.
type Hooks struct {
	// Verify validates the checksum of an entry before it is applied.
	Verify func(*raft.Log) error

	// Fatal is called for an entry that Verify or Decode rejects. If Fatal returns or is nil,
	// Apply panics, because a stopped member is safer than a diverged one.
	Fatal func(error)

	// Tombstoned is called with the timestamp of a batch that may set tombstones, and Restored is called when a
	// snapshot is about to replace the registry. Both are called before the new View is published, so no reader
	// sees a tombstone whose lifetime has not started. Neither may block.
	Tombstoned func(time int64)
	Restored   func()

	// Applying is called with each batch and its index, before the batch is applied. It must not block or modify
	// the batch.
	Applying func(index uint64, b *fsmpb.Batch)

	// Applied is called with the registry's index whenever a new View was
	// published. It must not block.
	Applied func(index uint64)
}

// A Machine runs a Registry as the state machine of hashicorp/raft, which calls all of its methods on one
// goroutine.
//
// A member may restore a snapshot and replay its log before it starts Raft, which then repeats those steps.
// The Machine keeps two invariants in spite of that:
//
//   - The registry's index never decreases, so reads never go back in time. The Machine skips each entry
//     and each snapshot that the registry already includes.
//   - Every later entry is applied. If that is impossible, the member stops, because it would diverge from
//     the others if it skipped the entry.
type Machine struct {
	registry *Registry
	hooks    Hooks
}

// NewMachine returns a Machine that applies entries to r. No other code may modify r while
// Raft is running.
func NewMachine(r *Registry, hooks Hooks) *Machine {
	return &Machine{registry: r, hooks: hooks}
}

// Apply implements raft.FSM. It applies the batch of a committed entry, publishes a new View and calls the
// hooks. It returns an Outcome, whose Status is zero if the registry already includes the entry. It panics
// if the entry is corrupt or needs a later version; see Hooks.Fatal.
func (m *Machine) Apply(entry *raft.Log) any {
	if entry.Index <= m.registry.index {
		return Outcome{Index: entry.Index}
	}

	// The entry is checked completely before the first change, because Registry.Apply cannot undo one.
	if m.hooks.Verify != nil {
		if err := m.hooks.Verify(entry); err != nil {
			m.fatal(entry, err)
		}
	}
	b, err := Decode(entry.Data)
	if err != nil {
		m.fatal(entry, err)
	}

	m.tombstoned(b)
	if m.hooks.Applying != nil {
		m.hooks.Applying(entry.Index, b)
	}
	out := m.registry.Apply(entry.Index, entry.Term, b)
	m.applied()
	return out
}

// tombstoned calls the Tombstoned hook, if there is one and b has a Tombstone mutation.
func (m *Machine) tombstoned(b *fsmpb.Batch) {
	isTombstone := func(mutation *fsmpb.Mutation) bool { return mutation.GetTombstone() != nil }
	if m.hooks.Tombstoned != nil && slices.ContainsFunc(b.Mutations, isTombstone) {
		m.hooks.Tombstoned(b.Time)
	}
}

// fatal reports that entry cannot be applied. It never returns.
func (m *Machine) fatal(entry *raft.Log, err error) {
	err = fmt.Errorf("apply entry %d of term %d: %w", entry.Index, entry.Term, err)
	if m.hooks.Fatal != nil {
		m.hooks.Fatal(err)
	}
	panic("fsm: " + err.Error())
}

// applied calls the Applied hook, if there is one, with the registry's index.
func (m *Machine) applied() {
	if m.hooks.Applied != nil {
		m.hooks.Applied(m.registry.index)
	}
}

// StoreConfiguration implements raft.ConfigurationStore. It only advances the registry's
// index, so that callers waiting for that index are released. The term is unchanged, because
// Raft does not provide it.
func (m *Machine) StoreConfiguration(index uint64, _ raft.Configuration) {
	if index <= m.registry.index {
		return
	}
	m.registry.Advance(index, m.registry.term)
	m.applied()
}

// Snapshot implements raft.FSM. It takes constant time, because the current View is immutable.
func (m *Machine) Snapshot() (raft.FSMSnapshot, error) {
	return snapshot{m.registry.View()}, nil
}

// Restore implements raft.FSM. It skips a snapshot that is not newer than the registry, so
// that a member's reads never go back in time.
func (m *Machine) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	sr, header, err := newSnapshotReader(rc)
	if err != nil {
		return err
	}
	// A registry at index 0 has applied nothing, and accepts any snapshot.
	if index := m.registry.index; index > 0 && header.GetIndex() <= index {
		return nil
	}
	if m.hooks.Restored != nil {
		m.hooks.Restored()
	}
	if err := m.registry.restore(sr, header); err != nil {
		return err
	}
	m.applied()
	return nil
}

// A snapshot is a View that Raft may store.
type snapshot struct {
	view *View
}

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.view.WriteSnapshot(sink); err != nil {
		sink.Cancel() // the write error is reported
		return err
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("close snapshot: %w", err)
	}
	return nil
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}
