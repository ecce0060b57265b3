package diskqueue

import (
	"errors"
	"fmt"

	"nsqraft/nsqd/internal/datadir"
)

// maxStrikes is the number of errors of a bad sector at one position after which the rest of the
// segment is skipped. A bad sector must not block the queue forever, but a transient error must not lose
// a segment.
const maxStrikes = 3

// errBadSector is wrapped by the error of a read that has failed maxStrikes times on a working device.
var errBadSector = errors.New("the file has a bad sector")

// badSector is datadir.IsBadSector for a file of the queue.
func (q *Queue) badSector(err error) bool {
	return err != nil && datadir.IsBadSector(q.dir.fs, err, q.dir.path(q.name+".diskqueue.probe.tmp"))
}

// retryRead calls read until it returns something other than the error of a bad sector, and at most
// maxStrikes times.
func (q *Queue) retryRead(read func() error) error {
	for strikes := 1; ; strikes++ {
		if err := read(); !q.badSector(err) {
			return err
		} else if strikes == maxStrikes {
			return fmt.Errorf("%w: %w", errBadSector, err)
		}
	}
}
