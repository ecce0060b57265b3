package fsutil

import (
	"os"
	"syscall"
)

// SyncData flushes the data and the size of f to disk with fdatasync. It skips other metadata,
// so syncing a file that has not grown needs no metadata write.
func SyncData(f *os.File) error {
	for {
		if err := syscall.Fdatasync(int(f.Fd())); err != syscall.EINTR {
			return os.NewSyscallError("fdatasync "+f.Name(), err)
		}
	}
}
