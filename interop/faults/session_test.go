package faults

import (
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// unregisterTimeout limits the time until an nsqd's UNREGISTER takes effect while one of its
// members is dead or unreachable. It is shorter than the grace period of that member's sessions.
const unregisterTimeout = 20 * time.Second

// TestNSQDUnregistersWhileAMemberIsDown kills a member, deletes a topic on two nsqds immediately,
// and stops them 5 s later. The dead member's sessions must not keep them listed, because a
// consumer that connected to them would recreate the topic.
func TestNSQDUnregistersWhileAMemberIsDown(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	nsqds := map[string]*harness.NSQD{}
	for _, which := range []string{"stock", "ours"} {
		nsqds[which] = harness.StartNSQDOf(t, which, harness.TCPAddrs(c.Nodes)...)
		c.Register(nsqds[which], "deleted-"+which, "kept-"+which)
	}
	victim := c.Without(c.Leader())[0]
	survivors := harness.HTTPAddrs(c.Without(victim))
	victim.Kill()
	killed := time.Now()
	for which, d := range nsqds {
		harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=deleted-"+which, "")
	}
	for which, d := range nsqds {
		harness.Eventually(t, unregisterTimeout, "the deleted topic has no producers", harness.Listed(survivors, "deleted-"+which))
		if err := harness.Listed(survivors, "kept-"+which, d.HTTP)(); err != nil {
			t.Error(err)
		}
	}
	time.Sleep(5*time.Second - time.Since(killed)) // by then the member's failure is detected
	for which, d := range nsqds {
		d.MustStop()
		harness.Eventually(t, unregisterTimeout, "the stopped nsqd is unregistered", harness.Listed(survivors, "kept-"+which))
	}
}

// TestNSQDUnregistersWhileOneOfItsLinksIsCut partitions an nsqd from one member, without closing
// the connection.
func TestNSQDUnregistersWhileOneOfItsLinksIsCut(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	link := harness.StartLink(t, c.Nodes[2].TCP)
	d := harness.StartNSQDOf(t, "ours", c.Nodes[0].TCP, c.Nodes[1].TCP, link.Addr)
	c.Register(d, "deleted", "kept")
	link.Cut()
	harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=deleted", "")
	all := harness.HTTPAddrs(c.Nodes)
	harness.Eventually(t, unregisterTimeout, "the deleted topic has no producers", harness.Listed(all, "deleted"))
	if err := harness.Listed(all, "kept", d.HTTP)(); err != nil {
		t.Error(err)
	}
}
