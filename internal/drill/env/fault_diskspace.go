package env

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/fsutil"
)

// minSnapshot is the minimum snapshot size in bytes. Half of it must be enough free space
// for the log to keep growing.
const minSnapshot = 2 << 20

// limitDiskSpace leaves free space for half a snapshot on p's disk, and then requests a snapshot.
func limitDiskSpace(ctx context.Context, p *localcluster.Process, disk *volume) (undo, bool, error) {
	if err := send(ctx, http.MethodPost, nodeOf(p), "/cluster/snapshot"); err != nil {
		return nil, false, err
	}
	size := newestSnapshot(p.Data)
	if size < minSnapshot {
		return nil, false, fmt.Errorf("the snapshot has only %d bytes, too few to test running out of disk space", size)
	}
	free := func(context.Context) error { return disk.free() }
	if err := disk.fillLeaving(size / 2); err != nil {
		return free, false, err
	}
	// The fault is verified if the snapshot is rejected or fails.
	err := send(ctx, http.MethodPost, nodeOf(p), "/cluster/snapshot")
	return free, err != nil, ctx.Err()
}

// newestSnapshot returns the size in bytes of the newest snapshot in a data directory.
func newestSnapshot(data string) int64 {
	all, _ := fsutil.Match(filepath.Join(data, "snapshots"), "*-*-*") // a missing directory has none
	size, newest := int64(0), int64(0)
	for _, dir := range all {
		var term, index, at int64
		if n, _ := fmt.Sscanf(filepath.Base(dir), "%d-%d-%d", &term, &index, &at); n == 3 && at > newest {
			size, newest = bytesIn(dir), at
		}
	}
	return size
}

// Unfinished returns the total size in bytes of a member's incomplete snapshots.
func (p *Processes) Unfinished(node string) (size int64) {
	all, _ := fsutil.Match(filepath.Join(p.cluster.Process(node).Data, "snapshots"), "*.tmp") // a missing directory has none
	for _, dir := range all {
		size += bytesIn(dir)
	}
	return size
}

// bytesIn returns the total size of the files in dir. Files deleted during the walk are
// ignored.
func bytesIn(dir string) (size int64) {
	filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error { // after an error, the size is a lower bound
		if errors.Is(err, fs.ErrNotExist) || (err == nil && entry.IsDir()) {
			return nil
		}
		if err != nil {
			return err
		}
		if info, err := entry.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}
