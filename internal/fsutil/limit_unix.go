//go:build unix

package fsutil

import (
	"math"
	"syscall"
)

// OpenFileLimit returns the number of files that the process may have open, or 0 if that is unknown.
func OpenFileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}
