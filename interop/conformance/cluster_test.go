package conformance

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestRegistrationWithOneMemberIsVisibleOnAll registers an upstream nsqd with each member in turn,
// and with that member only.
func TestRegistrationWithOneMemberIsVisibleOnAll(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	for _, n := range c.Nodes {
		d := harness.StartNSQD(t, n.TCP)
		topic := "via-" + n.ID
		d.CreateTopic(topic)
		d.CreateChannel(topic, "archive")
		d.CreateChannel(topic, "metrics")

		harness.Eventually(t, harness.PropagationTimeout, "the topic is registered through "+n.ID, harness.Listed(all, topic, d.HTTP))
		harness.Eventually(t, harness.PropagationTimeout, "the channels are registered", harness.Named(all, "/channels?topic="+topic, "archive", "metrics"))
		harness.Eventually(t, harness.PropagationTimeout, "/nodes", func() error {
			return inNodes(all, d.HTTP, topic, false)
		})

		// Removals are replicated too: the UNREGISTER of a deleted topic, and the end of the
		// session when the nsqd stops.
		harness.MustSend(t, "POST", d.HTTP, "/channel/delete?topic="+topic+"&channel=metrics", "")
		d.CreateTopic("brief")
		harness.Eventually(t, harness.PropagationTimeout, "the second topic is registered", harness.Listed(all, "brief", d.HTTP))
		harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=brief", "")
		harness.Eventually(t, harness.PropagationTimeout, "the second topic is unregistered", harness.Listed(all, "brief"))
		d.MustStop()
		harness.Eventually(t, harness.PropagationTimeout, "the stopped nsqd is unregistered", harness.Listed(all, topic))
		harness.Eventually(t, harness.PropagationTimeout, "/nodes omits the stopped nsqd", func() error {
			for _, addr := range all {
				nodes, err := harness.NodesOf(addr)
				if err != nil {
					return err
				}
				if _, still := nodes[d.HTTP]; still {
					return fmt.Errorf("%s: /nodes still lists %s", addr, d.HTTP)
				}
			}
			return nil
		})
	}
	// The topic names remain, as in upstream NSQ.
	if err := harness.Named(all, "/topics", "brief", "via-n1", "via-n2", "via-n3")(); err != nil {
		t.Error(err)
	}
}

// TestNSQDRegisteredWithAllMembersIsListedOnce covers the usual configuration. Each member must
// list each nsqd once, because nsqadmin counts the rows.
func TestNSQDRegisteredWithAllMembersIsListedOnce(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	e := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("orders")
	e.CreateTopic("orders")
	d.CreateChannel("orders", "archive")
	harness.Eventually(t, harness.PropagationTimeout, "both nsqds are listed", harness.Listed(all, "orders", d.HTTP, e.HTTP))
	harness.Eventually(t, harness.PropagationTimeout, "/nodes", func() error {
		return errors.Join(inNodes(all, d.HTTP, "orders", false), inNodes(all, e.HTTP, "orders", false))
	})

	// The nsqd stays listed while it has one connection left.
	d.UseLookupds(c.Nodes[0].TCP, c.Nodes[1].TCP)
	w := harness.StartMonitor(t, c.Nodes, "/lookup?topic=orders", false, harness.AlwaysLists(d.HTTP, e.HTTP))
	d.UseLookupds(c.Nodes[1].TCP)
	d.CreateTopic("after")
	harness.Eventually(t, harness.PropagationTimeout, "a later topic is registered", harness.Listed(all, "after", d.HTTP))
	w.Stop(1)

	d.Kill()
	harness.Eventually(t, harness.PropagationTimeout, "the killed nsqd is unregistered", harness.Listed(all, "orders", e.HTTP))
}

// TestAdministrationIsReplicated creates and deletes names and sets a tombstone on one member at a
// time. Upstream nsqlookupds do not share these changes.
func TestAdministrationIsReplicated(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, c.Nodes[0].TCP)
	d.CreateTopic("orders")
	d.CreateTopic("other")
	harness.Eventually(t, harness.PropagationTimeout, "the first topic is registered", harness.Listed(all, "orders", d.HTTP))
	harness.Eventually(t, harness.PropagationTimeout, "the second topic is registered", harness.Listed(all, "other", d.HTTP))

	for i, n := range c.Nodes {
		topic := "made-" + n.ID
		harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic="+topic, "")
		harness.MustSend(t, "POST", n.HTTP, "/channel/create?topic="+topic+"&channel=archive", "")
		harness.Eventually(t, harness.PropagationTimeout, "channel created on "+n.ID, harness.Named(all, "/channels?topic="+topic, "archive"))
		other := c.Nodes[(i+1)%3]
		harness.MustSend(t, "POST", other.HTTP, "/channel/delete?topic="+topic+"&channel=archive", "")
		harness.Eventually(t, harness.PropagationTimeout, "channel deleted on "+other.ID, harness.Named(all, "/channels?topic="+topic))
		harness.MustSend(t, "POST", other.HTTP, "/topic/delete?topic="+topic, "")
		harness.Eventually(t, harness.PropagationTimeout, "topic deleted on "+other.ID, harness.Named(all, "/topics", "orders", "other"))
	}

	harness.MustSend(t, "POST", c.Nodes[1].HTTP, "/topic/tombstone?topic=orders&node="+d.HTTP, "")
	harness.Eventually(t, harness.PropagationTimeout, "the tombstone hides the nsqd", harness.Listed(all, "orders"))
	if err := harness.Listed(all, "other", d.HTTP)(); err != nil {
		t.Errorf("the tombstone also hides the nsqd for another topic: %v", err)
	}
	if err := inNodes(all, d.HTTP, "orders", true); err != nil {
		t.Error(err)
	}
}

// TestMembersReportTheSameClusterAndTransferLeadership compares /cluster on all members, and
// transfers the leadership during lookups.
func TestMembersReportTheSameClusterAndTransferLeadership(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("orders")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "orders", d.HTTP))

	leader := c.Leader()
	harness.Eventually(t, harness.PropagationTimeout, "all members report the same cluster and registry", func() error {
		for _, n := range c.Nodes {
			m, err := n.Membership()
			if err != nil {
				return err
			}
			if m.NodeID != n.ID || m.FailureTolerance != 1 || len(m.Members) != 3 {
				return fmt.Errorf("%s: %+v", n.ID, m)
			}
			if (m.Role == "leader") != (n == leader) {
				return fmt.Errorf("%s has the role %q, but the leader is %s", n.ID, m.Role, leader.ID)
			}
			for _, member := range m.Members {
				if c.Node(member.ID) == nil || !member.Voter || !member.Healthy {
					return fmt.Errorf("%s reports %+v, want a healthy voter", n.ID, member)
				}
			}
		}
		return c.Agree()
	})

	w := harness.StartMonitor(t, c.Nodes, "/lookup?topic=orders", false, harness.AlwaysLists(d.HTTP))
	next := c.Without(leader)[0]
	harness.MustSend(t, "POST", leader.HTTP, "/cluster/transfer?to="+next.ID, "")
	harness.Eventually(t, harness.PropagationTimeout, "leadership transferred", func() error {
		if l := c.Leader(); l != next {
			return fmt.Errorf("the leader is %s, want %s", l.ID, next.ID)
		}
		return nil
	})
	// A follower accepts the request too, and the target is optional.
	harness.MustSend(t, "POST", leader.HTTP, "/cluster/transfer", "")
	harness.Eventually(t, harness.PropagationTimeout, "leadership transferred away", func() error {
		if l := c.Leader(); l == next {
			return fmt.Errorf("%s is still the leader", l.ID)
		}
		return nil
	})
	w.Stop(1)
}

// inNodes returns an error unless /nodes on each of addrs lists the nsqd once, with topic and the
// given tombstone flag.
func inNodes(addrs []string, nsqd, topic string, tombstoned bool) error {
	for _, addr := range addrs {
		nodes, err := harness.NodesOf(addr)
		if err != nil {
			return err
		}
		p, ok := nodes[nsqd]
		if !ok {
			return fmt.Errorf("%s: /nodes does not list %s", addr, nsqd)
		}
		i := slices.Index(p.Topics, topic)
		if i < 0 {
			return fmt.Errorf("%s: /nodes: %s has topics %v, want %s", addr, nsqd, p.Topics, topic)
		}
		if p.Tombstones[i] != tombstoned {
			return fmt.Errorf("%s: /nodes: %s tombstoned for %s: %t, want %t", addr, nsqd, topic, p.Tombstones[i], tombstoned)
		}
	}
	return nil
}
