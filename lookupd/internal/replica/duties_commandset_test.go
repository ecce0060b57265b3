package replica

import (
	"errors"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/peerpb"

	"github.com/hashicorp/raft"
)

// inClusterOfAnySets runs scenario on three members that accept every command set. The earlier sets then stand in for
// the previous release during a rolling upgrade to a new set.
func inClusterOfAnySets(t *testing.T, scenario func(*testing.T, *testCluster)) {
	c := newTestCluster(t, 3)
	c.oldestSet = 1
	c.run(scenario)
}

func TestCommandSetIsTheLowestOfAllMembers(t *testing.T) {
	t.Parallel()
	inClusterOfAnySets(t, func(t *testing.T, c *testCluster) {
		everywhere := func(want uint32) {
			t.Helper()
			for _, id := range c.ids {
				if n := c.nodes[id]; n.up {
					c.eventually(2*time.Second, "%s uses command set %d", func() bool { return n.duties.commandSet() == want }, id, want)
				}
			}
		}
		everywhere(fsm.CommandSet)
		older := c.followers()[0]
		older.duties.commandSets.mu.Lock()
		older.duties.commandSets.own = 1 // simulates an older version
		older.duties.commandSets.mu.Unlock()
		everywhere(1)
		for _, id := range c.ids {
			late := fsm.EndProducer("an nsqd")
			if _, err := c.nodes[id].Submit(t.Context(), late).Wait(); !errors.Is(err, ErrOlderMember) {
				t.Errorf("%s: a mutation of set 2 with an older member: %v, want ErrOlderMember", id, err)
			}
		}
		c.kill(older.id)
		everywhere(1) // a stopped member still counts

		c.start(older.id)
		everywhere(fsm.CommandSet)
		// The next leader knows the command sets of all members, including the previous leader's.
		c.kill(c.leader().id)
		for _, n := range c.nodes {
			if n.up && n.duties.commandSet() != fsm.CommandSet {
				t.Errorf("%s uses command set %d after the leader was killed, want %d", n.id, n.duties.commandSet(), fsm.CommandSet)
			}
		}
		c.leader()
		everywhere(fsm.CommandSet)
	})
}

func TestDeposedLeaderKeepsTheCommandSet(t *testing.T) {
	t.Parallel()
	inClusterOfAnySets(t, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		c.eventually(2*time.Second, "the leader knows all command sets", func() bool { return leader.duties.commandSet() == fsm.CommandSet })
		for _, n := range c.followers() {
			c.kill(n.id)
		}
		c.eventually(10*time.Second, "the leader steps down", func() bool { return leader.duties.term.Load() == nil })
		if got := leader.duties.commandSet(); got != fsm.CommandSet {
			t.Errorf("the deposed leader uses command set %d, want %d", got, fsm.CommandSet)
		}
	})
}

func TestCommandSetOfAMemberThatStaysDownAfterAFullRestart(t *testing.T) {
	t.Parallel()
	for _, set := range []uint32{fsm.CommandSet, 3} {
		inClusterOfAnySets(t, func(t *testing.T, c *testCluster) {
			absent := c.nodes["n3"]
			absent.duties.commandSets.mu.Lock()
			absent.duties.commandSets.own = set
			absent.duties.commandSets.mu.Unlock()
			time.Sleep(3 * maintenanceInterval)
			for _, id := range c.ids {
				c.kill(id)
			}
			running := []*testNode{c.start("n1"), c.start("n2")}
			if got := c.leader().duties.commandSet(); got != 1 {
				t.Errorf("the new leader uses command set %d before n3 could report a rollback, want 1", got)
			}
			for _, n := range running {
				c.eventually(leaseTTL+time.Second, "%s uses command set %d", func() bool { return n.duties.commandSet() == set }, n.id, set)
			}
		})
	}
}

// A crash can come at any time between two ticks of the periodic maintenance.
func TestCommandSetSurvivesACrashDirectlyAfterItIsReported(t *testing.T) {
	t.Parallel()
	const set = 3
	for _, delay := range []time.Duration{0, maintenanceInterval / 2} {
		inClusterOfAnySets(t, func(t *testing.T, c *testCluster) {
			time.Sleep(delay)
			absent := c.nodes["n3"]
			absent.duties.commandSets.mu.Lock()
			absent.duties.commandSets.own = set
			absent.duties.commandSets.mu.Unlock()
			time.Sleep(3 * renewEvery) // n3 tells the leader, which tells the other follower
			for _, id := range c.ids {
				c.kill(id)
			}
			for _, n := range []*testNode{c.start("n1"), c.start("n2")} {
				c.eventually(5*leaseTTL, "%s uses command set %d", func() bool { return n.duties.commandSet() == set }, n.id, set)
			}
		})
	}
}

func TestNewestKindsIsAValidCommandSet(t *testing.T) {
	if least := fsm.CommandSetOf(fsm.SetPaused("", "", true)); newestKinds < least || newestKinds > fsm.CommandSet {
		t.Errorf("newestKinds is %d, want %d to %d", newestKinds, least, fsm.CommandSet)
	}
}

// An older member may be unable to apply the log. As a voter, it could cost the cluster its quorum.
func TestOlderMemberIsNotPromotedAmongNewerVoters(t *testing.T) {
	t.Parallel()
	inClusterOfAnySets(t, func(t *testing.T, c *testCluster) {
		c.eventually(2*time.Second, "all members have reported their command sets", func() bool { return c.leader().duties.commandSet() == fsm.CommandSet })
		c.useJoinWait()
		n4 := c.start("n4")
		n4.duties.commandSets.mu.Lock()
		n4.duties.commandSets.own = newestKinds - 1
		n4.duties.commandSets.mu.Unlock()
		if _, refusal, err := c.leader().Add(t.Context(), "n4:4162"); refusal != "" || err != nil {
			t.Fatal(refusal, err)
		}
		time.Sleep(time.Minute)
		if _, votes := c.leader().quorum.voter("n4"); votes || c.logged.count("runs an older version than all voters", "member=n4") != 1 {
			t.Errorf("n4 is a voter: %v, with %d warnings; want a nonvoter and one warning", votes, c.logged.count("runs an older version than all voters", "member=n4"))
		}
		c.kill("n4")
		c.awaitVoter(c.start("n4")) // as if it had been upgraded
	})
}

func TestFollowerUsesOnlyTheExplicitCommandSetsOfItsLeader(t *testing.T) {
	members := []raft.Server{{ID: "n1/a"}, {ID: "n2/a"}, {ID: "n3/a"}, {ID: "n3/lost", Address: vacated("n3/lost")}}
	for name, tt := range map[string]struct {
		sets map[string]uint32
		want uint32
	}{
		"a member has not reported": {map[string]uint32{"n2/a": 11}, 11},
		"a placeholder":             {map[string]uint32{"n2/a": 11, "n3/a": 11, "n3/lost": 1}, 11},
		"an older member":           {map[string]uint32{"n2/a": 11, "n3/a": 6}, 6},
	} {
		c := &commandSets{oldest: oldestCommandSet}
		c.replace(&peerpb.RenewResponse{CommandSet: 1, CommandSets: tt.sets}) // as version 0.12.0 responds
		if got := c.supportedByAll("n1/a", members); got != tt.want {
			t.Errorf("%s: command set %d, want %d", name, got, tt.want)
		}
	}
}

// After all members were stopped for an upgrade, one may stay down.
func TestMemberThatIsDownBlocksNoMutation(t *testing.T) {
	t.Parallel()
	for _, stored := range []uint32{0, 1, oldestCommandSet - 1} {
		inCluster(t, 3, func(t *testing.T, c *testCluster) {
			sets := map[string]uint32{string(c.nodes["n3"].quorum.self): stored}
			for _, id := range c.ids {
				c.kill(id)
				if err := c.nodes[id].store.SaveCommandSets(sets); err != nil {
					t.Fatal(err)
				}
			}
			running := []*testNode{c.start("n1"), c.start("n2")}
			c.leader()
			for range 2 { // before and after the stored entries begin to count
				for _, n := range running {
					c.must(n.do(t.Context(), fsm.RecordExit("i")))
				}
				time.Sleep(2 * leaseTTL)
			}
		})
	}
}
