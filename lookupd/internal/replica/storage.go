package replica

import (
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/lookupd/internal/replica/internal/storage"
)

// Storage is the persistent state of a member. Tests and standalone members use MemoryStorage.
type Storage struct {
	store *storage.Store

	// Close closes the files. Member.Close calls it.
	Close func() error
}

func newStorage(s *storage.Store) *Storage { return &Storage{store: s, Close: s.Close} }

// A LogStore selects where a member stores Raft log entries. The zero value means LogStoreWAL.
type LogStore = storage.LogStore

// The values of --raft-log-store.
const (
	LogStoreWAL    = storage.LogStoreWAL    // segment files: data directory format 2
	LogStoreBoltDB = storage.LogStoreBoltDB // raft-boltdb: data directory format 1
)

// OpenStorageWith opens or creates the data directory dir of node and migrates its log to
// store. Without enough disk space for that, it logs a warning and keeps the current store.
// fail is called once, when the log can no longer be written. took observes the duration of
// each append in seconds.
func OpenStorageWith(store LogStore, dir, node string, fail func(error), took prometheus.Observer, log hclog.Logger) (*Storage, error) {
	s, err := storage.Open(store, dir, node, fail, took, log)
	if err != nil {
		return nil, err
	}
	return newStorage(s), nil
}

// MemoryStorage returns a Storage that keeps all state in memory.
func MemoryStorage(node string) *Storage { return newStorage(storage.Memory(node)) }

// RevertStorage converts the data directory dir of a stopped member to the format that
// versions up to 0.3.0 read. After an interruption it can be repeated, or the member started.
func RevertStorage(dir string) error { return storage.Revert(dir) }

// DefaultNodeID returns the ID of a member that was started without --node-id: the ID stored
// in the data directory dir, or else hostname. If initialCluster lists hostname, the host is
// meant to be that member, and it never assumes another member's ID.
func DefaultNodeID(dir, hostname string, initialCluster []string) string {
	members, _ := parseMembers(initialCluster) // Options.Validate reports the error
	if _, listed := members[hostname]; listed || dir == "" {
		return hostname
	}
	id, err := storage.ReadIdentity(dir)
	if err != nil {
		return hostname // OpenStorageWith creates the identity or reports the error
	}
	return id.Node
}
