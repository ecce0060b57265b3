package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/fsutil"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/wal"
)

// A Store is the persistent state of a member. Its methods are safe for concurrent use. The
// exported fields do not change after Open; tests may wrap them before use.
type Store struct {
	Log       *raftguard.Store // Raft's log, term and vote
	Snapshots raft.SnapshotStore
	Mark      CommitMark
	Dir       Directory

	contiguousFrom uint64 // at startup, the log had no gaps from this index on; 0 if it was empty
	close          func() error

	identitySave sync.Mutex // serializes the writes of the identity; taken before identityMu

	identityMu sync.Mutex
	identity   Identity // as stored on disk
}

const (
	identityFile = "identity.json"
	logFile      = "raft.db"
	logDir       = "log"
	markFile     = "commit.mark"

	// dataFormat is the newest data directory format that this version reads.
	dataFormat = 2
)

// instanceKey stores the instance ID in the stable store too. This detects an identity file that
// was copied next to another log, or kept when the log was deleted.
var instanceKey = []byte("NsqraftInstance")

var currentTermKey = []byte("CurrentTerm") // Raft's

// Open opens or creates the data directory dir of the member with the ID node. The parameter store selects the log
// store (BoltDB or WAL), and Open migrates an existing log to it. Without enough disk space for the migration, Open
// logs a warning and keeps the current log store. The callback fail is called once, when the log can no longer be
// written. The observer took receives the duration of each append in seconds.
//
// Open verifies each file before anything relies on it. It checks the identity first, then raft.db with any log entries
// in it, then that these two belong together, and then the WAL. It repairs the effects of an interrupted write, such as
// a torn end of the WAL or a snapshot that lacks only its meta.crc. It does not repair other damage, and fails if the
// identity, raft.db or the WAL has any.
func Open(store LogStore, dir, node string, fail func(error), took prometheus.Observer, log hclog.Logger) (_ *Store, err error) {
	if err := store.Validate(); err != nil {
		return nil, err
	}

	defer func() { err = fsutil.ExplainPermission(err, dir) }()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	id, fresh, err := loadIdentity(dir, node) // fresh: the identity has just been created
	if err != nil {
		return nil, err
	}

	// bbolt trusts the content of its file, so the check must precede OpenBolt. boltFrom is the index from which the
	// entries in raft.db have no gaps, or 0 if there are none.
	boltFrom, err := checkLog(filepath.Join(dir, logFile))
	if err != nil {
		return nil, err
	}
	bolt, err := raftguard.OpenBolt(filepath.Join(dir, logFile))
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", filepath.Join(dir, logFile), err)
	}

	// The files are closed in reverse order, by Store.Close or after an error below. closeAll also closes those that
	// are added to closers later.
	closers := []func() error{bolt.Close}
	closeAll := func() error {
		var errs []error
		for i := len(closers) - 1; i >= 0; i-- {
			errs = append(errs, closers[i]())
		}
		return errors.Join(errs...)
	}
	defer func() {
		if err != nil {
			closeAll() // the first error is reported
		}
	}()

	// bindIdentity checks that raft.db belongs to this identity. That precedes opening the log, because a migration
	// must not change the log of another member.
	values := checksummedValues{bolt}
	if err := bindIdentity(values, id, dir, fresh); err != nil {
		return nil, err
	}
	opener := &logOpener{dir: dir, id: &id, bolt: values, boltFrom: boltFrom, free: fsutil.FreeSpace}
	entries, contiguousFrom, err := opener.open(store, log)
	if err != nil {
		return nil, err
	}
	inUse := LogStoreBoltDB // need not be the requested store, because a migration can be postponed
	if files, ok := entries.(*wal.Log); ok {
		inUse = LogStoreWAL
		closers = append(closers, files.Close)
	}
	if opener.postponed != nil {
		log.Warn("cannot migrate the raft log; keeping the current log store until the next start", "store", inUse, "err", opener.postponed)
	}
	log.Info("opened the raft log", "store", inUse, "member", node, "path", dir)

	onFailure := func(err error) {
		// The leader has sent an entry in a newer format. The disk is intact, and the remedy is an upgrade.
		if errors.Is(err, raftguard.ErrLaterVersion) {
			fail(Unusable("a replicated Raft log entry", err))
			return
		}
		fail(fmt.Errorf("the raft log can no longer be written, so this member cannot acknowledge writes: %w", err))
	}
	s := &Store{
		identity:       id,
		Log:            raftguard.NewStore(timedBackend{splitBackend{entries, values}, took, inUse}, dir, onFailure),
		contiguousFrom: contiguousFrom,
		close:          closeAll,
	}

	// An interrupted writeIdentity leaves temporary files. They only waste space, so errors are ignored.
	if leftovers, err := fsutil.Match(dir, identityFile+".*.tmp"); err == nil {
		for _, path := range leftovers {
			os.Remove(path)
		}
	}

	snapshots, err := openSnapshots(dir, log.Named("snapshot"))
	if err != nil {
		return nil, err
	}
	s.Snapshots = snapshots
	mark, err := openMark(filepath.Join(dir, markFile))
	if err != nil {
		return nil, err
	}
	closers = append(closers, mark.Close)
	s.Mark = mark

	if s.Dir, err = watchDirectory(dir, inUse, snapshots, log); err != nil {
		return nil, err
	}
	// If node differs from the stored member ID, s.rename replaces that ID, or fails if the member has any Raft state.
	// It comes last, because it looks for that state in the log and the snapshots.
	if err := s.rename(dir, node); err != nil {
		return nil, err
	}
	return s, nil
}

// Close closes the files. Raft must have stopped.
func (s *Store) Close() error { return s.close() }

// timedBackend measures the appends to the log.
type timedBackend struct {
	raftguard.Backend
	latency prometheus.Observer
	store   LogStore
}

// SyncsPerWrite is described at raftguard.Backend. bbolt syncs the data pages and then the meta
// page.
func (b timedBackend) SyncsPerWrite() int {
	if b.store == LogStoreBoltDB {
		return 2
	}
	return 1
}

func (b timedBackend) StoreLogs(logs []*raft.Log) error {
	begun := time.Now()
	defer func() { b.latency.Observe(time.Since(begun).Seconds()) }()
	return b.Backend.StoreLogs(logs)
}

// ResetUnfinishedBootstrap undoes a bootstrap that was killed after Raft wrote term 1 and before it
// wrote the configuration. Raft would otherwise treat that as existing state and never bootstrap.
// Resetting the term is safe: no other member has seen it, because the first election is for term
// 2.
func (s *Store) ResetUnfinishedBootstrap() error {
	term, err := s.Log.GetUint64(currentTermKey)
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read the term: %w", err)
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return fmt.Errorf("read the last log index: %w", err)
	}
	snapshots, err := s.Snapshots.List()
	unfinished := term == 1 && last == 0 && len(snapshots) == 0
	if err != nil || !unfinished {
		return err
	}
	return s.Log.SetUint64(currentTermKey, 0)
}

// Servers returns the servers of the latest stored Raft configuration. It returns nil if there is none. It does not
// report unreadable data, which the restore of the registry does.
func (s *Store) Servers() (servers []raft.Server) {
	var covered uint64 // by the newest snapshot
	if snapshots, _ := s.Snapshots.List(); len(snapshots) > 0 {
		servers, covered = snapshots[0].Configuration.Servers, snapshots[0].Index
	}
	last, _ := s.Log.LastIndex()
	for index := last; index > covered; index-- {
		var entry raft.Log
		if s.Log.GetLog(index, &entry) != nil {
			break
		}
		if entry.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(entry.Data).Servers
		}
	}
	return servers
}

// Memory returns a Store for a new instance of node that keeps all state in memory.
func Memory(node string) *Store {
	return &Store{
		Log:       raftguard.NewStore(raft.NewInmemStore(), "memory", func(error) {}),
		Snapshots: raft.NewInmemSnapshotStore(),
		Mark:      new(memoryMark),
		Dir:       noDirectory{},
		close:     func() error { return nil },
		identity:  newIdentity(node),
	}
}

// ProbeWrite rewrites a constant value, so that Log measures the current write latency.
func (s *Store) ProbeWrite() error { return s.Log.Set(instanceKey, []byte(s.Identity().Instance)) }
