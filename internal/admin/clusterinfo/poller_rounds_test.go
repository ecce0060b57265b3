package clusterinfo

import (
	"fmt"
	"net"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// The TCP check uses the address that an nsqd advertises now, not the first one that was seen.
func TestTCPCheckFollowsTheAdvertisedPort(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		const nsqd = "127.0.0.1:4151" // served by the fake network
		daemons := newFakeNet()
		daemons.lookupd("l:4161", "")
		daemons.nsqd(nsqd, 0)
		daemons.set(nsqd, "/config/drain", "false")
		listen := func() net.Listener {
			l, err := nsqtest.Listen(t)("127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Close() })
			return l
		}
		open, closed := listen(), listen()
		closed.Close()
		p := poll(t, daemons, PollerOptions{Lookupds: []string{"l:4161"}, Interval: 10 * time.Millisecond, Timeout: testTimeout})
		for _, l := range []net.Listener{closed, open, closed} {
			port := l.Addr().(*net.TCPAddr).Port
			daemons.set("l:4161", "/nodes", fmt.Sprintf(`{"producers":[{"broadcast_address":"127.0.0.1","tcp_port":%d,"http_port":4151}]}`, port))
			v := await(t, p, "the result for the new port", func(v *View) bool {
				n := v.Node(nsqd)
				return n != nil && n.TCPPort == port && (l == open || n.Deaf)
			})
			if l == open && v.Node(nsqd).Deaf {
				t.Fatal("the nsqd is reported as refusing connections at its open port")
			}
		}
	})
}
