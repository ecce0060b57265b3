package replica

import (
	"testing"
	"time"

	"nsqraft/fsm"
)

// orphan registers an nsqd with owner, and orphans its session by restarting owner. It returns the
// time of the restart.
func (c *testCluster) orphan(owner *testNode) (since time.Time) {
	c.t.Helper()
	c.register(c.connect(owner, "nsqd"), "orders", "")
	c.awaitProducers(time.Second, "orders", "nsqd")
	since = time.Now()
	c.restart(owner.id)
	return since
}

// restart kills a member, starts it again and waits until it is ready.
func (c *testCluster) restart(id string) {
	c.t.Helper()
	c.kill(id)
	c.start(id)
	c.eventually(10*time.Second, "%s is ready again", func() bool { return c.nodes[id].reads.ready.Load() }, id)
}

// staysListed checks that every ready member lists the nsqd until the given time.
func (c *testCluster) staysListed(until time.Time) {
	c.t.Helper()
	for begun := time.Now(); time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		for _, id := range c.ids {
			if n := c.nodes[id]; n.up && n.reads.ready.Load() && n.producers("orders") != "nsqd" {
				c.t.Fatalf("%s lists %q, want nsqd for up to %v", id, n.producers("orders"), until.Sub(begun))
			}
		}
	}
}

func TestGracePeriodContinuesUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		change func(c *testCluster, leader *testNode)
	}{
		{"transferred", func(c *testCluster, leader *testNode) {
			if err := leader.succession.transferLocally(c.t.Context(), ""); err != nil {
				c.t.Fatal(err)
			}
		}},
		{"killed", func(c *testCluster, leader *testNode) { c.restart(leader.id) }},
		{"partitioned", func(c *testCluster, leader *testNode) {
			c.net.Isolate(leader.id)
			time.Sleep(2 * time.Second)
			c.net.Heal()
		}},
		{"two of three killed", func(c *testCluster, leader *testNode) {
			other := c.followersOf(leader)[0]
			c.kill(other.id)
			c.kill(leader.id)
			c.start(other.id)
			c.restart(leader.id)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				owner := c.followers()[0]
				since := c.orphan(owner)
				changes := 0
				for ; time.Since(since) < 40*time.Second; changes++ {
					c.staysListed(time.Now().Add(8 * time.Second))
					tt.change(c, c.leader())
				}
				c.staysListed(since.Add(44 * time.Second))
				// The grace period does not elapse during elections.
				c.awaitProducers(time.Until(since.Add(47*time.Second))+time.Duration(changes)*time.Second, "orders", "")
			})
		})
	}
}

func TestGracePeriodDoesNotElapseWithoutALeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		since := c.orphan(c.followers()[0])
		c.staysListed(since.Add(30 * time.Second))
		for _, id := range c.ids {
			c.net.Isolate(id)
		}
		c.staysListed(time.Now().Add(10 * time.Minute))
		c.net.Heal()
		c.leader()
		since = time.Now()
		c.staysListed(since.Add(14 * time.Second))
		c.awaitProducers(time.Until(since.Add(19*time.Second)), "orders", "")
	})
}

func TestIncarnationOrphanedAgainGetsAFullGracePeriod(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		owner := c.followers()[0]
		c.register(c.connect(owner, "nsqd"), "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
		orphaned := func() bool { return c.leader().incarnation(owner.id).Orphaned }
		partition := func() time.Time {
			c.net.Isolate(owner.id)
			since := time.Now()
			c.pollMembers(5*time.Second, "the incarnation is orphaned", orphaned)
			time.Sleep(time.Second) // lets the followers learn of it
			if err := c.leader().succession.transferLocally(t.Context(), ""); err != nil {
				t.Fatal(err)
			}
			return since
		}
		c.staysListed(partition().Add(40 * time.Second))
		c.net.Heal()
		c.pollMembers(rejoin, "the incarnation is reclaimed", func() bool { return !orphaned() })
		since := partition()
		for time.Since(since) < 44*time.Second {
			if got := c.leader().producers("orders"); got != "nsqd" {
				t.Fatalf("%q is listed %v after the second partition began, want nsqd", got, time.Since(since))
			}
			time.Sleep(100 * time.Millisecond)
		}
		c.eventually(time.Until(since.Add(48*time.Second)), "the producer is removed", func() bool { return c.leader().producers("orders") == "" })
	})
}

func TestMemberThatOnlyTheNextLeaderReachesIsReclaimed(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, owner := c.leader(), c.followers()[0]
		c.register(c.connect(owner, "nsqd"), "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
		c.net.Cut(leader.id, owner.id)
		c.staysListed(time.Now().Add(44 * time.Second))
		c.net.Isolate(leader.id)
		c.eventually(5*time.Second, "another leader has reclaimed the incarnation", func() bool {
			next := c.leader()
			return next != leader && !next.incarnation(owner.id).Orphaned
		})
		c.staysListed(time.Now().Add(2 * time.Minute))
	})
}

func TestGraceTimerOfOneOrphaningNeverDecreases(t *testing.T) {
	orphan := func(at uint64) fsm.Life { return fsm.Life{Node: "n3", Epoch: 1, Orphaned: true, OrphanedAt: at} }
	var leader, follower graceTimers
	now := time.Now()
	leader.start(now)
	leader.elapsed(orphan(10), 3*time.Second)
	now = now.Add(500 * time.Millisecond)
	leader.advance(now)
	now = now.Add(300 * time.Millisecond)
	follower.replace(leader.snapshot(now), now)
	if got, want := follower.elapsed(orphan(10), 0), 3800*time.Millisecond; got != want {
		t.Errorf("the next leader continues from %v, want %v", got, want)
	}
	leader.merge(follower.snapshot(now), now)
	now = now.Add(200 * time.Millisecond)
	leader.advance(now)
	if got, want := leader.elapsed(orphan(10), 0), 4*time.Second; got != want {
		t.Errorf("a leader that merges its own snapshot continues from %v, want %v", got, want)
	}
	var restarted graceTimers // a member that has just started
	restarted.elapsed(orphan(10), time.Second)
	restarted.merge(follower.snapshot(now), now)
	if got, want := restarted.elapsed(orphan(10), 0), 3800*time.Millisecond; got != want {
		t.Errorf("a leader that has just started continues from %v, want %v", got, want)
	}
	if got, want := restarted.elapsed(orphan(20), time.Second), time.Second; got != want {
		t.Errorf("orphaned again: %v, want %v", got, want)
	}
	restarted.merge(follower.snapshot(now), now)
	if got, want := restarted.elapsed(orphan(20), 0), time.Second; got != want {
		t.Errorf("after merging the timer of an earlier orphaning: %v, want %v", got, want)
	}
	leader.start(now.Add(time.Minute)) // the timers were stopped for a minute
	leader.advance(now.Add(time.Minute + time.Second))
	if got, want := leader.elapsed(orphan(10), 0), 5*time.Second; got != want {
		t.Errorf("after the timers were stopped for a minute: %v, want %v", got, want)
	}
}
