package nsqtest

import (
	"testing"

	"nsqraft/internal/admin/ports"
)

// FreeAddress returns a reserved local address. It refuses connections except while the test
// listens on it.
func FreeAddress(t testing.TB) string {
	t.Helper()
	if l := loopbackOf(t); l != nil {
		return l.freeAddress()
	}
	addr, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}
