package faults

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestAbsentNSQD asks nsqctl, which has no memory of its own, for an nsqd that went: with
// messages and without, killed and in good order.
func TestAbsentNSQD(t *testing.T) {
	harness.SkipWithoutOurs(t)
	t.Parallel()
	c := harness.StartCluster(t)
	const gone = " disconnected unexpectedly."
	says := func(want bool, d *harness.NSQD) func() error {
		return func() error {
			if _, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes[:1]), "status"); strings.Contains(stdout, "nsqd "+d.HTTP+gone) != want {
				return fmt.Errorf("want %v in\n%s%s", want, stdout, stderr)
			}
			return nil
		}
	}
	killed, stopped, emptied := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...), harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...), harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	for _, d := range []*harness.NSQD{killed, stopped, emptied} {
		d.CreateTopic("orders")
		d.CreateChannel("orders", "c")
		d.Publish("orders", "message")
	}
	harness.Eventually(t, harness.SeenTimeout, "all are listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "orders", killed.HTTP, stopped.HTTP, emptied.HTTP))
	// A new topic keeps its messages until it knows its channels.
	harness.Eventually(t, harness.ReadyTimeout, "the message is in its channel", emptied.Channel("orders", "c", "1 message", func(c harness.ChannelState) bool { return c.Depth == 1 }))
	harness.MustSend(t, "POST", emptied.HTTP, "/channel/empty?topic=orders&channel=c", "")
	killed.Kill()
	stopped.MustStop()
	emptied.MustStop()
	for _, d := range []*harness.NSQD{killed, stopped} {
		harness.Eventually(t, harness.ReadyTimeout, "who left messages is missed", says(true, d))
	}
	killed.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "it is back", says(false, killed))
	killed.MustStop() // its message was in memory only
	for begun := time.Now(); time.Since(begun) < 8*time.Second; time.Sleep(time.Second) {
		for _, d := range []*harness.NSQD{killed, emptied} {
			if err := says(false, d)(); err != nil {
				t.Fatalf("who had nothing left is missed: %v", err)
			}
		}
	}
}
