package replica

import (
	"errors"
	"testing"
	"time"

	"nsqraft/fsm"
)

// useAddresses gives n1, n2 and n3 these addresses at their next start.
func (c *testCluster) useAddresses(addresses ...string) {
	c.tweak = func(o *Options) {
		for i, address := range addresses {
			o.InitialCluster[i] = c.ids[i] + "=" + address
		}
	}
}

func TestAllMembersCanChangeTheirAddresses(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name      string
		addresses []string
		late      bool // n3 starts after the others have committed
		join      bool // no --initial-cluster
	}{
		{name: "new", addresses: []string{"n1:5162", "n2:5162", "n3:5162"}},
		{name: "new, with --join", addresses: []string{"n1:5162", "n2:5162", "n3:5162"}, join: true},
		{name: "rotated", addresses: []string{"n2:4162", "n3:4162", "n1:4162"}},
		{name: "rotated, one late", addresses: []string{"n2:4162", "n3:4162", "n1:4162"}, late: true},
		{name: "two swapped", addresses: []string{"n2:4162", "n1:4162", "n3:4162"}},
		{name: "one moved, one late", addresses: []string{"n1:5162", "n2:4162", "n3:4162"}, late: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
				for _, id := range c.ids {
					c.kill(id)
				}
				for i, id := range c.ids {
					c.useAddresses(tt.addresses...)
					if tt.join {
						c.tweak = func(o *Options) { o.InitialCluster, o.Join, o.RaftAdvertise = nil, tt.addresses[0], tt.addresses[i] }
					}
					if tt.late && id == "n3" {
						c.writable(c.nodes["n1"])
						time.Sleep(20 * time.Second)
					}
					c.start(id)
				}
				c.pollMembers(10*time.Second, "the cluster re-forms", func() bool { return c.leader().whole(3) })
				time.Sleep(2 * time.Second)
				for i, s := range c.leader().raft.GetConfiguration().Configuration().Servers {
					if string(s.Address) != tt.addresses[i] {
						t.Errorf("%s is recorded at %s, want %s", s.ID, s.Address, tt.addresses[i])
					}
				}
				c.awaitProducers(time.Second, "orders", "")
			})
		})
	}
}

// The flags of n2 do not confirm the move, so n1 could be a copy of a partitioned member.
func TestMovedMemberServesStaleReadsAndCanBeRecovered(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		c.awaitProducers(time.Second, "orders", "")
		for _, id := range c.ids {
			c.net.Isolate(id)
		}
		time.Sleep(time.Second)
		c.kill("n1")
		c.kill("n3")
		c.net.Heal()
		c.useAddresses("n1:5162")
		n := c.start("n1")
		term := n.raft.CurrentTerm()
		time.Sleep(20 * time.Second)
		if v, err := n.Readable(t.Context()); err != nil || v.Topic("orders") == nil {
			t.Errorf("stale read: %v", err)
		}
		if n.raft.CurrentTerm() != term {
			t.Error("a member with an unconfirmed address took part in an election")
		}
		c.writable(c.recoverAs("n1"))
		c.awaitProducers(time.Second, "orders", "")
	})
}

func TestRemovedMemberDoesNotRejoinByMoving(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.stop("n1")
		if err := c.leader().Remove(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		c.useAddresses("n1:5162")
		n := c.start("n1")
		time.Sleep(15 * time.Second)
		if _, err := n.Readable(t.Context()); !errors.Is(err, ErrNotReady) || len(c.leader().quorum.servers()) != 2 {
			t.Errorf("read: %v; members: %v; want ErrNotReady and two members", err, c.leader().quorum.servers())
		}
	})
}
