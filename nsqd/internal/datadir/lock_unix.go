//go:build unix && !solaris && !aix

package datadir

import (
	"os"
	"syscall"
)

// flock locks f until it is closed. Upstream nsqd takes the same lock on the directory, so the
// two programs cannot use one data directory at the same time.
func flock(f *os.File) error {
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err != syscall.EINTR {
			return err
		}
	}
}

func funlock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }
