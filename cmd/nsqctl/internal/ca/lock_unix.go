//go:build unix && !solaris && !aix

package ca

import (
	"os"
	"syscall"
)

// Lock waits until no other process holds the lock of the CA's directory, and returns the function
// that releases it. On a file system without flock(2), it does not wait.
func (a *Authority) Lock() (unlock func()) {
	dir, err := os.Open(a.Path("."))
	if err != nil {
		return func() {} // the next write reports the cause
	}
	syscall.Flock(int(dir.Fd()), syscall.LOCK_EX) // a single command must also work without locks
	return func() { dir.Close() }
}
