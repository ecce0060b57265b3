package queue

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
)

// Distrust implements replication.Queues.
func (q *replicationQueues) Distrust(queue string, keys *idset.Set) {
	t, c := q.find(queue)
	if t == nil {
		return
	}
	s := t.backlog.store
	if c != nil {
		s = c.backlog.store
	}
	if s != nil {
		s.queue.Distrust(func(record []byte) bool {
			return keys.Has(idset.Key(MessageID(record[headerSize-len(MessageID{}):])))
		})
	}
}

var checksumFileName = regexp.MustCompile(`\.diskqueue\.\d{6,}\.crc$`)

// removeOrphanedChecksums removes the checksum files that have no segment. A crash leaves them behind,
// and so does a version of nsqd that does not know them. No queue is open yet.
func (e *queueEnv) removeOrphanedChecksums() {
	dir := filepath.Clean(e.opts.DataPath)
	names, err := datadir.Names(dir)
	if err != nil {
		e.log.Warn("cannot list the data directory to remove unused checksum files", "err", err)
		return
	}
	slices.Sort(names)
	for _, name := range names {
		stem, isChecksums := strings.CutSuffix(name, ".crc")
		if !isChecksums || !checksumFileName.MatchString(name) {
			continue
		}
		if _, used := slices.BinarySearch(names, stem+".dat"); used {
			continue
		}
		if err := datadir.Remove(filepath.Join(dir, name)); err != nil {
			e.log.Warn("cannot remove an unused checksum file", "err", err)
		}
	}
}
