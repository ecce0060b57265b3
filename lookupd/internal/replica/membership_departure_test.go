package replica

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/raftguard"
)

// whole reports whether the cluster has that many members, all of them healthy voters. `nsqctl
// cluster wait` waits for the same condition.
func (n *testNode) whole(voters int) bool { return isWhole(n.ClusterStatus(n.ctx), voters) }

// isWhole reports whether st has exactly that many members, all of them healthy voters.
func isWhole(st *cluster.Status, voters int) bool {
	return st.Voters == voters && len(st.Members) == voters && !slices.ContainsFunc(st.Members, func(m *cluster.Member) bool {
		return !m.Voter || !m.Healthy || m.Role == "nonvoter"
	})
}

func TestMembersCanBeReplacedOneAfterAnother(t *testing.T) {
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
				if n := c.nodes[id]; n.report.healthy() {
					synctest.Wait() // Raft sends a new configuration before it publishes it locally
					if !slices.Contains(leader.quorum.voterIDs(), n.quorum.self) {
						t.Fatalf("%s is ready before it is a voter", id)
					}
				}
				// A smaller cluster that reported a failure tolerance would lose its quorum at the next
				// failure.
				if st.FailureTolerance > 0 && len(leader.quorum.voterIDs()) < 3 {
					t.Fatalf("while %s is being replaced the status is %+v, want a failure tolerance of 0", id, st)
				}
				time.Sleep(time.Millisecond)
			}
			if got := len(leader.quorum.servers()); got != 3 {
				t.Fatalf("%d members after %s was replaced, want 3", got, id)
			}
		}
		c.awaitProducers(time.Second, "orders", "")
	})
}

// A follower that lacks the promotion refuses to vote for the new member, so the two could not replace the leader.
func TestClusterIsNotWholeUntilEveryMemberKnowsTheNewVoter(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, lagging, id := c.leader(), c.followers()[0], c.followers()[1].id
		c.net.Slow(5*time.Millisecond, 0) // so that the cut falls between the two configuration changes
		c.kill(id)
		c.wipe(id)
		replaced := c.start(id)
		await := func(what string, ok func() bool) {
			for start := time.Now(); !ok(); time.Sleep(time.Millisecond) {
				if time.Since(start) > 20*time.Second {
					t.Fatalf("timed out waiting until %s", what)
				}
			}
		}

		await("the placeholder is removed", func() bool { return len(lagging.quorum.voterIDs()) == 2 })
		heal := c.net.CutRoutes(nsqtest.Route{From: leader.id, To: lagging.id})
		await("the new instance is ready", replaced.report.healthy)
		if got := len(lagging.quorum.voterIDs()); got != 2 || !lagging.report.healthy() {
			t.Fatalf("the lagging follower knows %d voters, want a ready follower that knows 2", got)
		}
		if st := replaced.ClusterStatus(t.Context()); st.Whole() || st.FailureTolerance != 0 {
			t.Errorf("whole is %v and the failure tolerance is %d, want false and 0", st.Whole(), st.FailureTolerance)
		}

		heal()
		await("the cluster is whole", func() bool { return replaced.whole(3) })
		c.kill(c.leader().id)
		c.leader()
	})
}

func TestPendingPromotionIsNoLossOfTheQuorum(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, full := c.leader(), c.followers()[0]
		c.awaitTolerance(3*time.Second, 1)
		full.disk.failure.Store(&raftguard.ErrNoRoom)
		c.writable(leader)
		c.awaitTolerance(time.Second, 0)

		c.joining(leader.id)
		c.eventually(5*time.Second, "n4 is ready", c.start("n4").report.healthy)
		if !full.report.healthy() {
			t.Fatal("the member with the full disk is no longer ready")
		}
		if st := leader.ClusterStatus(t.Context()); st.Whole() || st.FailureTolerance != 0 {
			t.Errorf("whole is %v and the failure tolerance is %d, want false and 0", st.Whole(), st.FailureTolerance)
		}
	})
}

// One member rejoins with --join, and so does not know the initial cluster. The others still know
// it, and admit the next member, which rejoins with --initial-cluster.
func TestMembersCanBeReplacedWithJoinAndWithInitialCluster(t *testing.T) {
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
			c.pollMembers(20*time.Second, id+" has rejoined", func() bool { return c.leader().whole(3) })
		}
	})
}

func TestLostVoterCountsUntilItsNewInstanceHasCaughtUp(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, lost := c.leader(), c.followers()[0]
		c.kill(lost.id)
		join := func(instance string) {
			c.eventually(5*time.Second, "instance %s is added", func() bool {
				return leader.membership.acceptJoin(t.Context(), &peerpb.JoinRequest{Node: lost.id, Instance: instance, Address: lost.id + ":4162"}) == nil
			}, instance)
		}
		// Two instances never respond after they have joined, as if the disk had failed again.
		for _, instance := range []string{"0123456789abcdef", "0123456789abcdee"} {
			join(instance)
			join(instance) // a retry after a lost response
			time.Sleep(time.Minute)
			st := leader.ClusterStatus(t.Context())
			if len(leader.quorum.voterIDs()) != 3 || st.Voters != 3 || st.FailureTolerance != 0 || len(st.Members) != 3 {
				t.Fatalf("%d voters and status %+v, want 3 voters, 3 members and a failure tolerance of 0", len(leader.quorum.voterIDs()), st)
			}
			if m := st.Members[slices.Index(c.ids, lost.id)]; m.Instance != instance || !m.Voter || m.Healthy {
				t.Errorf("the member that is being replaced is %+v, want an unhealthy voter with instance %s", m, instance)
			}
		}
		if got := c.logged.count("failed to", string(vacated(""))); got > 0 {
			t.Errorf("%d log lines report failures at the placeholder address, want none", got)
		}
		c.wipe(lost.id)
		c.start(lost.id)
		c.pollMembers(20*time.Second, "the third instance is a voter", func() bool { return leader.whole(3) })

		// The cluster shrinks only when an operator removes the member.
		c.kill(lost.id)
		join("0123456789abcdef")
		if err := leader.Remove(t.Context(), lost.id); err != nil {
			t.Fatal(err)
		}
		if got := leader.quorum.servers(); len(got) != 2 {
			t.Errorf("members after the removal: %v, want two", got)
		}
	})
}

func TestPlaceholderLeftByAnOlderLeaderIsRemoved(t *testing.T) {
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
		// An older leader promotes the new instance without removing the placeholder.
		c.pollMembers(5*time.Second, "the new instance is added", func() bool { return len(leader.quorum.servers()) == 4 || leader.whole(3) })
		leader.raft.AddVoter(lost.quorum.self, raft.ServerAddress(lost.opts.address()), 0, time.Second).Error()
		c.pollMembers(20*time.Second, "the cluster has three voters", func() bool { return leader.whole(3) && len(leader.quorum.servers()) == 3 })
	})
}

// awaitDeparture waits until n detects that it is no longer a member, and checks that it stops
// serving.
func (c *testCluster) awaitDeparture(n *testNode, why string) {
	c.t.Helper()
	c.eventually(15*time.Second, "%s detects that it is no longer a member", func() bool { return n.membership.departed() != "" }, n.id)
	if n.membership.departed() != why {
		c.t.Errorf("%s departed because %q, want %q", n.id, n.membership.departed(), why)
	}
	if _, err := n.Readable(c.t.Context()); !errors.Is(err, ErrNotReady) {
		c.t.Errorf("lookup on %s: %v, want ErrNotReady", n.id, err)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	begun := time.Now()
	if _, err := n.Submit(ctx, fsm.CreateTopic("late")).Wait(); !errors.Is(err, ErrUnavailable) || time.Since(begun) > 0 {
		c.t.Errorf("write through %s: %v after %v, want ErrUnavailable immediately", n.id, err, time.Since(begun))
	}
	if h := n.Health(); h[1].Err == nil || !strings.Contains(h[1].Err.Error(), why) {
		c.t.Errorf("/readyz of %s: %v, want a failure with %q", n.id, h, why)
	}
	if st := n.ClusterStatus(c.t.Context()); st.Role != "removed" || st.Ready {
		c.t.Errorf("/cluster of %s: role %s, ready %v; want removed and not ready", n.id, st.Role, st.Ready)
	}
}

func TestRemovedMemberDetectsItsRemoval(t *testing.T) {
	t.Parallel()
	tests := map[string]func(c *testCluster, n *testNode, remove func()){
		"while it runs": func(c *testCluster, n *testNode, remove func()) {
			remove()
			c.eventually(time.Second, "the member detects its removal", func() bool { return n.membership.departed() != "" })
		},
		"while it leads": func(c *testCluster, n *testNode, remove func()) {
			if err := c.leader().Transfer(c.t.Context(), n.id); err != nil {
				c.t.Fatal(err)
			}
			c.eventually(5*time.Second, "the member is the leader", func() bool { return c.leader() == n })
			remove()
			begun := time.Now()
			c.must(c.followersOf(n)[0].do(c.t.Context(), fsm.CreateTopic("next")))
			if took := time.Since(begun); took > 100*time.Millisecond {
				c.t.Errorf("writes stalled for %v after the leader was removed, want at most 100ms", took)
			}
		},
		"while it is down": func(c *testCluster, n *testNode, remove func()) {
			c.kill(n.id)
			remove()
			c.start(n.id)
		},
		"while it is partitioned": func(c *testCluster, n *testNode, remove func()) {
			c.net.Isolate(n.id)
			remove()
			time.Sleep(time.Minute)
			if n.membership.departed() != "" {
				c.t.Error("the member departed while it was partitioned")
			}
			if _, err := n.Readable(c.t.Context()); err != nil {
				c.t.Errorf("lookup on the partitioned member: %v", err)
			}
			c.net.Heal()
		},
	}
	for name, scenario := range tests {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				n := c.followers()[0]
				s := c.connect(n, "nsqd")
				c.register(s, "orders", "")
				c.awaitProducers(time.Second, "orders", "nsqd")
				scenario(c, n, func() {
					others := slices.DeleteFunc(slices.Clone(c.ids), func(id string) bool { return id == n.id })
					if err := c.nodes[others[0]].Remove(t.Context(), n.id); err != nil {
						t.Fatal(err)
					}
				})
				c.awaitDeparture(n, removedByRequest)
				if n.sessions.Has(s.id) {
					t.Error("the removed member kept its nsqd connection, want it closed")
				}
				if !n.sessions.left.Load() {
					t.Error("Sessions.Leave was not called, so the nsqd is unlisted before it can reconnect to another member")
				}

				// The removal is stored, so the member knows of it while no other member runs.
				for _, id := range c.ids {
					if c.nodes[id].up {
						c.kill(id)
					}
				}
				c.start(n.id)
				time.Sleep(time.Minute)
				c.awaitDeparture(n, removedByRequest)

				// It can rejoin under the same ID with an empty disk.
				c.kill(n.id)
				c.wipe(n.id)
				for _, id := range c.ids {
					c.start(id)
				}
				c.pollMembers(20*time.Second, "the member is a voter again", func() bool { return c.leader().whole(3) && n.reads.ready.Load() })
			})
		})
	}
}

func TestRemovalThatWouldLeaveNoQuorumIsRejected(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, dead, other := c.leader(), c.followers()[0], c.followers()[1]
		c.kill(dead.id)
		time.Sleep(2 * recentContact)
		for _, id := range []string{other.id, leader.id} {
			for _, asked := range []*testNode{leader, other} {
				if err := asked.Remove(t.Context(), id); !errors.As(err, new(Conflict)) || !strings.Contains(err.Error(), "NO_QUORUM_LEFT") {
					t.Errorf("remove %s through %s: %v, want NO_QUORUM_LEFT", id, asked.id, err)
				}
			}
		}
		// After the failed member is removed, the cluster can shrink to one member.
		for _, id := range []string{dead.id, leader.id} {
			if err := other.Remove(t.Context(), id); err != nil {
				t.Fatalf("remove %s: %v", id, err)
			}
		}
		c.must(other.do(t.Context(), fsm.CreateTopic("orders")))
		if err := other.Remove(t.Context(), other.id); !errors.As(err, new(Conflict)) {
			t.Errorf("remove the last member: %v, want a Conflict", err)
		}
		c.awaitDeparture(leader, removedByRequest)
	})
}

func TestNewLeaderCanRemoveAMemberImmediately(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old, next := c.leader(), c.followers()[0]
		if err := old.Transfer(t.Context(), next.id); err != nil {
			t.Fatal(err)
		}
		if err := next.Remove(t.Context(), old.id); err != nil {
			t.Error(err)
		}
		c.awaitDeparture(old, removedByRequest)
	})
}

func TestLeaderWithoutAQuorumReportsNoRemoval(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		if out, err := leader.membership.checkMembership(t.Context(), leader.store.ClusterID(), "n9/of-nobody"); out != removedByRequest || err != nil {
			t.Errorf("an unknown server: got %q, %v, want %q", out, err, removedByRequest)
		}
		if out, err := leader.membership.checkMembership(t.Context(), "another", "n9/of-nobody"); out != "" || !errors.Is(err, ErrRejected) {
			t.Errorf("another cluster: got %q, %v, want ErrRejected", out, err)
		}
		c.net.Isolate(leader.id)
		if out, err := leader.membership.checkMembership(t.Context(), leader.store.ClusterID(), "n9/of-nobody"); out != "" || err == nil {
			t.Errorf("on a partitioned leader: got %q, %v, want an error", out, err)
		}
		time.Sleep(5 * time.Minute)
		c.net.Heal()
		time.Sleep(time.Minute)
		for _, id := range c.ids {
			if why := c.nodes[id].membership.departed(); why != "" {
				t.Errorf("%s departed because %q, want it to remain a member", id, why)
			}
		}
	})
}

func TestReplacedInstanceDetectsItsReplacement(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		old := n.store
		c.kill(n.id)
		c.wipe(n.id)
		c.start(n.id)
		c.pollMembers(20*time.Second, "the new instance is a voter", func() bool { return c.leader().whole(3) })
		c.kill(n.id)
		n.store = old // the old disk is used again
		c.start(n.id)
		c.awaitDeparture(n, replacedReason)
	})
}

func TestDependentsOrphansAndStraysOfAMember(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n, other := c.followers()[0], c.followers()[1]
		c.connect(n, "lonely")
		c.connect(n, "safe")
		c.connect(other, "safe")
		c.connect(other, "elsewhere")
		want := func(node string, producers ...string) {
			t.Helper()
			c.eventually(time.Second, "the dependents of %s are %s", func() bool {
				return slices.Equal(Dependents(c.leader().View(), node), producers)
			}, node, producers)
		}
		want(n.id, "lonely:4151")
		want(other.id, "elsewhere:4151")
		want("nobody")
		orphans := func() []string { return c.leader().ClusterStatus(t.Context()).Orphans }
		if got := orphans(); len(got) > 0 {
			t.Errorf("orphans while all members run: %v, want none", got)
		}
		c.kill(other.id)
		time.Sleep(leaseTTL + time.Second)
		want(n.id, "lonely:4151", "safe:4151")
		if got := orphans(); !slices.Equal(got, []string{"elsewhere:4151"}) {
			t.Errorf("orphans %v, want elsewhere:4151", got)
		}
		strays := func() []string { return c.leader().ClusterStatus(t.Context()).Strays }
		if got := strays(); len(got) > 0 {
			t.Errorf("strays during the grace period: %v, want none", got)
		}
		time.Sleep(c.leader().opts.SessionGrace)
		if got := strays(); !slices.Equal(got, []string{"elsewhere:4151"}) || len(orphans()) > 0 {
			t.Errorf("after the grace period: strays %v, want elsewhere:4151; orphans %v, want none", got, orphans())
		}
		if got := c.leader().ClusterStatus(t.Context()).Absent; len(got) != 1 || got[0].NSQD != "elsewhere:4151" || time.Since(got[0].Since) > 10*time.Second {
			t.Errorf("absent after the grace period: %v, want elsewhere:4151 for at most 10s", got)
		}
		c.connect(n, "elsewhere")
		c.eventually(time.Second, "the reconnected nsqd is neither an orphan nor a stray", func() bool { return len(orphans())+len(strays()) == 0 })
	})
}
