package replica

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/defect"
	"nsqraft/internal/dirlist"
	"nsqraft/internal/diskspace"
	"nsqraft/internal/durable"
	"nsqraft/lookupd/raftguard"
	"nsqraft/lookupd/wal"
)

// Storage is the persistent state of a member. Tests and standalone members use MemoryStorage.
type Storage struct {
	identityMu   sync.Mutex
	identity     identity             // as stored on disk
	saveIdentity func(identity) error // writes the identity to disk

	log       *raftguard.Store // Raft's log, term and vote
	wholeFrom uint64           // at startup, the log had no gaps from this index on; 0 if it was empty
	snapshots raft.SnapshotStore
	makeRoom  func(size int64) error // checks the disk space for a snapshot; see errNoRoom
	mark      commitMark
	usage     func() (diskUsage, error) // nil in memory
	lost      func() bool               // the data directory was deleted or replaced since it was opened
	full      func() bool               // the last snapshot did not fit

	Close func() error
}

// identity is the permanent identity of a member. It is stored with the log, so a member that
// loses its log also loses its identity. It then rejoins as a new instance, and cannot vote twice
// in a term that it has forgotten.
type identity struct {
	// Format is the version of the whole data directory. Format 1 is stored as 0.
	Format int `json:"format,omitempty"`
	// MayMove allows the next start with LogStoreWAL to migrate the directory to format 2.
	MayMove  bool   `json:"may_move,omitempty"`
	Node     string `json:"node_id"`
	Instance string `json:"instance"`
	Cluster  string `json:"cluster_id"` // empty until the member belongs to one
	// WasReady records that the member has caught up at least once. Until then it has served no
	// lookups, and its stored registry may be incomplete.
	WasReady bool `json:"was_ready,omitempty"`
	// Recovering is the ID of the single-member cluster to force at the next start. Former is the
	// ID of the cluster before the last recovery. See recovery.go.
	Recovering string `json:"recovering,omitempty"`
	Former     string `json:"former_cluster_id,omitempty"`
}

// A commitMark stores the highest index that this member has applied. After a restart without a
// leader, the member therefore serves nothing older than it served before.
type commitMark interface {
	Load() (uint64, error)
	Store(index uint64) error
	Sync() error // makes the stored index survive a power failure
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

func newIdentity(node string) identity {
	if defect.Seeded && defect.On(defect.SameInstance) {
		return identity{Format: dataFormat, Node: node, Instance: "of-old-times"}
	}
	return identity{Format: dataFormat, Node: node, Instance: randomID(8)}
}

// randomID returns n random bytes in hexadecimal.
func randomID(n int) string {
	b := make([]byte, n)
	rand.Read(b) // never fails, says crypto/rand
	return hex.EncodeToString(b)
}

// OpenStorage is OpenStorageWith for LogStoreWAL.
func OpenStorage(dir, node string, fail func(error), took prometheus.Observer, log hclog.Logger) (_ *Storage, err error) {
	return OpenStorageWith(LogStoreWAL, dir, node, fail, took, log)
}

// OpenStorageWith opens or creates the data directory dir of node and migrates its log to
// store. Without enough disk space for that, it logs a warning and keeps the current store.
// fail is called once, when the log can no longer be written. took observes the duration of
// each append in seconds.
func OpenStorageWith(store LogStore, dir, node string, fail func(error), took prometheus.Observer, log hclog.Logger) (_ *Storage, err error) {
	if err := store.Validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	id, fresh, err := loadIdentity(dir, node)
	if err != nil {
		return nil, err
	}
	boltFrom, err := checkLog(filepath.Join(dir, logFile))
	if err != nil {
		return nil, err
	}
	bolt, err := raftguard.OpenBolt(filepath.Join(dir, logFile))
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", filepath.Join(dir, logFile), err)
	}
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
			closeAll()
		}
	}()
	values := sealedValues{bolt}
	if err := bindIdentity(values, id, dir, fresh); err != nil {
		return nil, err
	}
	opener := &logOpener{dir: dir, id: &id, bolt: values, boltFrom: boltFrom, free: diskspace.Free}
	entries, wholeFrom, err := opener.open(store, log)
	if err != nil {
		return nil, err
	}
	inUse := LogStoreBoltDB
	if files, ok := entries.(*wal.Log); ok {
		inUse, closers = LogStoreWAL, append(closers, files.Close)
	}
	if opener.postponed != nil {
		log.Warn("cannot migrate the raft log; keeping the current log store until the next start", "store", inUse, "err", opener.postponed)
	}
	log.Info("opened the raft log", "store", inUse, "member", id.Node, "path", dir)
	onFailure := func(err error) {
		if errors.Is(err, raftguard.ErrLaterVersion) {
			fail(unusable("a replicated Raft log entry", err))
			return
		}
		fail(fmt.Errorf("the raft log can no longer be written, so this member cannot acknowledge writes: %w", err))
	}
	s := &Storage{
		identity:  id,
		log:       raftguard.NewStore(timedBackend{splitLog{entries, values}, took, inUse}, dir, onFailure),
		wholeFrom: wholeFrom,
		Close:     closeAll,
	}
	if left, err := dirlist.Match(dir, identityFile+".*.tmp"); err == nil {
		for _, path := range left { // temporary files of an interrupted writeIdentity
			os.Remove(path)
		}
	}
	snapshots, err := openSnapshots(dir, log.Named("snapshot"))
	if err != nil {
		return nil, err
	}
	s.snapshots = snapshots
	mark, err := openMark(filepath.Join(dir, markFile))
	if err != nil {
		return nil, err
	}
	closers = append(closers, mark.Close)
	s.mark = mark
	return s, s.watch(dir, inUse, snapshots, log)
}

// watch sets up the detection of a deleted or replaced data directory. Once that happens, no file
// is written by path, because it would go into the replacement, which may be a backup.
func (s *Storage) watch(dir string, store LogStore, snapshots *snapshotStore, log hclog.Logger) error {
	names := []string{logFile, markFile}
	if store == LogStoreWAL {
		names = append(names, logDir, filepath.Join(logDir, wal.MarkFile))
	}
	files, err := durable.NoteFolder(dir, names...)
	if err != nil {
		return err
	}
	folder := &dataFolder{Folder: files, dir: dir, log: log}
	s.usage, s.lost, s.full = folder.usage, folder.lost.Load, folder.full.Load
	s.makeRoom = func(size int64) error {
		err := files.Check()
		if err == nil {
			err = snapshots.makeRoom(size)
		}
		folder.full.Store(errors.Is(err, errNoRoom))
		return err
	}
	s.saveIdentity = func(id identity) error {
		if err := files.Check(); err != nil {
			return err
		}
		return writeIdentity(dir, id)
	}
	return nil
}

// timedBackend measures the appends to the log.
type timedBackend struct {
	raftguard.Backend
	took  prometheus.Observer
	store LogStore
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
	defer func() { b.took.Observe(time.Since(begun).Seconds()) }()
	return b.Backend.StoreLogs(logs)
}

// MemoryStorage returns a Storage that keeps all state in memory.
func MemoryStorage(node string) *Storage {
	return &Storage{
		identity:     newIdentity(node),
		saveIdentity: func(identity) error { return nil },
		log:          raftguard.NewStore(raft.NewInmemStore(), "memory", func(error) {}),
		snapshots:    raft.NewInmemSnapshotStore(),
		makeRoom:     func(int64) error { return nil },
		lost:         func() bool { return false },
		full:         func() bool { return false },
		mark:         new(memoryMark),
		Close:        func() error { return nil },
	}
}

// cluster returns the ID of this member's cluster, or "" if it has not joined one.
func (s *Storage) cluster() string {
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	return s.identity.Cluster
}

// ownCluster returns the stored cluster ID, or a new random ID if there is none.
func (s *Storage) ownCluster() string {
	if id := s.cluster(); id != "" {
		return id
	}
	return randomID(16)
}

// setCluster durably sets the cluster ID.
func (s *Storage) setCluster(cluster string) error {
	return s.changeIdentity(func(id *identity) { id.Cluster = cluster })
}

// wasReady reports whether this member has been ready, now or before a restart.
func (s *Storage) wasReady() bool {
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	return s.identity.WasReady
}

// changeIdentity applies change to the identity and saves it. It holds the lock during the disk
// write, because blocking readers is better than reporting two different cluster IDs.
func (s *Storage) changeIdentity(change func(*identity)) error {
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	id := s.identity
	if change(&id); id == s.identity {
		return nil
	}
	if err := s.saveIdentity(id); err != nil {
		return err
	}
	s.identity = id
	return nil
}

// loadIdentity reads the identity in dir and checks that it belongs to node. If dir has no member
// data, it creates an identity and sets fresh.
func loadIdentity(dir, node string) (id identity, fresh bool, err error) {
	id, err = readIdentity(dir)
	if errors.Is(err, os.ErrNotExist) {
		for _, name := range []string{logFile, logDir} {
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
				return id, false, fmt.Errorf("%s contains a raft log but no %s, so the log's member is unknown; move the data directory away and start this member with an empty one", dir, identityFile)
			}
		}
		id = newIdentity(node)
		return id, true, writeIdentity(dir, id)
	}
	if err == nil && id.Node != node {
		err = fmt.Errorf("data directory %s belongs to member %s, but --node-id is %s", dir, id.Node, node)
	}
	return id, false, err
}

// DefaultNodeID returns the ID of a member that was started without --node-id: the ID stored
// in the data directory dir, or else hostname. If initialCluster lists hostname, the host is
// meant to be that member, and it never assumes another member's ID.
func DefaultNodeID(dir, hostname string, initialCluster []string) string {
	members, _ := parseMembers(initialCluster) // Options.Validate reports the error
	if _, listed := members[hostname]; listed || dir == "" {
		return hostname
	}
	id, err := readIdentity(dir)
	if err != nil {
		return hostname // OpenStorage creates the identity or reports the error
	}
	return id.Node
}

// readIdentity reads the identity in dir. It fails if this version does not support the
// directory's format.
func readIdentity(dir string) (id identity, err error) {
	path := filepath.Join(dir, identityFile)
	data, err := os.ReadFile(path)
	if err != nil {
		return id, fmt.Errorf("read identity: %w", err)
	}
	var later struct{ Format int } // a later format may have changed the other fields
	if json.Unmarshal(data, &later) == nil && later.Format > dataFormat {
		return id, unusable("data directory "+dir, fmt.Errorf("%w: it has format %d; this version supports up to %d", raftguard.ErrLaterVersion, later.Format, dataFormat))
	}
	if err := json.Unmarshal(data, &id); err != nil || id.Node == "" || id.Instance == "" {
		return id, fmt.Errorf("%s is damaged; move the data directory away and start this member with an empty one", path)
	}
	return id, nil
}

// writeIdentity replaces the identity file atomically.
func writeIdentity(dir string, id identity) error {
	data, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	if err := durable.WriteFile(filepath.Join(dir, identityFile), append(data, '\n')); err != nil {
		return fmt.Errorf("write identity: %w", err)
	}
	return nil
}

// bindIdentity checks that the stable store belongs to id. In a new, empty store it records the
// instance ID.
func bindIdentity(values raftguard.Backend, id identity, dir string, fresh bool) error {
	bound, err := values.Get(instanceKey)
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read the instance ID of the log: %w", err)
	}
	last, err := values.LastIndex()
	if err != nil {
		return fmt.Errorf("read the last log index: %w", err)
	}
	switch {
	case string(bound) == id.Instance:
		return nil
	case len(bound) == 0 && last == 0 && (fresh || id.Cluster == ""):
		return values.Set(instanceKey, []byte(id.Instance))
	default:
		return notTogether(dir, logFile)
	}
}

// notTogether returns the error for an identity file in dir that does not match the log called
// name.
func notTogether(dir, name string) error {
	return fmt.Errorf("%s and %s in %s do not belong together (the log was deleted or copied from elsewhere); move the data directory away and start this member with an empty one: it will catch up from the other members", identityFile, name, dir)
}

// forgetHalfBegun undoes a bootstrap that was killed after Raft wrote term 1 and before it wrote
// the configuration. Raft would otherwise treat that as existing state and never bootstrap.
// Resetting the term is safe: no other member has seen it, because the first election is for term
// 2.
func (s *Storage) forgetHalfBegun() error {
	term, err := s.log.GetUint64(currentTermKey)
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read the term: %w", err)
	}
	last, err := s.log.LastIndex()
	if err != nil {
		return fmt.Errorf("read the last log index: %w", err)
	}
	snapshots, err := s.snapshots.List()
	if err != nil || term != 1 || last > 0 || len(snapshots) > 0 {
		return err
	}
	return s.log.SetUint64(currentTermKey, 0)
}

// fileMark is a commitMark in a file.
type fileMark struct{ *durable.Mark }

func openMark(path string) (*fileMark, error) {
	m, err := durable.OpenMark(path)
	if err != nil {
		return nil, fmt.Errorf("open commit mark: %w", err)
	}
	return &fileMark{m}, nil
}

func (m *fileMark) Sync() error {
	if defect.Seeded && defect.On(defect.NoSync) {
		return nil
	}
	return m.Mark.Sync()
}

type memoryMark struct{ index atomic.Uint64 }

func (m *memoryMark) Load() (uint64, error)    { return m.index.Load(), nil }
func (m *memoryMark) Store(index uint64) error { m.index.Store(index); return nil }
func (m *memoryMark) Sync() error              { return nil }
