package replica

import (
	"testing"
	"time"
)

func TestNewLeaderDoesNotTakeADeadNodeForOneThatIsBack(t *testing.T) {
	var leases leases
	dead := incarnation{"n3", 1}
	now := time.Now()
	time.Sleep(time.Millisecond) // what decide does between its clock and the lease
	if _, back := leases.status(dead, true, now); back {
		t.Error("a life that this leader never heard of is back")
	}
	leases.renewed(dead)
	if _, back := leases.status(dead, true, time.Now()); !back {
		t.Error("a life that renewed its lease is not back")
	}
}
