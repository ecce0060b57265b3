package env

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"

	"nsqraft/internal/dirlist"
	"nsqraft/internal/localcluster"
)

// leastSnapshot is how large a snapshot has to be for half of it to be room enough for
// the log, which goes on.
const leastSnapshot = 2 << 20

// cramp leaves room on a node's disk for half a snapshot, and asks for one.
func cramp(ctx context.Context, p *localcluster.Process, disk *volume) (undo, bool, error) {
	if err := send(ctx, http.MethodPost, nodeOf(p), "/cluster/snapshot"); err != nil {
		return nil, false, err
	}
	size := newestSnapshot(p.Data)
	if size < leastSnapshot {
		return nil, false, fmt.Errorf("the snapshot has only %d bytes, too few to test running out of disk space", size)
	}
	free := func(context.Context) error { return disk.free() }
	if err := disk.fillBut(size / 2); err != nil {
		return free, false, err
	}
	// That it is refused, or fails, is right.
	err := send(ctx, http.MethodPost, nodeOf(p), "/cluster/snapshot")
	return free, err != nil, ctx.Err()
}

// newestSnapshot returns the bytes of the last snapshot in a node's data folder.
func newestSnapshot(data string) int64 {
	all, _ := dirlist.Match(filepath.Join(data, "snapshots"), "*-*-*") // a missing directory has none
	size, newest := int64(0), int64(0)
	for _, dir := range all {
		var term, index, at int64
		if n, _ := fmt.Sscanf(filepath.Base(dir), "%d-%d-%d", &term, &index, &at); n == 3 && at > newest {
			size, newest = bytesIn(dir), at
		}
	}
	return size
}

// Unfinished returns the bytes that a node's disk holds of snapshots that were begun and
// not finished.
func (e *Processes) Unfinished(node string) (size int64) {
	all, _ := dirlist.Match(filepath.Join(e.cluster.Process(node).Data, "snapshots"), "*.tmp") // a missing directory has none
	for _, dir := range all {
		size += bytesIn(dir)
	}
	return size
}

// bytesIn returns the size of all files in dir; what goes meanwhile has none.
func bytesIn(dir string) (size int64) {
	filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || err == nil && entry.IsDir() {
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
