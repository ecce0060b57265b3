package queue

import (
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/dustin/go-humanize"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/server/pacing"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/datapath"
)

// The channels of a topic share a body in memory, but each needs its own space in a file. On tmpfs that space is
// memory too, so the overflow to disk and the disk reserve would use up the memory that the messages need.

// smallTmpfsDivisor gives the part of the memory limit up to which a tmpfs keeps its disk reserve. The reserve and
// the messages that it covers then take at most a sixteenth of the limit.
const smallTmpfsDivisor = 32

// A dataVolume describes how the files of the data directory affect the memory limit. The zero value is a disk.
type dataVolume struct {
	inMemory bool // writing a message frees no memory
	large    bool // it is in memory, and too large for a disk reserve
}

// examineVolume describes the file system of dataPath, for a memory limit in bytes.
func examineVolume(fsys datadir.FS, dataPath string, limit int64) dataVolume {
	dir := filepath.Clean(dataPath)
	if !fsutil.InMemory(dir) {
		return dataVolume{}
	}
	size, err := fsys.TotalSpace(dir) // fails for a tmpfs without a size limit
	return dataVolume{inMemory: true, large: err != nil || size > limit/smallTmpfsDivisor}
}

// LimitTmpfs returns fsys, unless the data directory is on tmpfs and receives every message. Its files then count
// towards the memory limit, so the result is full when they take half of that limit, or all that the heap has left.
// An eighth always remains for the files, so that an ephemeral backlog cannot stop the channels that keep up.
//
// An nsqd that keeps messages only in memory has no such limit, because its shutdown must be able to write them.
func LimitTmpfs(fsys datadir.FS, o *options.Options) datadir.FS {
	gauge, dir := pacing.ProcessGauge(), filepath.Clean(o.DataPath)
	if gauge == nil || options.KeepsMessagesInMemory(o) || !fsutil.InMemory(dir) {
		return fsys
	}
	limit := gauge.Limit()
	return datadir.NewQuota(fsys, datadir.QuotaConfig{
		Dir: dir, Owns: datapath.IsOwnFile, Size: limit / 2,
		Room: func() int64 { return max(limit/8, marksFor(limit).transfer-gauge.Heap()) },
		// Ephemeral queues leave the other half of the eighth, between the marks drop and transfer.
		Measured: func(used int64) { gauge.SetFiles(max(used, limit/16)) },
		Full: fmt.Errorf("%w: --data-path is on tmpfs, where nsqd's files must fit in the size of the mount, and in half of its memory limit of %s "+
			"(less while ephemeral queues use that memory); put --data-path on a disk, or raise the lower of these limits", syscall.ENOSPC, humanize.IBytes(uint64(limit))),
	})
}
