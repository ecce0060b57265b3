package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestNewLeaderDoesNotReclaimAnIncarnationWithoutARenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leases leases
		dead := incarnation{"n3", 1}
		now := time.Now()
		time.Sleep(time.Millisecond) // the caller reads the clock before the lease is first looked up
		if _, back := leases.status(dead, true, now); back {
			t.Error("an incarnation without a renewal counts as returned")
		}
		leases.renewed(dead)
		if _, back := leases.status(dead, true, time.Now()); !back {
			t.Error("an incarnation that renewed its lease does not count as returned")
		}
	})
}
