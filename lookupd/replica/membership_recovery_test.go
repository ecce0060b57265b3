package replica

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/replica/internal/storage"
)

// recoverAs has a survivor go on alone, as its process does.
func (c *testCluster) recoverAs(id string) *testNode {
	c.t.Helper()
	n := c.nodes[id]
	if err := n.Recover(c.t.Context()); err != nil {
		c.t.Fatalf("recover by %s: %v", id, err)
	}
	if err := <-n.failed; !errors.Is(err, ErrRestart) {
		c.t.Fatalf("%s ends with %v", id, err)
	}
	c.stop(id)
	return c.start(id)
}

// wantConflict wants a refusal that begins so, and nothing changed.
func (c *testCluster) wantConflict(n *testNode, begin string) {
	c.t.Helper()
	err := n.Recover(c.t.Context())
	if !errors.As(err, new(Conflict)) || !strings.HasPrefix(err.Error(), begin) || n.store.Identity().Recovering != "" {
		c.t.Errorf("recover by %s: %v, want %s", n.id, err, begin)
	}
}

// One of three goes on with all it knew, also after a crash in between, and the others join it
// with empty disks.
func TestRecoverAndJoinAgain(t *testing.T) {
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
				t.Errorf("room for %d bytes is made", size)
			}
			return storage.ErrNoSpace
		}
		c.wantConflict(last, "NO_ROOM: not enough disk space for a snapshot")
		if last.View().Topic("orders") == nil || len(last.failed) > 0 {
			t.Error("it does not go on")
		}
		hooks(last.store).checkSpace = room

		save := hooks(last.store).saveIdentity
		hooks(last.store).saveIdentity = func(id storage.Identity) error {
			if id.Recovering == "" {
				return errors.New("the power fails")
			}
			return save(id)
		}
		if err := last.Recover(t.Context()); err != nil {
			t.Fatal(err)
		}
		<-last.failed
		c.kill(last.id)
		if err := forceNewCluster(last.store, last.raftConfig(), last.opts.address()); err == nil {
			t.Fatal("it was not interrupted")
		}
		hooks(last.store).saveIdentity = save

		n := c.start(last.id)
		c.eventually(10*time.Second, "it leads", func() bool { return n.whole(1) })
		if n.store.ClusterID() == old || n.store.Identity().Former != old {
			t.Errorf("it belongs to %s, formerly %s; the lost cluster is %s", n.store.ClusterID(), n.store.Identity().Former, old)
		}
		c.must(n.do(t.Context(), fsm.CreateTopic("later")))
		for _, id := range []string{leader.id, lost.id} {
			c.wipe(id)
			c.start(id)
		}
		c.eventually(time.Minute, "all vote", func() bool { return c.leader().whole(3) })
		for _, id := range c.ids {
			if v := c.nodes[id].View(); v.Topic("orders") == nil || len(v.Topic("orders").Channels()) != 1 || v.Topic("later") == nil {
				t.Errorf("%s has lost something", id)
			}
		}
	})
}

// A log may end with what is no command: after a recovery the snapshot ends there, and the log begins
// behind it. All start from that again, and again.
func TestStartAgainAfterRecovery(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		replaced := c.followers()[0].id
		c.kill(replaced)
		c.wipe(replaced)
		c.start(replaced)
		c.eventually(time.Minute, "all vote", func() bool { return c.leader().whole(3) })
		survivor := c.leader().id
		for _, id := range c.ids {
			if id != survivor {
				c.kill(id)
			}
		}
		time.Sleep(10 * time.Second)
		n := c.recoverAs(survivor)
		c.eventually(10*time.Second, "it leads", func() bool { return n.whole(1) })
		for _, id := range c.ids {
			if id != survivor {
				c.wipe(id)
				c.start(id)
			}
		}
		c.eventually(time.Minute, "all vote", func() bool { return c.leader().whole(3) })
		for _, id := range slices.Concat(c.ids, c.ids) {
			c.stop(id)
			c.start(id)
			c.eventually(time.Minute, "all vote", func() bool { return c.leader().whole(3) })
			if c.nodes[id].View().Topic("orders") == nil {
				t.Errorf("%s has lost something", id)
			}
		}
	})
}

// Of two survivors of five, the one that knows less refuses.
func TestRecoverOneOfTwoSurvivors(t *testing.T) {
	t.Parallel()
	inCluster(t, 5, func(t *testing.T, c *testCluster) {
		leader, others := c.leader(), c.followers()
		behind, ahead := others[0], others[1]
		c.kill(behind.id)
		c.must(leader.do(t.Context(), fsm.CreateTopic("orders")))
		c.eventually(time.Second, "it is there", func() bool { return ahead.View().Topic("orders") != nil })
		for _, n := range []*testNode{leader, others[2], others[3]} {
			c.kill(n.id)
		}
		time.Sleep(10 * time.Second) // nobody leads any more
		behind = c.start(behind.id)
		time.Sleep(10 * time.Second)
		c.wantConflict(behind, "OTHER_KNOWS_MORE: "+ahead.id+" has a newer log")
		n := c.recoverAs(ahead.id)
		c.eventually(10*time.Second, "it leads", func() bool { return n.whole(1) && n.View().Topic("orders") != nil })
		c.eventually(10*time.Second, "who was left behind says so", func() bool {
			return c.heard.count("recovered without this member", "by="+ahead.id) == 1
		})

		// The others find it beside the survivor that still waits, and that one last.
		c.kill(behind.id)
		c.start(behind.id)
		for _, n := range []*testNode{leader, others[2], others[3]} {
			c.wipe(n.id)
			c.start(n.id)
		}
		c.eventually(time.Minute, "four vote", func() bool { return n.whole(4) })
		c.kill(behind.id)
		c.wipe(behind.id)
		c.start(behind.id)
		c.eventually(time.Minute, "all vote", func() bool { return n.whole(5) })
	})
}

// A member that was only cut off is recovered by mistake: the others go on, and neither ends.
func TestRecoverWhatWasNotLost(t *testing.T) {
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
		c.eventually(10*time.Second, "they go on", func() bool {
			_, err := rest[0].Consistent(t.Context())
			return err == nil && n.whole(1)
		})
		if by := rest[1].ClusterStatus(t.Context()).RecoveredBy; by != n.opts.address() {
			t.Errorf("they say that %q was recovered without them", by)
		}

		c.tweak = func(o *Options) {
			o.InitialCluster, o.Join, o.RaftAdvertise = nil, rest[1].opts.address(), o.NodeID+":4162"
		}
		c.kill(n.id)
		c.wipe(n.id)
		n = c.start(n.id)
		c.eventually(time.Minute, "it is one of them again", func() bool {
			return c.leader().whole(3) && rest[1].ClusterStatus(t.Context()).RecoveredBy == ""
		})
	})
}

// A lost member that is back with its data knows that it was left behind, and cannot be recovered
// too; nor do those end the survivor that were started anew and formed a cluster without it.
func TestSurvivorIsTheOnlyOne(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		last, lost, back := c.leader(), c.followers()[0], c.followers()[1]
		c.kill(lost.id)
		c.kill(back.id)
		time.Sleep(10 * time.Second)
		last = c.recoverAs(last.id)
		c.eventually(10*time.Second, "it leads", func() bool { return last.whole(1) })
		back = c.start(back.id)
		c.eventually(30*time.Second, "it knows", func() bool {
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
		c.eventually(30*time.Second, "they formed another cluster", func() bool { return lost.whole(2) })
		c.stop(last.id)
		last = c.start(last.id)
		time.Sleep(time.Minute)
		if !last.whole(1) || last.View().Topic("orders") == nil {
			t.Error("the survivor does not go on")
		}
	})
}

// The lost members are back with their data, and are a majority of the old cluster: whoever is asked of
// either one tells of the other, for as long as there are two.
func TestTwoClustersTellOfEachOther(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		last, one, two := c.leader(), c.followers()[0], c.followers()[1]
		c.kill(one.id)
		c.kill(two.id)
		time.Sleep(10 * time.Second)
		last = c.recoverAs(last.id)
		c.eventually(10*time.Second, "it leads", func() bool { return last.whole(1) })
		one, two = c.start(one.id), c.start(two.id)
		tell := func(left ...string) func() bool {
			return func() bool {
				for _, n := range []*testNode{one, two} {
					by := ""
					if slices.Contains(left, n.id) {
						by = last.opts.address()
					}
					if st := n.ClusterStatus(t.Context()); st.RecoveredBy != by || st.Leader == "" && len(left) == 2 {
						return false
					}
				}
				return slices.Equal(last.ClusterStatus(t.Context()).LeftBehind, left)
			}
		}
		both := []string{one.id, two.id}
		slices.Sort(both)
		c.eventually(10*time.Second, "they tell", tell(both...))
		for range 10 {
			time.Sleep(20 * time.Second)
			if !tell(both...)() {
				t.Fatal("they tell no more")
			}
		}

		c.tweak = func(o *Options) {
			o.InitialCluster, o.Join, o.RaftAdvertise = nil, last.opts.address(), o.NodeID+":4162"
		}
		c.kill(one.id)
		c.wipe(one.id)
		one = c.start(one.id)
		time.Sleep(splitMemberTTL)
		c.eventually(10*time.Second, "one is left", tell(two.id))
		c.kill(two.id)
		c.wipe(two.id)
		two = c.start(two.id)
		time.Sleep(splitMemberTTL)
		c.eventually(10*time.Second, "there is one cluster", func() bool { return tell()() && last.whole(3) })
	})
}

// Two survivors were recovered, one while the other was down: each tells of the other, until one has joined.
func TestTwoRecoveredClustersTellOfEachOther(t *testing.T) {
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
		c.eventually(10*time.Second, "they tell", func() bool { return slices.Equal(left(one), []string{two}) && slices.Equal(left(two), []string{one}) })
		c.kill(one)
		c.wipe(one)
		c.start(one)
		time.Sleep(splitMemberTTL)
		c.eventually(10*time.Second, "there is one cluster", func() bool { return len(left(one))+len(left(two)) == 0 && c.nodes[two].whole(2) })
	})
}

// Of two survivors that are asked at once, or while the other begins anew, one at most goes on alone.
func TestSurvivorsAreNotRecoveredTwice(t *testing.T) {
	t.Parallel()
	inCluster(t, 5, func(t *testing.T, c *testCluster) {
		one, two := c.followers()[0], c.followers()[1]
		for _, n := range c.nodes {
			if n != one && n != two {
				c.kill(n.id)
			}
		}
		time.Sleep(10 * time.Second)
		// Both have found nobody that goes on alone, and say so.
		if by := two.membership.claim.acquire(); by != "" {
			t.Fatalf("%s has the claim", by)
		}
		c.wantConflict(one, "RECOVERY_UNDER_WAY: the member at "+two.opts.address())
		two.membership.claim.release()

		old := two
		c.recoverAs(one.id)
		c.kill(one.id) // it has not come up again
		c.wantConflict(old, "RECOVERY_UNDER_WAY: the member at "+one.opts.address())
		time.Sleep(claimLifetime)
		c.recoverAs(old.id) // the first was lost as well
	})
}
