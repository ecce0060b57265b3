package session

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/lookupd/internal/testkit"
)

// An older version in the cluster would have to stop at a mutation it does not know.
func TestMembersOfAnEarlierVersionGetWhatTheyKnow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newTestServer(testkit.NewRegistry())
		v.reg.(*testkit.Registry).Supported = 1
		a := identified(t, v, 0)
		b := dial(t, v)
		b.Want(b.Send("  V1"+testkit.IdentifyAs(0)+"REGISTER t\nUNREGISTER t\n"), testkit.IdentifyResponse, "OK", "OK")
		b.wantLog("open hosta:4150:4151", "register t", "unregister t")
		a.Want(a.Send("PING\n"))
		if !a.Closed() {
			t.Error("the older connection is open, though its session has ended")
		}
		b.Close()
	})
}

// An nsqd that connects again takes its older session's place at once, though that
// connection is half dead; which ends it.
func TestReconnectedNsqdReplacesItsOlderSession(t *testing.T) {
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
			t.Error("the older connection is still open")
		}
		if n := v.sessions.Len(); n != 1 {
			t.Errorf("%d sessions are live, want 1", n)
		}
		newer.Close()
	})
}

// Two nsqds that announce one address stay listed, each with what it has.
func TestNsqdsWithOneAddressStayListed(t *testing.T) {
	body := func(hostname, instance string) string {
		return testkit.Identify(fmt.Sprintf(`{"broadcast_address":"a","hostname":%q,"instance":%q,"http_port":2,"tcp_port":1,"version":"v"}`, hostname, instance))
	}
	for _, tt := range []struct {
		name     string
		one, two string
		atOnce   bool // it is plain from the start that there are two
		nsqds    int
	}{
		{"cloned hosts", body("h", ""), body("h", ""), false, 2},
		{"two hosts", body("h", ""), body("i", ""), true, 2},
		{"two processes", body("h", "x"), body("h", "y"), true, 2},
		{"one process, and two names of this nsqlookupd", body("h", "x"), body("h", "x"), false, 1},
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
					t.Errorf("%d nsqds are said to share the address, want %d", len(got), tt.nsqds)
				}

				// What one has no more the other still has.
				one.Want(one.Send("UNREGISTER both\nUNREGISTER mine\n"), "OK", "OK")
				two.wantListed("both", "yours")

				// Now it is known that there are two: none hides the other.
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
