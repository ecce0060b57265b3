package interop

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestAbsentNSQD asks nsqctl, which has no memory of its own, for an nsqd that went: with
// messages and without, killed and in good order.
func TestAbsentNSQD(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	c := startCluster(t)
	const gone = " disconnected unexpectedly."
	says := func(want bool, d *nsqd) func() error {
		return func() error {
			if _, stdout, stderr := nsqctl(t, httpAddrs(c.nodes[:1]), "status"); strings.Contains(stdout, "nsqd "+d.http+gone) != want {
				return fmt.Errorf("want %v in\n%s%s", want, stdout, stderr)
			}
			return nil
		}
	}
	killed, stopped, emptied := startNSQDOf(t, "ours", tcpAddrs(c.nodes)...), startNSQDOf(t, "ours", tcpAddrs(c.nodes)...), startNSQDOf(t, "ours", tcpAddrs(c.nodes)...)
	for _, d := range []*nsqd{killed, stopped, emptied} {
		d.createTopic("orders")
		d.createChannel("orders", "c")
		d.publish("orders", "message")
	}
	eventually(t, seenTimeout, "all are listed", listed(httpAddrs(c.nodes), "orders", killed.http, stopped.http, emptied.http))
	// A new topic keeps its messages until it knows its channels.
	eventually(t, readyTimeout, "the message is in its channel", emptied.channel("orders", "c", "1 message", func(c channelState) bool { return c.Depth == 1 }))
	mustSend(t, "POST", emptied.http, "/channel/empty?topic=orders&channel=c", "")
	killed.Kill()
	stopped.stop()
	emptied.stop()
	for _, d := range []*nsqd{killed, stopped} {
		eventually(t, readyTimeout, "who left messages is missed", says(true, d))
	}
	killed.start()
	eventually(t, readyTimeout, "it is back", says(false, killed))
	killed.stop() // its message was in memory only
	for begun := time.Now(); time.Since(begun) < 8*time.Second; time.Sleep(time.Second) {
		for _, d := range []*nsqd{killed, emptied} {
			if err := says(false, d)(); err != nil {
				t.Fatalf("who had nothing left is missed: %v", err)
			}
		}
	}
}
