//go:build unix

package diskqueue

import (
	"io/fs"
	"syscall"
)

// fileSize returns the size of a file in bytes. Unlike os.Stat, it allocates no FileInfo: opening a
// queue probes for files that usually do not exist, and nsqd opens thousands of queues at startup.
func fileSize(path string) (int64, error) {
	var stat syscall.Stat_t
	for {
		switch err := syscall.Stat(path, &stat); err {
		case nil:
			return stat.Size, nil
		case syscall.EINTR:
		default:
			return 0, &fs.PathError{Op: "stat", Path: path, Err: err}
		}
	}
}
