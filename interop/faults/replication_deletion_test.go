package faults

import (
	"slices"
	"testing"

	"nsqraft/interop/internal/harness"
)

// loseWithBacklog destroys a primary that has messages in topics t and "other", and returns when its
// replica has noticed that.
func (s *site) loseWithBacklog(primary, replica *broker) {
	s.t.Helper()
	primary.CreateQueues("other/c")
	primary.Publish("other", "kept")
	s.publish(primary, 500)
	s.await("the channels are registered", harness.Named(harness.HTTPAddrs(s.registry.Nodes), "/channels?topic=t", channels...))
	primary.lose()
	s.awaitCopies(replica, "the primary is disconnected", func(c copiesStatus) bool { return !c.copyOf(primary).Connected })
}

// A queue is deleted or emptied between the loss of a primary and its failover.
func TestDeletionsReachTheCopyOfALostPrimary(t *testing.T) {
	t.Parallel()
	for command, c := range map[string]struct{ discarded, deleted []string }{
		"channel delete t y": {[]string{"y"}, []string{"y"}},
		"channel empty t y":  {[]string{"y"}, nil},
		"topic delete t":     {channels, channels},
	} {
		t.Run(command, func(t *testing.T) {
			s := newSite(t, "--takeover-after=0")
			a, b := s.pair("--copies=1")
			s.loseWithBacklog(a, b)
			s.wantNSQCtl(command+" --yes", 0)
			for _, channel := range c.discarded {
				s.recordDiscard(channel)
			}
			b.Kill() // the change is durable
			b.start()
			s.awaitCopies(b, "the copy is loaded", func(c copiesStatus) bool { return c.copyOf(a).Messages > 0 })
			b.post("/copies/take?id=" + a.id)
			b.AwaitQueue("other/c", "has its message", hasDepth(1))
			s.await("the failover is registered", harness.Listed(harness.HTTPAddrs(s.registry.Nodes), "other", b.HTTP))
			registered, err := harness.Names(s.registry.Nodes[0].HTTP, "/channels?topic=t")
			s.must(err)
			for _, channel := range c.deleted {
				if q, err := b.Queue("t/" + channel); err != nil || q.Name != "" || slices.Contains(registered, channel) {
					t.Errorf("channel %s has returned: the replica reports %+v, %v, and the registry %v", channel, q, err, registered)
				}
			}
			s.wantExactlyOnce()
		})
	}
}

func TestDeletionReportsACopyThatItCannotReach(t *testing.T) {
	s := newSite(t, "--takeover-after=0")
	a, b := s.pair("--copies=1")
	s.loseWithBacklog(a, b)
	b.Kill()
	c := s.add("--copies=1")
	c.createQueues()
	s.await("only the running nsqd is listed", harness.Listed(harness.HTTPAddrs(s.registry.Nodes), "t", c.HTTP))
	s.wantNSQCtl("channel delete t y --yes", 0, "warning: The copies on nsqd "+b.HTTP+" cannot be reached")
}
