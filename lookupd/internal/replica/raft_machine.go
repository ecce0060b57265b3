package replica

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// A markedMachine is the state machine that Raft calls. It adds the commit mark to fsm.Machine.
//
// Raft does not store its commit index. After a restart without a leader, a member could therefore not tell
// which entries of its log are committed, and would serve an older state than before. The commit mark is a
// file with the highest applied index, and localRegistry.restore replays the log up to it. Each entry's index
// is stored before the entry is applied, so that a read never shows state that a restart could lose.
type markedMachine struct {
	*fsm.Machine
	mark             storage.CommitMark
	store            *raftguard.Store // shares a disk with the mark
	log              *raftLog
	marked           uint64 // highest index stored in the mark; owned by Raft's FSM goroutine
	fatal            func(error)
	snapshotDuration prometheus.Observer // seconds to write one snapshot
	checkSpace       func(size int64) error
}

// marked returns the FSM to pass to Raft. Call it after restore.
func (r *localRegistry) marked(store *storage.Store, log *raftLog, took prometheus.Observer) *markedMachine {
	return &markedMachine{
		Machine:          r.machine,
		mark:             store.Mark,
		store:            store.Log,
		log:              log,
		marked:           r.view().Index(),
		fatal:            r.fatal,
		snapshotDuration: took,
		checkSpace:       store.Dir.CheckSpace,
	}
}

// Apply implements raft.FSM. On the leader, proposer.apply receives its result, which is an fsm.Outcome.
func (m *markedMachine) Apply(entry *raft.Log) any {
	m.advanceMark(entry.Index)
	return m.Machine.Apply(entry)
}

// StoreConfiguration implements raft.ConfigurationStore. A membership change also advances the index of the
// view, so it needs the mark too.
func (m *markedMachine) StoreConfiguration(index uint64, c raft.Configuration) {
	m.advanceMark(index)
	m.Machine.StoreConfiguration(index, c)
}

// advanceMark advances the commit mark to index. It ignores lower indexes, which Raft replays after a
// restart.
func (m *markedMachine) advanceMark(index uint64) {
	if index <= m.marked {
		return
	}
	// Watch includes this write in stall detection. The disk may hang here first, and Raft's next
	// write may come only a second later, when a command has timed out and is retried.
	if err := m.store.Watch(func() error { return m.mark.Store(index) }); err != nil {
		m.fatal(err)
	}
	m.marked = index
}

// Restore implements raft.FSM, for a snapshot that the leader has sent.
func (m *markedMachine) Restore(snapshot io.ReadCloser) error {
	err := m.Machine.Restore(snapshot)
	if errors.Is(err, fsm.ErrSnapshotVersion) {
		// The leader would send the same format again, so only an upgrade lets this member catch up.
		m.fatal(storage.Unusable("the snapshot received from the leader", err))
	}
	if err != nil {
		return err
	}
	return m.log.installed()
}

// Snapshot implements raft.FSM.
func (m *markedMachine) Snapshot() (raft.FSMSnapshot, error) {
	snapshot, err := m.Machine.Snapshot()
	return measuredSnapshot{snapshot, m, m.log.base.Load()}, err
}

// A measuredSnapshot checks for free disk space before it writes, and records its duration.
type measuredSnapshot struct {
	raft.FSMSnapshot
	machine *markedMachine
	base    *logPosition // of the log when the snapshot was taken
}

var errSnapshotOvertaken = errors.New("a newer snapshot has arrived from the leader")

// Persist implements raft.FSMSnapshot. It encodes the registry twice. The first pass only measures the size,
// so that a snapshot never takes the disk space that the log needs.
func (s measuredSnapshot) Persist(sink raft.SnapshotSink) error {
	begun := time.Now()
	defer func() { s.machine.snapshotDuration.Observe(time.Since(begun).Seconds()) }()
	var size sizeSink
	err := s.FSMSnapshot.Persist(&size)
	if err == nil {
		err = s.machine.checkSpace(int64(size))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("cannot compact the Raft log until a snapshot succeeds: %w", err), sink.Cancel())
	}

	err = s.FSMSnapshot.Persist(sink)
	if err == nil && s.machine.log.base.Load() != s.base {
		// A snapshot from the leader was installed meanwhile, and has moved the base. Raft would nevertheless
		// record this older snapshot as its newest one. As a leader, it could then not continue from the
		// snapshot that it sends.
		return errSnapshotOvertaken
	}
	return err
}

// A sizeSink is a snapshot sink that counts the bytes and discards them.
type sizeSink int64

func (s *sizeSink) Write(p []byte) (int, error) { *s += sizeSink(len(p)); return len(p), nil }
func (s *sizeSink) Close() error                { return nil }
func (s *sizeSink) Cancel() error               { return nil }
func (s *sizeSink) ID() string                  { return "" }
