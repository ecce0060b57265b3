package harness

import (
	"testing"

	"nsqraft/interop/host"
)

// TestReservedAddressIsNotAllocatedAgain cycles through the whole port range, as another test binary
// would, while a test holds an address at which nothing listens.
func TestReservedAddressIsNotAllocatedAgain(t *testing.T) {
	held := FreeAddr(t)
	for range 3000 {
		addr, err := host.FreeAddress()
		if err != nil {
			t.Fatal(err)
		}
		if addr == held {
			t.Fatalf("the reserved address %s was allocated again", addr)
		}
	}
}
