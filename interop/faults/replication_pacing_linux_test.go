package faults

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

// unpauseOverASlowLink unpauses a topic with a backlog of the given size, which then crosses a link
// of 4 MB/s once more. Publishes to another topic must succeed, and must not wait for that backlog.
// Their wait is measured in bytes on the link, which does not depend on the speed of the machine.
func unpauseOverASlowLink(t *testing.T, megabytes int) {
	const longestWait = 8 << 20
	s := newSite(t, noFailover)
	s.size = 100_000
	b, link := s.addRelayed(unlimited, "--copies=1")
	a := s.add("--copies-required=2")
	a.createQueues()
	a.post("/topic/pause?topic=t")
	s.awaitReplica(a, b)
	messages := megabytes * 10
	s.publish(a, messages)
	epoch := a.own().Epoch

	link.rate.Store(4_000_000)
	a.post("/topic/unpause?topic=t")
	// There is no overall timeout, because the speed depends on the machine. The last publish follows
	// the whole backlog.
	others := 0
	for depth := 0; depth < messages; others++ {
		depth = a.AwaitQueue("t/y", "receives more of the backlog", func(q harness.Queue) bool { return q.Depth > depth }).Depth
		before := link.forwarded.Load()
		a.Publish("other", "m")
		if waited := link.forwarded.Load() - before; waited > longestWait {
			t.Fatalf("a publish to another topic has waited for %d bytes on the link", waited)
		}
	}
	link.rate.Store(unlimited)
	if own := a.own(); !own.Complete || own.Epoch != epoch {
		t.Errorf("replication was interrupted after epoch %d: %+v", epoch, own)
	}
	s.awaitHeld(b, a, 2*messages+others) // the topic's last finishes have arrived
	s.takeOver(a, b)
	s.wantExactlyOnce()
}

func TestSlowLinkPacesATopicBacklog(t *testing.T) { unpauseOverASlowLink(t, 16) }
