package queue

import (
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"nsqraft/nsqd/internal/datadir"
)

// The data directory is listed once at the start, for all queues. A listing for each queue would take
// quadratic time.

// segmentFileName matches a segment of a disk queue, or its checksum file.
var segmentFileName = regexp.MustCompile(`^(.+)\.diskqueue\.(\d{6,18})\.(dat|crc)$`)

// temporaryFileName matches the broker's temporary files that have a random number, and are therefore never
// reused. It is narrow, because the data directory may be the working directory of other programs.
var temporaryFileName = regexp.MustCompile(`^(nsqd\.(dat|policies\.json|probe)|.+\.(deferred|obsolete|read)\.dat)\.\d+\.tmp$`)

// listSegments returns the numbers of the segments in the data directory, by queue. It removes the temporary
// files, and the checksum files that have no segment. A crash leaves them behind, and so does a version of
// nsqd that does not know checksums. No queue is open yet.
func (e *queueEnv) listSegments() map[string][]int64 {
	dir := filepath.Clean(e.opts.DataPath)
	names, err := datadir.Names(dir)
	if err != nil {
		e.log.Warn("cannot list the data directory to remove unused files", "err", err)
		return nil
	}
	slices.Sort(names)
	segments := make(map[string][]int64)
	for _, name := range names {
		if strings.HasSuffix(name, ".tmp") && temporaryFileName.MatchString(name) {
			e.removeUnused(filepath.Join(dir, name))
		}
		parts := segmentFileName.FindStringSubmatch(name)
		if parts == nil {
			continue
		}
		if stem, isChecksums := strings.CutSuffix(name, ".crc"); !isChecksums {
			number, _ := strconv.ParseInt(parts[2], 10, 64) // cannot fail for 18 digits
			segments[parts[1]] = append(segments[parts[1]], number)
		} else if _, used := slices.BinarySearch(names, stem+".dat"); !used {
			e.removeUnused(filepath.Join(dir, name))
		}
	}
	return segments
}

func (e *queueEnv) removeUnused(path string) {
	if err := datadir.Remove(path); err != nil {
		e.log.Warn("cannot remove an unused file", "err", err)
	}
}
