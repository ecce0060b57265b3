//go:build system

package tcp

import (
	"syscall"
	"testing"
)

// raiseFileLimit raises the limit on open files to n or the hard limit, and returns the new limit.
func raiseFileLimit(t *testing.T, n uint64) int {
	t.Helper()
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Skip(err)
	}
	limit.Cur = min(n, limit.Max)
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Skip(err)
	}
	return int(limit.Cur)
}

// Each connection needs two file descriptors.
func TestIdleConnectionsUseLittleMemoryExhaustive(t *testing.T) {
	if testing.Short() {
		t.Skip("with -short")
	}
	const others = 200
	n := (raiseFileLimit(t, 40_000+others) - others) / 2
	if n < 5000 {
		t.Skipf("only %d connections are allowed", n)
	}
	wantLittleMemoryPerIdleConnection(t, n)
}
