//go:build unix && !solaris && !aix

package main

import (
	"io/fs"
	"os"
	"syscall"
)

// lock tries to lock f until it is closed. taken is true if another process holds the lock.
// Both results are false if the file system does not support locks.
func lock(f *os.File) (locked, taken bool) {
	for {
		switch syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) {
		case syscall.EINTR:
		case syscall.EWOULDBLOCK:
			return false, true
		case nil:
			return true, false
		default:
			return false, false
		}
	}
}

// links returns the file's hard link count, or -1 if it is unknown.
func links(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Nlink)
	}
	return -1
}
