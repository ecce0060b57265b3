package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/lookupd/peerpb"
	"nsqraft/lookupd/replica/internal/storage"
)

// movedTo has members come back at other ports than their 4162.
func (c *testCluster) movedTo(port string, ids ...string) {
	c.tweak = func(o *Options) {
		for i, entry := range o.InitialCluster {
			if id, _, _ := strings.Cut(entry, "="); slices.Contains(ids, id) {
				o.InitialCluster[i] = strings.Replace(entry, ":4162", ":"+port, 1)
			}
		}
	}
}

// One member after the other moves, with its data and its vote, and nothing is lost.
func TestMembersMove(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		for i, id := range c.ids {
			c.stop(id)
			c.movedTo("5162", c.ids[:i+1]...)
			c.start(id)
			c.eventually(30*time.Second, "%s is back", func() bool { return c.leader().whole(3) }, id)
		}
		for _, m := range c.leader().ClusterStatus(t.Context()).Members {
			if m.Address != m.ID+":5162" {
				t.Errorf("%s is known at %s", m.ID, m.Address)
			}
		}
		c.seen(time.Second, "orders", "")
	})
}

// One that was alone moves and grows: the others find it where it is.
func TestAMemberThatWasAloneMovesAndGrows(t *testing.T) {
	t.Parallel()
	inCluster(t, 1, func(t *testing.T, c *testCluster) {
		c.stop("n1")
		c.movedTo("5162", "n1")
		c.start("n1")
		c.eventually(10*time.Second, "it is well", func() bool { return c.leader().whole(1) })
		c.ids = append(c.ids, "n2")
		alone := c.tweak
		c.tweak = func(o *Options) {
			if alone(o); o.NodeID == "n2" {
				o.InitialCluster, o.Join, o.RaftAdvertise = nil, "n1:5162", "n2:4162"
			}
		}
		c.start("n2")
		c.eventually(30*time.Second, "both vote", func() bool { return c.leader().whole(2) })
	})
}

// A copy of its data that is started elsewhere does not take the place of a member that lives.
func TestACopyDoesNotMoveAMember(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, lives := c.leader(), c.followers()[0]
		join := &peerpb.JoinRequest{Node: lives.id, Instance: lives.quorum.instance, Address: "elsewhere:4162"}
		if err := leader.membership.acceptJoin(t.Context(), join); !errors.Is(err, ErrRejected) || !strings.Contains(err.Error(), "is still running at "+lives.id+":4162") {
			t.Errorf("the copy is told %v", err)
		}
	})
}

// A copy exits, even if the flags of the other members confirm its address.
func TestACopyExits(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		original := c.nodes["n1"]
		c.at("copy:4162")
		c.stop("n2")
		if err := c.start("n2").membership.acceptMove(t.Context(), original.quorum.self, "copy:4162"); !errors.Is(err, ErrRejected) {
			t.Errorf("n2 answers the copy with %v, want ErrRejected", err)
		}
		store, first := storage.Memory("n1"), new(raft.Log)
		setIdentity(store, func(id *storage.Identity) {
			id.Instance, id.Cluster = original.quorum.instance, original.store.ClusterID()
		})
		if err := errors.Join(original.store.Log.GetLog(1, first), store.Log.StoreLog(first)); err != nil {
			t.Fatal(err)
		}
		c.nodes["copy"] = &testNode{id: "copy", store: store}
		at := c.tweak
		c.tweak = func(o *Options) { at(o); o.NodeID = "n1" }
		n := c.start("copy")
		c.eventually(2*duplicateTimeout, "the copy exits", func() bool { return len(n.failed) > 0 })
		if err := <-n.failed; !strings.Contains(err.Error(), "is still running at n1:4162") || !c.leader().whole(3) {
			t.Errorf("the copy exits with %v; members: %v", err, c.leader().quorum.servers())
		}
	})
}

// The address of another member is refused for good, and that is heard as such.
func TestAMemberDoesNotMoveToAnother(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, moves := c.leader(), c.followers()[0]
		opts := *moves.opts
		opts.RaftAdvertise = leader.opts.address()
		moved := &membership{opts: &opts, quorum: moves.quorum, peers: moves.peers, store: moves.store}
		if err := moved.announceToLeader(t.Context(), leader.opts.address()); !errors.As(err, new(Conflict)) || !strings.HasPrefix(err.Error(), "ADDRESS_TAKEN") {
			t.Errorf("it is told %v, want a Conflict", err)
		}
	})
}

// Who cannot move for want of a leader hears of that, whoever else is asked too.
func TestAMemberDoesNotMoveWithoutALeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.waiting()
		c.start("n4")
		last := c.followers()[0]
		for _, n := range c.followersOf(last) {
			c.kill(n.id)
		}
		time.Sleep(10 * time.Second)
		c.kill(last.id)
		c.tweak = func(o *Options) { o.InitialCluster, o.Join, o.RaftAdvertise = nil, "n4:4162", last.id+":5162" }
		c.start(last.id)
		time.Sleep(3 * time.Second)
		if why := last.ClusterStatus(t.Context()).Moving; !strings.Contains(why, "no leader is known") {
			t.Errorf("moving is %q", why)
		}
	})
}

// What a leader says of a join is told as it said it.
func TestRefusedJoin(t *testing.T) {
	err := &refusedJoin{"n1:4162", toStatus(fmt.Errorf("%w: the id n4 is in use", ErrRejected))}
	if want := "join via n1:4162: refused: the id n4 is in use"; err.Error() != want || !errors.Is(fromStatus(err), ErrRejected) {
		t.Errorf("%v, want %s", err, want)
	}
}
