package session

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/lookupd/internal/testkit"
)

// The new session takes effect immediately. The half-open connection closes after two missed PINGs.
func TestReconnectedNSQDReplacesItsOlderSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newTestServer(testkit.NewRegistry())
		older := identified(t, v, 0)
		older.Want(older.Send("REGISTER deleted\nREGISTER kept\nPING\n"), "OK", "OK", "OK")
		newer := dial(t, v)
		newer.Want(newer.Send("  V1"+testkit.IdentifyAs(0)+"REGISTER kept\nPING\n"), testkit.IdentifyResponse, "OK", "OK")
		newer.wantListed("kept")
		for range 3 {
			time.Sleep(15 * time.Second)
			newer.Want(newer.Send("PING\n"), "OK")
			newer.wantListed("kept")
		}
		if !older.Closed() {
			t.Error("the older connection is open, want it closed")
		}
		if n := v.sessions.Len(); n != 1 {
			t.Errorf("%d sessions are live, want 1", n)
		}
		newer.Close()
	})
}

func TestNSQDsWithOneAddressKeepTheirOwnRegistrations(t *testing.T) {
	body := func(hostname, instance string) string {
		return testkit.Identify(fmt.Sprintf(`{"broadcast_address":"a","hostname":%q,"instance":%q,"http_port":2,"tcp_port":1,"version":"v"}`, hostname, instance))
	}
	for _, tt := range []struct {
		name     string
		one, two string
		atOnce   bool // IDENTIFY already shows that there are two nsqds
		nsqds    int
	}{
		{"cloned hosts", body("h", ""), body("h", ""), false, 2},
		{"two hosts", body("h", ""), body("i", ""), true, 2},
		{"two processes", body("h", "x"), body("h", "y"), true, 2},
		{"one process that connects by two names of this member", body("h", "x"), body("h", "x"), false, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newTestServer(testkit.NewRegistry())
				one, two := dial(t, v), dial(t, v)
				one.Want(one.Send("  V1"+tt.one+"REGISTER both\nREGISTER mine\nPING\n"), testkit.IdentifyResponse, "OK", "OK", "OK")
				time.Sleep(5 * time.Second)
				two.Want(two.Send("  V1"+tt.two+"REGISTER both\nREGISTER yours\nPING\n"), testkit.IdentifyResponse, "OK", "OK", "OK")
				if tt.atOnce {
					two.wantListed("both", "mine", "yours")
				} else {
					two.wantListed("both", "yours")
				}
				for range 8 {
					time.Sleep(10 * time.Second)
					one.Want(one.Send("PING\n"), "OK")
					two.wantListed("both", "mine", "yours")
					time.Sleep(5 * time.Second)
					two.Want(two.Send("PING\n"), "OK")
					two.wantListed("both", "mine", "yours")
				}
				if got := two.reg.View().Producer("a:1:2").Namesakes(); len(got) != tt.nsqds {
					t.Errorf("%d nsqds share the address, want %d", len(got), tt.nsqds)
				}

				// An UNREGISTER of one nsqd does not affect the other.
				one.Want(one.Send("UNREGISTER both\nUNREGISTER mine\n"), "OK", "OK")
				two.wantListed("both", "yours")

				// The member now knows that there are two nsqds, so a reconnect does not hide the other one.
				two.Close()
				two = dial(t, v)
				one.Want(one.Send("REGISTER mine\n"), "OK")
				two.Want(two.Send("  V1"+tt.two+"REGISTER yours\nPING\n"), testkit.IdentifyResponse, "OK", "OK")
				two.wantListed("mine", "yours")
				one.Close()
				two.Close()
			})
		})
	}
}
