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
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// movedTo makes the given members use port instead of 4162 at their next start.
func (c *testCluster) movedTo(port string, ids ...string) {
	c.tweak = func(o *Options) {
		for i, entry := range o.InitialCluster {
			if id, _, _ := strings.Cut(entry, "="); slices.Contains(ids, id) {
				o.InitialCluster[i] = strings.Replace(entry, ":4162", ":"+port, 1)
			}
		}
	}
}

// Each member keeps its data and its vote.
func TestMembersCanChangeTheirAddressesOneAfterAnother(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		for i, id := range c.ids {
			c.stop(id)
			c.movedTo("5162", c.ids[:i+1]...)
			c.start(id)
			c.pollMembers(30*time.Second, "%s has rejoined", func() bool { return c.leader().whole(3) }, id)
		}
		for _, m := range c.leader().ClusterStatus(t.Context()).Members {
			if m.Address != m.ID+":5162" {
				t.Errorf("%s is recorded at %s, want port 5162", m.ID, m.Address)
			}
		}
		c.awaitProducers(time.Second, "orders", "")
	})
}

// The joining member must find the first one at its new address.
func TestSingleMemberCanChangeItsAddressAndThenGrow(t *testing.T) {
	t.Parallel()
	inCluster(t, 1, func(t *testing.T, c *testCluster) {
		c.stop("n1")
		c.movedTo("5162", "n1")
		c.untrusted = func(_, host string) bool { return host != "n2" }
		c.start("n1")
		c.pollMembers(10*time.Second, "the member is healthy", func() bool { return c.leader().whole(1) })
		c.ids = append(c.ids, "n2")
		alone := c.tweak
		c.tweak = func(o *Options) {
			alone(o)
			if o.NodeID == "n2" {
				o.InitialCluster, o.Join, o.RaftAdvertise = nil, "n1:5162", "n2:4162"
			}
		}
		c.start("n2")
		c.pollMembers(30*time.Second, "both members are voters", func() bool { return c.leader().whole(2) })
	})
}

// A process that runs on a copy of a member's data does not replace the running member.
func TestCopyOfARunningMemberCannotChangeItsAddress(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, lives := c.leader(), c.followers()[0]
		join := &peerpb.JoinRequest{Node: lives.id, Instance: lives.quorum.instance, Address: "elsewhere:4162"}
		if err := leader.membership.acceptJoin(t.Context(), join); !errors.Is(err, ErrRejected) || !strings.Contains(err.Error(), "is still running at "+lives.id+":4162") {
			t.Errorf("join of the copy: %v, want ErrRejected with the original's address", err)
		}
	})
}

// A copy exits, even if the flags of the other members confirm its address.
func TestCopyOfARunningMemberExits(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		original := c.nodes["n1"]
		c.useAddresses("copy:4162")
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
			t.Errorf("the copy exits with %v; members: %v; want the original's address and three healthy voters", err, c.leader().quorum.servers())
		}
	})
}

// The rejection is permanent, so it must reach the moving member as a Conflict.
func TestMemberCannotMoveToAnotherMembersAddress(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, moves := c.leader(), c.followers()[0]
		opts := *moves.opts
		opts.RaftAdvertise = leader.opts.address()
		moved := &membership{opts: &opts, quorum: moves.quorum, peers: moves.peers, store: moves.store}
		if err := moved.announceToLeader(t.Context(), leader.opts.address()); !errors.As(err, new(Conflict)) || !strings.HasPrefix(err.Error(), "ADDRESS_TAKEN") {
			t.Errorf("got %v, want the Conflict ADDRESS_TAKEN", err)
		}
	})
}

// The status reports the missing leader, although a node outside the cluster also responds.
func TestMovedMemberReportsThatNoLeaderIsKnown(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.useJoinWait()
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
			t.Errorf("moving is %q, want it to say that no leader is known", why)
		}
	})
}

// The error contains the leader's message without gRPC's prefixes.
func TestRefusedJoinReportsTheLeadersReason(t *testing.T) {
	err := &refusedJoin{"n1:4162", toStatus(fmt.Errorf("%w: the id n4 is in use", ErrRejected))}
	if want := "join via n1:4162: refused: the id n4 is in use"; err.Error() != want || !errors.Is(fromStatus(err), ErrRejected) {
		t.Errorf("got %v, want %s", err, want)
	}
}
