package fsutil

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Evict drops the clean pages of f from the page cache, except those that are mapped or being read. Call it after
// an fsync.
//
// Linux reports a failed write once, and then treats its pages as clean. Reads return bytes that the disk lacks,
// and ext4 also loses later writes to these pages. Evict ends both effects, and needs no disk space.
func Evict(f *os.File) error {
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return &fs.PathError{Op: "fadvise", Path: f.Name(), Err: err}
	}
	return nil
}
