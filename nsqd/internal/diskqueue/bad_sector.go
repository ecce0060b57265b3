package diskqueue

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// maxStrikes is the number of errors of a bad sector at one position after which the rest of the
// segment is skipped. A bad sector must not block the queue forever, but a transient error must not lose
// a segment.
const maxStrikes = 3

// errBadSector is wrapped by the error of a read that has failed maxStrikes times on a working device.
var errBadSector = errors.New("the file has a bad sector")

// badSector reports whether err, the result of a read, is an I/O error of that file alone. While the whole
// device is unreachable, every read fails, although no data is lost. The test is a synced write, because
// the page cache may answer a read.
func (q *Queue) badSector(err error) bool {
	if !errors.Is(err, syscall.EIO) {
		return false
	}
	name := q.name + ".diskqueue.probe.tmp"
	f, err := q.dir.Open(name, os.O_RDWR|os.O_CREATE)
	if err == nil {
		_, err = f.WriteAt([]byte{0}, 0)
		err = errors.Join(err, f.Sync(), f.Close(), q.dir.Remove(name))
	}
	return !errors.Is(err, syscall.EIO)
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
