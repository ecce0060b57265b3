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

// listSegments returns the numbers of the segments in the data directory, by queue. It removes the checksum
// files that have no segment. A crash leaves them behind, and so does a version of nsqd that does not know
// them. No queue is open yet.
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
		parts := segmentFileName.FindStringSubmatch(name)
		if parts == nil {
			continue
		}
		if stem, isChecksums := strings.CutSuffix(name, ".crc"); !isChecksums {
			number, _ := strconv.ParseInt(parts[2], 10, 64) // cannot fail for 18 digits
			segments[parts[1]] = append(segments[parts[1]], number)
		} else if _, used := slices.BinarySearch(names, stem+".dat"); !used {
			if err := datadir.Remove(filepath.Join(dir, name)); err != nil {
				e.log.Warn("cannot remove an unused checksum file", "err", err)
			}
		}
	}
	return segments
}
