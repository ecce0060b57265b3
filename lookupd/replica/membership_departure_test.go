package replica

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/peerpb"
)

// whole reports what `nsqctl cluster wait` waits for: every member votes and is well.
func (n *testNode) whole(voters int) bool { return isWhole(n.ClusterStatus(n.ctx), voters) }

// isWhole reports whether st has exactly that many members, all of them healthy voters.
func isWhole(st *cluster.Status, voters int) bool {
	return st.Voters == voters && len(st.Members) == voters && !slices.ContainsFunc(st.Members, func(m *cluster.Member) bool {
		return !m.Voter || !m.Healthy || m.Role == "nonvoter"
	})
}

func TestNodesReplacedOneAfterTheOther(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		for round := range 6 {
			id := c.ids[round%3]
			c.kill(id)
			c.wipe(id)
			c.start(id)
			leader := c.leader()
			for st := leader.ClusterStatus(t.Context()); !isWhole(st, 3); st = leader.ClusterStatus(t.Context()) {
				if n := c.nodes[id]; n.report.healthy() && !slices.Contains(leader.quorum.voterIDs(), n.quorum.self) {
					t.Fatalf("%s is ready without its vote", id)
				}
				// A smaller cluster that looks whole is what loses the majority by the next loss.
				if st.FailureTolerance > 0 && len(leader.quorum.voterIDs()) < 3 {
					t.Fatalf("%s is being replaced, and status says %+v", id, st)
				}
				time.Sleep(time.Millisecond)
			}
			if got := len(leader.quorum.servers()); got != 3 {
				t.Fatalf("%d members after %s was replaced, want 3", got, id)
			}
		}
		c.seen(time.Second, "orders", "")
	})
}

// One node comes back by --join, and does not know how the cluster was formed. The others
// do, for the next one that comes back by --initial-cluster.
func TestNodesReplacedInBothWays(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.tweak = func(o *Options) {
			if o.NodeID == "n1" {
				o.InitialCluster, o.Join, o.RaftAdvertise = nil, "n2:4162", "n1:4162"
			}
		}
		for _, id := range []string{"n1", "n2"} {
			c.kill(id)
			c.wipe(id)
			c.start(id)
			c.eventually(20*time.Second, id+" is back", func() bool { return c.leader().whole(3) })
		}
	})
}

func TestVoteOfALostNodeIsKeptUntilAnotherInstanceHasCaughtUp(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, lost := c.leader(), c.followers()[0]
		c.kill(lost.id)
		join := func(instance string) {
			c.eventually(5*time.Second, "%s is taken in", func() bool {
				return leader.membership.acceptJoin(t.Context(), &peerpb.JoinRequest{Node: lost.id, Instance: instance, Address: lost.id + ":4162"}) == nil
			}, instance)
		}
		// Two instances that are never heard again, as of a machine whose disk fails anew.
		for _, instance := range []string{"0123456789abcdef", "0123456789abcdee"} {
			join(instance)
			join(instance) // as whoever missed the answer does
			time.Sleep(time.Minute)
			st := leader.ClusterStatus(t.Context())
			if len(leader.quorum.voterIDs()) != 3 || st.Voters != 3 || st.FailureTolerance != 0 || len(st.Members) != 3 {
				t.Fatalf("%d voters, status %+v", len(leader.quorum.voterIDs()), st)
			}
			if m := st.Members[slices.Index(c.ids, lost.id)]; m.Instance != instance || !m.Voter || m.Healthy {
				t.Errorf("the node that is being replaced: %+v", m)
			}
		}
		if got := c.heard.count("failed to", string(vacated(""))); got > 0 {
			t.Errorf("%d lines say that nobody answers where nobody is", got)
		}
		c.wipe(lost.id)
		c.start(lost.id)
		c.eventually(20*time.Second, "the third one votes", func() bool { return leader.whole(3) })

		// An operator who gives it up says so, and then it is a smaller cluster.
		c.kill(lost.id)
		join("0123456789abcdef")
		if err := leader.Remove(t.Context(), lost.id); err != nil {
			t.Fatal(err)
		}
		if got := leader.quorum.servers(); len(got) != 2 {
			t.Errorf("members after the removal: %v", got)
		}
	})
}

func TestLeaderOfAnOlderVersionLeavesALostVoter(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, lost := c.leader(), c.followers()[0]
		c.kill(lost.id)
		for _, s := range leader.quorum.servers() {
			if nodeOf(s.ID) == lost.id {
				if err := leader.membership.vacate(t.Context(), s); err != nil {
					t.Fatal(err)
				}
			}
		}
		c.wipe(lost.id)
		c.start(lost.id)
		// Promoted without a look at whose place it takes.
		c.eventually(5*time.Second, "it is taken in", func() bool { return len(leader.quorum.servers()) == 4 || leader.whole(3) })
		leader.raft.AddVoter(lost.quorum.self, raft.ServerAddress(lost.opts.address()), 0, time.Second).Error()
		c.eventually(20*time.Second, "three voters", func() bool { return leader.whole(3) && len(leader.quorum.servers()) == 3 })
	})
}

// out waits until the node knows that it is out, and checks that it acts on it.
func (c *testCluster) out(n *testNode, why string) {
	c.t.Helper()
	c.eventually(15*time.Second, "%s knows that it is out", func() bool { return n.membership.departed() != "" }, n.id)
	if n.membership.departed() != why {
		c.t.Errorf("%s is out because %q, want %q", n.id, n.membership.departed(), why)
	}
	if _, err := n.Readable(c.t.Context()); !errors.Is(err, ErrNotReady) {
		c.t.Errorf("a lookup on %s gives %v, want ErrNotReady", n.id, err)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	begun := time.Now()
	if _, err := n.Submit(ctx, fsm.CreateTopic("late")).Wait(); !errors.Is(err, ErrUnavailable) || time.Since(begun) > 0 {
		c.t.Errorf("a registration through %s gives %v after %v, want ErrUnavailable at once", n.id, err, time.Since(begun))
	}
	if h := n.Health(); h[1].Err == nil || !strings.Contains(h[1].Err.Error(), why) {
		c.t.Errorf("/readyz of %s: %v", n.id, h)
	}
	if st := n.ClusterStatus(c.t.Context()); st.Role != "removed" || st.Ready {
		c.t.Errorf("/cluster of %s: role %s, ready %v", n.id, st.Role, st.Ready)
	}
}

func TestRemovedMemberLearnsIt(t *testing.T) {
	t.Parallel()
	tests := map[string]func(c *testCluster, n *testNode, remove func()){
		"while it runs": func(c *testCluster, n *testNode, remove func()) {
			remove()
			c.eventually(time.Second, "it is told at once", func() bool { return n.membership.departed() != "" })
		},
		"while it leads": func(c *testCluster, n *testNode, remove func()) {
			if err := c.leader().Transfer(c.t.Context(), n.id); err != nil {
				c.t.Fatal(err)
			}
			c.eventually(5*time.Second, "it leads", func() bool { return c.leader() == n })
			remove()
			begun := time.Now()
			c.must(c.followersOf(n)[0].do(c.t.Context(), fsm.CreateTopic("next")))
			if took := time.Since(begun); took > 100*time.Millisecond {
				c.t.Errorf("writes stall for %v when the leader is removed", took)
			}
		},
		"while it is down": func(c *testCluster, n *testNode, remove func()) {
			c.kill(n.id)
			remove()
			c.start(n.id)
		},
		"while it is cut off": func(c *testCluster, n *testNode, remove func()) {
			c.net.Isolate(n.id)
			remove()
			time.Sleep(time.Minute)
			if n.membership.departed() != "" {
				c.t.Error("it knows what nobody can have told it")
			}
			if _, err := n.Readable(c.t.Context()); err != nil {
				c.t.Errorf("a node that is cut off answers %v", err)
			}
			c.net.Heal()
		},
	}
	for name, story := range tests {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				n := c.followers()[0]
				s := c.connect(n, "nsqd")
				c.register(s, "orders", "")
				c.seen(time.Second, "orders", "nsqd")
				story(c, n, func() {
					others := slices.DeleteFunc(slices.Clone(c.ids), func(id string) bool { return id == n.id })
					if err := c.nodes[others[0]].Remove(t.Context(), n.id); err != nil {
						t.Fatal(err)
					}
				})
				c.out(n, removedByRequest)
				if n.sessions.Has(s.id) {
					t.Error("its nsqd is not sent away")
				}
				if !n.sessions.left.Load() {
					t.Error("its nsqd is taken out of the registry at once, and has no time to appear elsewhere")
				}

				// It remembers that with nobody there to ask.
				for _, id := range c.ids {
					if c.nodes[id].up {
						c.kill(id)
					}
				}
				c.start(n.id)
				time.Sleep(time.Minute)
				c.out(n, removedByRequest)

				// And comes back under the same name with an empty disk.
				c.kill(n.id)
				c.wipe(n.id)
				for _, id := range c.ids {
					c.start(id)
				}
				c.eventually(20*time.Second, "it votes again", func() bool { return c.leader().whole(3) && n.reads.ready.Load() })
			})
		})
	}
}

func TestRemovalThatWouldLeaveNoQuorumIsRefused(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, dead, other := c.leader(), c.followers()[0], c.followers()[1]
		c.kill(dead.id)
		time.Sleep(2 * recentContact)
		for _, id := range []string{other.id, leader.id} {
			for _, asked := range []*testNode{leader, other} {
				if err := asked.Remove(t.Context(), id); !errors.As(err, new(Conflict)) || !strings.Contains(err.Error(), "NO_QUORUM_LEFT") {
					t.Errorf("remove %s at %s: %v", id, asked.id, err)
				}
			}
		}
		// The dead one first: then one is enough.
		for _, id := range []string{dead.id, leader.id} {
			if err := other.Remove(t.Context(), id); err != nil {
				t.Fatalf("remove %s: %v", id, err)
			}
		}
		c.must(other.do(t.Context(), fsm.CreateTopic("orders")))
		if err := other.Remove(t.Context(), other.id); !errors.As(err, new(Conflict)) {
			t.Errorf("remove the last one: %v", err)
		}
		c.out(leader, removedByRequest)
	})
}

func TestRemovalByALeaderThatHasJustBegun(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old, next := c.leader(), c.followers()[0]
		if err := old.Transfer(t.Context(), next.id); err != nil {
			t.Fatal(err)
		}
		if err := next.Remove(t.Context(), old.id); err != nil {
			t.Error(err)
		}
		c.out(old, removedByRequest)
	})
}

func TestNobodyIsOutByTheWordOfALeaderWithoutAMajority(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		if out, err := leader.membership.checkMembership(t.Context(), leader.store.ClusterID(), "n9/of-nobody"); out != removedByRequest || err != nil {
			t.Errorf("of a stranger the leader says %q, %v", out, err)
		}
		if out, err := leader.membership.checkMembership(t.Context(), "another", "n9/of-nobody"); out != "" || !errors.Is(err, ErrRejected) {
			t.Errorf("asked about another cluster it says %q, %v", out, err)
		}
		c.net.Isolate(leader.id)
		if out, err := leader.membership.checkMembership(t.Context(), leader.store.ClusterID(), "n9/of-nobody"); out != "" || err == nil {
			t.Errorf("cut off it says %q, %v", out, err)
		}
		time.Sleep(5 * time.Minute)
		c.net.Heal()
		time.Sleep(time.Minute)
		for _, id := range c.ids {
			if why := c.nodes[id].membership.departed(); why != "" {
				t.Errorf("%s takes itself for out: %s", id, why)
			}
		}
	})
}

func TestInstanceThatWasReplacedLearnsIt(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		old := n.store
		c.kill(n.id)
		c.wipe(n.id)
		c.start(n.id)
		c.eventually(20*time.Second, "it votes", func() bool { return c.leader().whole(3) })
		c.kill(n.id)
		n.store = old // the disk is found again
		c.start(n.id)
		c.out(n, replacedReason)
	})
}

func TestDependentsOfANode(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n, other := c.followers()[0], c.followers()[1]
		c.connect(n, "lonely")
		c.connect(n, "safe")
		c.connect(other, "safe")
		c.connect(other, "elsewhere")
		want := func(node string, producers ...string) {
			t.Helper()
			c.eventually(time.Second, "%s has %s", func() bool {
				return slices.Equal(Dependents(c.leader().View(), node), producers)
			}, node, producers)
		}
		want(n.id, "lonely:4151")
		want(other.id, "elsewhere:4151")
		want("nobody")
		orphans := func() []string { return c.leader().ClusterStatus(t.Context()).Orphans }
		if got := orphans(); len(got) > 0 {
			t.Errorf("orphans while all nodes live: %v", got)
		}
		c.kill(other.id)
		time.Sleep(leaseTTL + time.Second)
		want(n.id, "lonely:4151", "safe:4151")
		if got := orphans(); !slices.Equal(got, []string{"elsewhere:4151"}) {
			t.Errorf("orphans %v, want elsewhere:4151", got)
		}
		strays := func() []string { return c.leader().ClusterStatus(t.Context()).Strays }
		if got := strays(); len(got) > 0 {
			t.Errorf("strays during the grace: %v", got)
		}
		time.Sleep(c.leader().opts.SessionGrace)
		if got := strays(); !slices.Equal(got, []string{"elsewhere:4151"}) || len(orphans()) > 0 {
			t.Errorf("after the grace: strays %v, want elsewhere:4151; orphans %v", got, orphans())
		}
		if got := c.leader().ClusterStatus(t.Context()).Absent; len(got) != 1 || got[0].NSQD != "elsewhere:4151" || time.Since(got[0].Since) > 10*time.Second {
			t.Errorf("after the grace %v are absent, want elsewhere:4151, since a moment ago", got)
		}
		c.connect(n, "elsewhere")
		c.eventually(time.Second, "it is none once it has come to another node", func() bool { return len(orphans())+len(strays()) == 0 })
	})
}
