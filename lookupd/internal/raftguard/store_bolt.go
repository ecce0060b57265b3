package raftguard

import (
	"errors"
	"fmt"
	"io/fs"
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
// After a failed fsync, the page cache may hold pages that no later sync would write, even if
// bbolt reuses them. OpenBolt drops them, so Raft reads only durable data.
func OpenBolt(path string) (*raftboltdb.BoltStore, error) {
	if err := fsutil.SyncAndEvict(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open raft store %s: %w", path, err)
	}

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
