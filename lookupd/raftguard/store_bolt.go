package raftguard

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"nsqraft/internal/fsutil"
)

// lockTimeout is how long OpenBolt waits for the file lock. It is long enough for a previous
// process that is exiting.
const lockTimeout = time.Second

// OpenBolt opens or creates the raft-boltdb file at path. It fails after one second if another
// process has the file open.
//
// Opening commits a transaction. After a failed fsync, the page cache may hold data that no later
// sync would write. The commit puts it on disk before Raft reads it and assumes that it is
// durable.
func OpenBolt(path string) (*raftboltdb.BoltStore, error) {
	store, err := raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout: lockTimeout,
			// Rebuild the free list at open instead of writing it with every commit, because it
			// is long after a log compaction.
			NoFreelistSync: true,
			FreelistType:   bbolt.FreelistMapType,
		},
	})
	if errors.Is(err, berrors.ErrTimeout) {
		return nil, fmt.Errorf("open raft store %s: another process is using it", path)
	}
	if err != nil {
		return nil, fmt.Errorf("open raft store %s: %w", path, err)
	}
	// bbolt syncs the file, but not its new directory entry.
	if err := fsutil.SyncDir(filepath.Dir(path)); err != nil {
		store.Close()
		return nil, fmt.Errorf("open raft store %s: %w", path, err)
	}
	return store, nil
}
