package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

const heldBack = "delaying its candidacy"

// losesLease partitions the leader until it steps down.
func (c *testCluster) losesLease(leader *testNode) {
	c.t.Helper()
	c.net.Isolate(leader.id)
	c.eventually(time.Second, "%s steps down", func() bool { return leader.raft.State() != raft.Leader }, leader.id)
	synctest.Wait() // holdBack must run before the held responses arrive
	c.net.Heal()
}

// A leader with a lossy link would otherwise be elected again, and lose its lease every few
// seconds.
func TestLeaderThatLostItsLeaseIsReplacedByAnotherMember(t *testing.T) {
	t.Parallel()
	for _, timing := range []string{"lan", "wan"} {
		t.Run(timing, func(t *testing.T) {
			c := newTestCluster(t, 3)
			c.tweak = func(o *Options) { o.RaftTiming = timing }
			c.inBubble(func() {
				for _, id := range c.ids {
					c.start(id)
				}
				for round := 1; round <= 8; round++ {
					c.leaseRound(round)
				}
			})
		})
	}
}

func (c *testCluster) leaseRound(round int) {
	c.t.Helper()
	old, before := c.leader(), c.logged.count(heldBack)
	time.Sleep(5 * time.Second)
	c.losesLease(old)
	begun := time.Now()
	next := c.leader()
	took := time.Since(begun)
	c.t.Logf("round %d: %s after %s, in %v", round, next.id, old.id, took)
	if next == old {
		c.t.Errorf("round %d: %s leads again", round, old.id)
	}
	if limit := 2 * old.succession.holdBackPause(); took > limit {
		c.t.Errorf("round %d: a new leader took %v, want at most %v", round, took, limit)
	}
	if got := c.logged.count(heldBack); got != before+1 {
		c.t.Errorf("round %d: the delayed candidacy was logged %d times, want once", round, got-before)
	}
	// The old leader may be needed if its successor fails now.
	c.eventually(100*time.Millisecond, "%s stops delaying its candidacy", func() bool { return !old.holdsBack() }, old.id)
}

// The followers have the timeouts that retransmitted heartbeats cause, and the leader does not know them.
func TestLeaderThatLostItsLeaseWaitsForFollowersWithExtendedTimeouts(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.tweak = func(o *Options) {
		if o.NodeID != c.ids[0] {
			o.HeartbeatTimeout, o.ElectionTimeout = 900*time.Millisecond, 900*time.Millisecond
		}
	}
	c.inBubble(func() {
		for _, id := range c.ids {
			c.start(id)
		}
		for round := 1; round <= 8; round++ {
			time.Sleep(5 * time.Second)
			if err := c.leader().Transfer(c.t.Context(), c.ids[0]); err != nil {
				c.t.Fatal(err)
			}
			time.Sleep(5 * time.Second)

			old := c.leader()
			c.losesLease(old)
			begun := time.Now()
			if c.leader() == old {
				c.t.Errorf("round %d: %s leads again after %v", round, old.id, time.Since(begun))
			}
		}
	})
}

// wantReelection makes the leader lose its lease, and waits until it leads again. The other members start no
// election meanwhile, as if their logs could not win.
func (c *testCluster) wantReelection(old *testNode, within time.Duration, others ...*testNode) {
	c.t.Helper()
	restrainOthers := func() {
		for _, n := range others {
			n.transport.HoldBack(time.Hour)
		}
	}

	deadline := time.Now().Add(within)
	restrainOthers()
	c.losesLease(old)
	c.eventually(time.Until(deadline), "%s leads again", func() bool {
		restrainOthers() // a late heartbeat ends their delay
		return old.raft.State() == raft.Leader
	}, old.id)
	if got := c.logged.count(heldBack); got != 1 {
		c.t.Errorf("the delayed candidacy was logged %d times, want once", got)
	}
}

func TestDelayedCandidacyEndsWhenTheOthersReportThatTheyLackAQuorum(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(_ *testing.T, c *testCluster) {
		time.Sleep(5 * time.Second)
		old, followers := c.leader(), c.followers()
		c.kill(followers[1].id)
		c.wantReelection(old, 2500*time.Millisecond, followers[0])
	})
}

func TestDelayedCandidacyEndsInTimeIfConnectedMembersElectNoLeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(_ *testing.T, c *testCluster) {
		time.Sleep(5 * time.Second)
		c.wantReelection(c.leader(), 5*time.Second, c.followers()...)
	})
}

// holdsBack reports whether n suppresses its pre-votes. A pre-vote that is sent to a nonexistent
// server fails.
func (n *testNode) holdsBack() bool {
	return n.transport.RequestPreVote("nobody", "nobody:4162", &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{}) == nil
}

func TestLeaderThatTheQuorumNeedsDoesNotDelayItsCandidacy(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.kill(c.followers()[0].id)
		again := 0
		for round := 1; round <= 8; round++ {
			old := c.leader()
			time.Sleep(5 * time.Second) // the killed member must no longer count as recently heard
			c.losesLease(old)
			begun := time.Now()
			if c.leader() == old {
				again++
			}
			// The other member may time out first and win.
			if took, limit := time.Since(begun), 2*old.succession.holdBackPause(); took > limit {
				t.Errorf("round %d: no leader for %v, want at most %v", round, took, limit)
			}
		}
		if again == 0 {
			t.Error("the old leader was not elected again in any round")
		}
		if got := c.logged.count(heldBack); got > 0 {
			t.Errorf("the candidacy was delayed %d times with one of three members down, want never", got)
		}
	})
}

func TestLeadershipEndedWithoutQuorumLossDelaysNoCandidacy(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		for range 5 {
			leader := c.leader()
			time.Sleep(time.Second)
			if err := leader.Transfer(t.Context(), c.followersOf(leader)[0].id); err != nil {
				t.Fatal(err)
			}
			c.eventually(time.Second, "%s is a follower", func() bool { return leader.raft.State() == raft.Follower }, leader.id)
		}
		c.stop(c.leader().id)
		leader := c.leader()
		time.Sleep(time.Second)
		leader.succession.holdBack(leader.raft.CurrentTerm()) // as after a failed write
		if got := c.logged.count(heldBack); got > 0 {
			t.Errorf("the candidacy was delayed %d times after transfers, a stop and a failed write, want never", got)
		}
	})
}

func TestLeaderOfAPastTermDoesNotDelayItsCandidacy(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old := c.leader()
		time.Sleep(time.Second)
		term := old.raft.CurrentTerm()
		if err := old.Transfer(t.Context(), c.followersOf(old)[0].id); err != nil {
			t.Fatal(err)
		}
		c.leader()
		time.Sleep(time.Second)
		old.succession.holdBack(term) // as if it had been paused during the change of leader
		if got := c.logged.count(heldBack); got > 0 || old.holdsBack() {
			t.Errorf("the delayed candidacy was logged %d times and is in force: %t; want neither", got, old.holdsBack())
		}
	})
}
