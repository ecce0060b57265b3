package conformance

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestOneNodeToldAllKnow registers a stock nsqd with each node in turn, and with
// that node only.
func TestOneNodeToldAllKnow(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	for _, n := range c.Nodes {
		d := harness.StartNSQD(t, n.TCP)
		topic := "told-" + n.ID
		d.CreateTopic(topic)
		d.CreateChannel(topic, "archive")
		d.CreateChannel(topic, "metrics")

		harness.Eventually(t, harness.SeenTimeout, "told "+n.ID, harness.Listed(all, topic, d.HTTP))
		harness.Eventually(t, harness.SeenTimeout, "channels", harness.Named(all, "/channels?topic="+topic, "archive", "metrics"))
		harness.Eventually(t, harness.SeenTimeout, "/nodes", func() error {
			return inNodes(all, d.HTTP, topic, false)
		})

		// What goes, goes everywhere: an nsqd says so when a topic is deleted,
		// and its connection says so when it stops.
		harness.MustSend(t, "POST", d.HTTP, "/channel/delete?topic="+topic+"&channel=metrics", "")
		d.CreateTopic("brief")
		harness.Eventually(t, harness.SeenTimeout, "second topic", harness.Listed(all, "brief", d.HTTP))
		harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=brief", "")
		harness.Eventually(t, harness.SeenTimeout, "second topic deleted", harness.Listed(all, "brief"))
		d.MustStop()
		harness.Eventually(t, harness.SeenTimeout, "nsqd stopped", harness.Listed(all, topic))
		harness.Eventually(t, harness.SeenTimeout, "/nodes without it", func() error {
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
	// The names stay, as they do in stock.
	if err := harness.Named(all, "/topics", "brief", "told-n1", "told-n2", "told-n3")(); err != nil {
		t.Error(err)
	}
}

// TestThreeNodesToldListedOnce registers a stock nsqd with all three nodes, as
// operators do. Each node has to list it once: nsqadmin counts the rows.
func TestThreeNodesToldListedOnce(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	e := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("orders")
	e.CreateTopic("orders")
	d.CreateChannel("orders", "archive")
	harness.Eventually(t, harness.SeenTimeout, "both nsqds", harness.Listed(all, "orders", d.HTTP, e.HTTP))
	harness.Eventually(t, harness.SeenTimeout, "/nodes", func() error {
		return errors.Join(inNodes(all, d.HTTP, "orders", false), inNodes(all, e.HTTP, "orders", false))
	})

	// One of two connections lost is not a producer lost.
	d.UseLookupds(c.Nodes[0].TCP, c.Nodes[1].TCP)
	w := harness.StartWatch(t, c.Nodes, "/lookup?topic=orders", false, harness.AlwaysLists(d.HTTP, e.HTTP))
	d.UseLookupds(c.Nodes[1].TCP)
	d.CreateTopic("after")
	harness.Eventually(t, harness.SeenTimeout, "topic after", harness.Listed(all, "after", d.HTTP))
	w.Stop(1)

	d.Kill()
	harness.Eventually(t, harness.SeenTimeout, "one nsqd killed", harness.Listed(all, "orders", e.HTTP))
}

// TestAdministrationIsReplicated does with one node what stock does not share at
// all: names made and removed over HTTP, and tombstones.
func TestAdministrationIsReplicated(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, c.Nodes[0].TCP)
	d.CreateTopic("orders")
	d.CreateTopic("other")
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(all, "orders", d.HTTP))
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(all, "other", d.HTTP))

	for i, n := range c.Nodes {
		topic := "made-" + n.ID
		harness.MustSend(t, "POST", n.HTTP, "/topic/create?topic="+topic, "")
		harness.MustSend(t, "POST", n.HTTP, "/channel/create?topic="+topic+"&channel=archive", "")
		harness.Eventually(t, harness.SeenTimeout, "made on "+n.ID, harness.Named(all, "/channels?topic="+topic, "archive"))
		other := c.Nodes[(i+1)%3]
		harness.MustSend(t, "POST", other.HTTP, "/channel/delete?topic="+topic+"&channel=archive", "")
		harness.Eventually(t, harness.SeenTimeout, "channel deleted on "+other.ID, harness.Named(all, "/channels?topic="+topic))
		harness.MustSend(t, "POST", other.HTTP, "/topic/delete?topic="+topic, "")
		harness.Eventually(t, harness.SeenTimeout, "topic deleted on "+other.ID, harness.Named(all, "/topics", "orders", "other"))
	}

	harness.MustSend(t, "POST", c.Nodes[1].HTTP, "/topic/tombstone?topic=orders&node="+d.HTTP, "")
	harness.Eventually(t, harness.SeenTimeout, "tombstoned", harness.Listed(all, "orders"))
	if err := harness.Listed(all, "other", d.HTTP)(); err != nil {
		t.Errorf("a tombstone hides one topic only: %v", err)
	}
	if err := inNodes(all, d.HTTP, "orders", true); err != nil {
		t.Error(err)
	}
}

// TestClusterView asks each node how the cluster is, and hands the leadership on while
// lookups go on.
func TestClusterView(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("orders")
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(harness.HTTPAddrs(c.Nodes), "orders", d.HTTP))

	leader := c.Leader()
	harness.Eventually(t, harness.SeenTimeout, "one view, one registry", func() error {
		for _, n := range c.Nodes {
			m, err := n.Membership()
			if err != nil {
				return err
			}
			if m.NodeID != n.ID || m.FailureTolerance != 1 || len(m.Members) != 3 {
				return fmt.Errorf("%s: %+v", n.ID, m)
			}
			if (m.Role == "leader") != (n == leader) {
				return fmt.Errorf("%s has the role %q, and %s leads", n.ID, m.Role, leader.ID)
			}
			for _, member := range m.Members {
				if c.Node(member.ID) == nil || !member.Voter || !member.Healthy {
					return fmt.Errorf("%s sees %+v", n.ID, member)
				}
			}
		}
		return c.Agree()
	})

	w := harness.StartWatch(t, c.Nodes, "/lookup?topic=orders", false, harness.AlwaysLists(d.HTTP))
	next := c.Without(leader)[0]
	harness.MustSend(t, "POST", leader.HTTP, "/cluster/transfer?to="+next.ID, "")
	harness.Eventually(t, harness.SeenTimeout, "leadership transferred", func() error {
		if l := c.Leader(); l != next {
			return fmt.Errorf("%s leads, want %s", l.ID, next.ID)
		}
		return nil
	})
	// Asked of any node, and to nobody in particular.
	harness.MustSend(t, "POST", leader.HTTP, "/cluster/transfer", "")
	harness.Eventually(t, harness.SeenTimeout, "leadership transferred away", func() error {
		if l := c.Leader(); l == next {
			return fmt.Errorf("%s still leads", l.ID)
		}
		return nil
	})
	w.Stop(1)
}

// inNodes reports an error unless /nodes on each of addrs lists the nsqd once, with
// topic, tombstoned for it or not.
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
