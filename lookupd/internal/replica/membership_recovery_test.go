package replica

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// recoverAs makes the member id force a new cluster, and restarts it as its process would.
func (c *testCluster) recoverAs(id string) *testNode {
	c.t.Helper()
	n := c.nodes[id]
	if err := n.Recover(c.t.Context()); err != nil {
		c.t.Fatalf("recover by %s: %v", id, err)
	}
	if err := <-n.failed; !errors.Is(err, ErrRestart) {
		c.t.Fatalf("%s exits with %v, want ErrRestart", id, err)
	}
	c.stop(id)
	return c.start(id)
}

// wantConflict checks that Recover fails with a Conflict that has the given prefix, and starts no
// recovery.
func (c *testCluster) wantConflict(n *testNode, begin string) {
	c.t.Helper()
	err := n.Recover(c.t.Context())
	if !errors.As(err, new(Conflict)) || !strings.HasPrefix(err.Error(), begin) || n.store.Identity().Recovering != "" {
		c.t.Errorf("recover by %s: %v, want %s", n.id, err, begin)
	}
}

// One of three members forces a new cluster and keeps its registry, even if the recovery is
// interrupted. The others then join it with empty disks.
func TestRecoveredMemberKeepsItsRegistryAndOthersRejoin(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		c.must(leader.do(t.Context(), fsm.CreateChannel("orders", "billing")))
		c.wantConflict(leader, "QUORUM_LIVES")
		last, lost := c.followers()[0], c.followers()[1]
		old := last.store.ClusterID()
		c.kill(leader.id)
		c.kill(lost.id)
		time.Sleep(10 * time.Second)

		room := hooks(last.store).checkSpace
		hooks(last.store).checkSpace = func(size int64) error {
			if size < 100 {
				t.Errorf("the disk space check was for %d bytes, want at least 100", size)
			}
			return storage.ErrNoSpace
		}
		c.wantConflict(last, "NO_ROOM: not enough disk space for a snapshot")
		if last.View().Topic("orders") == nil || len(last.failed) > 0 {
			t.Error("the member lost its topic or failed after the rejected recovery")
		}
		hooks(last.store).checkSpace = room

		save := hooks(last.store).saveIdentity
		hooks(last.store).saveIdentity = func(id storage.Identity) error {
			if id.Recovering == "" {
				return errors.New("simulated power failure")
			}
			return save(id)
		}
		if err := last.Recover(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-last.failed
		c.kill(last.id)
		if err := forceNewCluster(last.store, last.raftConfig(), last.opts.address()); err == nil {
			t.Fatal("test setup: the recovery was not interrupted")
		}
		hooks(last.store).saveIdentity = save

		n := c.start(last.id)
		c.pollMembers(10*time.Second, "the recovered member leads", func() bool { return n.whole(1) })
		if n.store.ClusterID() == old || n.store.Identity().Former != old {
			t.Errorf("the cluster ID is %s and the former one is %s, want a new ID that replaces %s", n.store.ClusterID(), n.store.Identity().Former, old)
		}
		c.must(n.do(t.Context(), fsm.CreateTopic("later")))
		for _, id := range []string{leader.id, lost.id} {
			c.wipe(id)
			c.start(id)
		}
		c.pollMembers(time.Minute, "all members are voters", func() bool { return c.leader().whole(3) })
		for _, id := range c.ids {
			if v := c.nodes[id].View(); v.Topic("orders") == nil || len(v.Topic("orders").Channels()) != 1 || v.Topic("later") == nil {
				t.Errorf("%s lacks topic orders, its channel or topic later", id)
			}
		}
	})
}

// The last entry before the recovery is not a command. The recovery's snapshot ends at that entry,
// and the new log begins after it. Every member must be able to restart from that state repeatedly.
func TestMembersRestartAfterARecovery(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		replaced := c.followers()[0].id
		c.kill(replaced)
		c.wipe(replaced)
		c.start(replaced)
		c.pollMembers(time.Minute, "all members are voters", func() bool { return c.leader().whole(3) })
		survivor := c.leader().id
		for _, id := range c.ids {
			if id != survivor {
				c.kill(id)
			}
		}
		time.Sleep(10 * time.Second)
		n := c.recoverAs(survivor)
		c.pollMembers(10*time.Second, "the recovered member leads", func() bool { return n.whole(1) })
		for _, id := range c.ids {
			if id != survivor {
				c.wipe(id)
				c.start(id)
			}
		}
		c.pollMembers(time.Minute, "all members are voters", func() bool { return c.leader().whole(3) })
		for _, id := range slices.Concat(c.ids, c.ids) {
			c.stop(id)
			c.start(id)
			c.pollMembers(time.Minute, "all members are voters", func() bool { return c.leader().whole(3) })
			if c.nodes[id].View().Topic("orders") == nil {
				t.Errorf("%s lacks topic orders after a restart", id)
			}
		}
	})
}

// Two of five members survive. The one with the older log rejects the recovery.
func TestOnlyTheSurvivorWithTheNewestLogRecovers(t *testing.T) {
	t.Parallel()
	inCluster(t, 5, func(t *testing.T, c *testCluster) {
		leader, others := c.leader(), c.followers()
		behind, ahead := others[0], others[1]
		c.kill(behind.id)
		c.must(leader.do(t.Context(), fsm.CreateTopic("orders")))
		c.eventually(time.Second, "the follower has the topic", func() bool { return ahead.View().Topic("orders") != nil })
		for _, n := range []*testNode{leader, others[2], others[3]} {
			c.kill(n.id)
		}
		time.Sleep(10 * time.Second) // no leader remains
		behind = c.start(behind.id)
		time.Sleep(10 * time.Second)
		c.wantConflict(behind, "OTHER_KNOWS_MORE: "+ahead.id+" has a newer log")
		n := c.recoverAs(ahead.id)
		c.pollMembers(10*time.Second, "the recovered member leads", func() bool { return n.whole(1) && n.View().Topic("orders") != nil })
		c.pollMembers(10*time.Second, "the left-behind member logs the recovery", func() bool {
			return c.logged.count("recovered without this member", "by="+ahead.id) == 1
		})

		// The wiped members join the recovered cluster although the left-behind member also responds.
		// That member joins last.
		c.kill(behind.id)
		c.start(behind.id)
		for _, n := range []*testNode{leader, others[2], others[3]} {
			c.wipe(n.id)
			c.start(n.id)
		}
		c.pollMembers(time.Minute, "four members are voters", func() bool { return n.whole(4) })
		c.kill(behind.id)
		c.wipe(behind.id)
		c.start(behind.id)
		c.pollMembers(time.Minute, "all members are voters", func() bool { return n.whole(5) })
	})
}

// A partitioned member is recovered by mistake. Both clusters continue, and no member exits.
func TestMistakenRecoveryLeavesBothClustersRunning(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		cut := c.followers()[0]
		c.net.Isolate(cut.id)
		time.Sleep(10 * time.Second)
		n := c.recoverAs(cut.id)
		c.net.Heal()
		time.Sleep(time.Minute)
		rest := c.followersOf(cut)
		c.kill(rest[0].id)
		time.Sleep(time.Minute)
		c.start(rest[0].id)
		c.pollMembers(10*time.Second, "both clusters work", func() bool {
			_, err := rest[0].Consistent(t.Context())
			return err == nil && n.whole(1)
		})
		if by := rest[1].ClusterStatus(t.Context()).RecoveredBy; by != n.opts.address() {
			t.Errorf("recovered_by is %q, want %q", by, n.opts.address())
		}

		c.tweak = func(o *Options) {
			o.InitialCluster, o.Join, o.RaftAdvertise = nil, rest[1].opts.address(), o.NodeID+":4162"
		}
		c.kill(n.id)
		c.wipe(n.id)
		n = c.start(n.id)
		c.pollMembers(time.Minute, "the member has rejoined the original cluster", func() bool {
			return c.leader().whole(3) && rest[1].ClusterStatus(t.Context()).RecoveredBy == ""
		})
	})
}

// A lost member that returns with its data detects that it was left behind, and cannot also be
// recovered. Wiped members that form another cluster do not make the recovered member exit.
func TestRecoveredMemberIsNotDisplacedByReturningMembers(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		last, lost, back := c.leader(), c.followers()[0], c.followers()[1]
		c.kill(lost.id)
		c.kill(back.id)
		time.Sleep(10 * time.Second)
		last = c.recoverAs(last.id)
		c.pollMembers(10*time.Second, "the recovered member leads", func() bool { return last.whole(1) })
		back = c.start(back.id)
		c.pollMembers(30*time.Second, "the returned member reports the recovery", func() bool {
			return back.ClusterStatus(t.Context()).RecoveredBy == last.opts.address()
		})
		c.wantConflict(back, "ALREADY_RECOVERED")

		c.kill(back.id)
		c.ids = append(c.ids, "n4")
		c.tweak = func(o *Options) {
			switch o.NodeID {
			case last.id:
				o.InitialCluster, o.Join, o.RaftAdvertise = nil, lost.opts.address(), last.opts.address()
			default:
				o.InitialCluster = []string{lost.id + "=" + lost.opts.address(), "n4=n4:4162"}
			}
		}
		c.wipe(lost.id)
		lost = c.start(lost.id)
		c.start("n4")
		c.pollMembers(30*time.Second, "the wiped members have formed another cluster", func() bool { return lost.whole(2) })
		c.stop(last.id)
		last = c.start(last.id)
		time.Sleep(time.Minute)
		if !last.whole(1) || last.View().Topic("orders") == nil {
			t.Error("the recovered member is unhealthy or lacks its topic")
		}
	})
}

// The lost members return with their data and form a quorum of the old cluster. Each cluster
// reports the other for as long as both exist.
func TestOldAndRecoveredClustersReportEachOther(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		last, one, two := c.leader(), c.followers()[0], c.followers()[1]
		c.kill(one.id)
		c.kill(two.id)
		time.Sleep(10 * time.Second)
		last = c.recoverAs(last.id)
		c.pollMembers(10*time.Second, "the recovered member leads", func() bool { return last.whole(1) })
		one, two = c.start(one.id), c.start(two.id)
		report := func(left ...string) func() bool {
			return func() bool {
				for _, n := range []*testNode{one, two} {
					by := ""
					if slices.Contains(left, n.id) {
						by = last.opts.address()
					}
					if st := n.ClusterStatus(t.Context()); st.RecoveredBy != by || (st.Leader == "" && len(left) == 2) {
						return false
					}
				}
				return slices.Equal(last.ClusterStatus(t.Context()).LeftBehind, left)
			}
		}
		both := []string{one.id, two.id}
		slices.Sort(both)
		c.pollMembers(10*time.Second, "the clusters report each other", report(both...))
		for range 10 {
			time.Sleep(20 * time.Second)
			if !report(both...)() {
				t.Fatal("the clusters no longer report each other")
			}
		}

		c.tweak = func(o *Options) {
			o.InitialCluster, o.Join, o.RaftAdvertise = nil, last.opts.address(), o.NodeID+":4162"
		}
		c.kill(one.id)
		c.wipe(one.id)
		one = c.start(one.id)
		time.Sleep(splitMemberTTL)
		c.pollMembers(10*time.Second, "one member is left behind", report(two.id))
		c.kill(two.id)
		c.wipe(two.id)
		two = c.start(two.id)
		time.Sleep(splitMemberTTL)
		c.pollMembers(10*time.Second, "there is one cluster", func() bool { return report()() && last.whole(3) })
	})
}

// Each of two survivors is recovered while the other is down. Each reports the other until one
// rejoins.
func TestTwoRecoveredClustersReportEachOther(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		one, two, lost := c.ids[0], c.ids[1], c.ids[2]
		c.kill(two)
		c.kill(lost)
		time.Sleep(10 * time.Second)
		c.recoverAs(one)
		c.kill(one)
		c.start(two)
		time.Sleep(10 * time.Second)
		c.recoverAs(two)
		c.start(one)
		left := func(id string) []string { return c.nodes[id].ClusterStatus(t.Context()).LeftBehind }
		c.pollMembers(10*time.Second, "the clusters report each other", func() bool { return slices.Equal(left(one), []string{two}) && slices.Equal(left(two), []string{one}) })
		c.kill(one)
		c.wipe(one)
		c.start(one)
		time.Sleep(splitMemberTTL)
		c.pollMembers(10*time.Second, "there is one cluster", func() bool { return len(left(one))+len(left(two)) == 0 && c.nodes[two].whole(2) })
	})
}

// At most one survivor forces a new cluster, if both are asked at once or one is asked while the
// other restarts.
func TestConcurrentRecoveriesAreRejected(t *testing.T) {
	t.Parallel()
	inCluster(t, 5, func(t *testing.T, c *testCluster) {
		one, two := c.followers()[0], c.followers()[1]
		for _, n := range c.nodes {
			if n != one && n != two {
				c.kill(n.id)
			}
		}
		time.Sleep(10 * time.Second)
		// Simulate a concurrent recovery on the second survivor.
		if by := two.membership.claim.acquire(); by != "" {
			t.Fatalf("%s holds the recovery claim, want it free", by)
		}
		c.wantConflict(one, "RECOVERY_UNDER_WAY: the member at "+two.opts.address())
		two.membership.claim.release()

		old := two
		c.recoverAs(one.id)
		c.kill(one.id) // as if it were still restarting
		c.wantConflict(old, "RECOVERY_UNDER_WAY: the member at "+one.opts.address())
		time.Sleep(claimLifetime)
		c.recoverAs(old.id) // the first survivor is now presumed lost
	})
}
