package queue

import (
	"path/filepath"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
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
