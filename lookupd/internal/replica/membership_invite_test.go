package replica

import (
	"errors"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// useJoinWait makes n4 and later nodes start with --join=wait.
func (c *testCluster) useJoinWait() {
	c.tweak = func(o *Options) {
		if o.NodeID > "n3" {
			o.InitialCluster, o.Join, o.RaftAdvertise = nil, joinWait, o.NodeID+":4162"
		} else {
			o.InitialCluster = []string{"n1=n1:4162,n2=n2:4162,n3=n3:4162"}
		}
	}
}

func (c *testCluster) awaitVoter(n *testNode) {
	c.t.Helper()
	c.pollMembers(20*time.Second, "%s is a ready voter", func() bool {
		_, ok := c.leader().quorum.voter(n.id)
		return ok && n.reads.ready.Load()
	}, n.id)
}

func TestWaitingNodeCanBeAddedThroughAnyMember(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.register(c.connect(c.leader(), "nsqd"), "orders", "")
		c.useJoinWait()
		for i, id := range []string{"n4", "n5"} {
			through := c.leader()
			if i == 1 {
				through = c.followers()[0]
			}
			n := c.start(id)
			time.Sleep(time.Minute)
			if n.quorum.hasConfiguration() || n.reads.ready.Load() {
				t.Fatalf("%s joined a cluster before it was added", id)
			}
			if got, refusal, err := through.Add(t.Context(), id+":4162"); got != id || refusal != "" || err != nil {
				t.Fatalf("add %s: got node %q, refusal %q and error %v, want success", id, got, refusal, err)
			}
			c.ids = append(c.ids, id)
			c.awaitVoter(n)
		}
		c.awaitProducers(time.Second, "orders", "nsqd")
		c.register(c.connect(c.nodes["n5"], "other"), "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd other")

		// Once the node is a member, --join=wait has no effect.
		c.kill("n4")
		c.awaitVoter(c.start("n4"))
	})
}

func TestAddRefusesUnsuitableNodes(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.useJoinWait()
		waiting := c.tweak
		c.tweak = func(o *Options) {
			waiting(o)
			switch o.NodeID {
			case "n6": // does not wait to be added
				o.Join = "nobody:4162"
			case "n7": // forms its own cluster
				o.Join = ""
			case "n8": // advertises an unreachable address
				o.RaftAdvertise = "elsewhere:4162"
			}
		}
		leader, follower := c.leader(), c.followers()[0]
		c.start("n5")
		// n5 becomes a removed member.
		if _, refusal, err := leader.Add(t.Context(), "n5:4162"); refusal != "" || err != nil {
			t.Fatalf("add n5: got refusal %q and error %v, want success", refusal, err)
		}
		c.awaitVoter(c.nodes["n5"])
		if err := leader.Remove(t.Context(), "n5"); err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"n6", "n7", "n8"} {
			c.start(id)
		}
		c.eventually(10*time.Second, "n5 detects its removal", func() bool { return c.nodes["n5"].membership.departed() != "" })
		if err := c.nodes["n6"].membership.joinVia(t.Context(), "n5:4162"); err == nil || !strings.Contains(err.Error(), "n5 is no longer a member: it was removed") {
			t.Errorf("n6 joins via n5: %v, want an error that n5 was removed", err)
		}
		c.must(c.nodes["n7"].do(t.Context(), fsm.CreateTopic("theirs")))
		for _, tt := range []struct {
			address, want string
		}{
			{"", RefusedAddress},
			{"n4", RefusedAddress},
			{"0.0.0.0:4162", RefusedAddress},
			{"nobody:4162", refusedUnreachable},
			{leader.opts.address(), refusedMember},
			{follower.opts.address(), refusedMember},
			{"n5:4162", refusedUsed},
			{"n6:4162", refusedAwake},
			{"n7:4162", refusedForeign},
			{"n8:4162", refusedUnreachable},
		} {
			for _, n := range []*testNode{leader, follower} {
				if _, refusal, err := n.Add(t.Context(), tt.address); !strings.HasPrefix(refusal, tt.want) || err != nil {
					t.Errorf("%q through %s: %q, %v, want %s", tt.address, n.id, refusal, err, tt.want)
				}
			}
		}
		if got := len(leader.quorum.servers()); got != 3 {
			t.Errorf("%d members after refusals, want 3", got)
		}
	})
}

func TestAddFailsWithoutALeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.useJoinWait()
		c.start("n4")
		last := c.leader()
		for _, n := range c.followersOf(last) {
			c.kill(n.id)
		}
		time.Sleep(5 * time.Second)
		if _, _, err := last.Add(t.Context(), "n4:4162"); !errors.Is(err, ErrNotLeader) {
			t.Errorf("got %v, want ErrNotLeader", err)
		}
		if c.nodes["n4"].store.ClusterID() != "" {
			t.Error("n4 joined the cluster although Add failed")
		}
	})
}

// The leader replicates to a new member before that member has stored the cluster ID.
func TestAddedNodeThatDidNotStoreTheClusterIDAsksTheConfiguredMembers(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.useJoinWait()
		store := storage.Memory("n4")
		save := hooks(store).saveIdentity
		hooks(store).saveIdentity = func(storage.Identity) error { return errors.New("killed first") }
		c.nodes["n4"] = &testNode{id: "n4", store: store}
		n4 := c.start("n4")
		if _, refusal, err := c.followers()[0].Add(t.Context(), "n4:4162"); refusal != "" || !errors.Is(err, ErrUnknown) {
			t.Errorf("add n4, whose disk fails: %q, %v, want ErrUnknown", refusal, err)
		}
		c.eventually(5*time.Second, "n4 receives the configuration", n4.quorum.hasConfiguration)
		c.kill("n4")
		hooks(store).saveIdentity = save
		n4 = c.start("n4")
		c.awaitVoter(n4)
		if n4.store.ClusterID() != c.leader().store.ClusterID() {
			t.Errorf("n4 has the cluster ID %q, want %q", n4.store.ClusterID(), c.leader().store.ClusterID())
		}
	})
}

func TestInviteRequiresAWaitingNodeAndAValidAddress(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		if err := c.followers()[0].membership.acceptInvite(t.Context(), &peerpb.InviteRequest{Via: leader.opts.address()}); !errors.Is(err, ErrRejected) {
			t.Errorf("invite a member: %v, want ErrRejected", err)
		}
		c.useJoinWait()
		n4 := c.start("n4")
		for _, via := range []string{"", "nowhere", "0.0.0.0:4162"} {
			if err := n4.membership.acceptInvite(t.Context(), &peerpb.InviteRequest{Via: via}); !errors.Is(err, ErrRejected) {
				t.Errorf("invited by %q: %v, want ErrRejected", via, err)
			}
		}
	})
}

func TestAddWaitsForAnElection(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.useJoinWait()
		joining := c.start("n4")
		last := c.leader()
		var killed string
		for _, id := range []string{"n1", "n2", "n3"} {
			if id != last.id {
				c.kill(id)
				killed = id
			}
		}
		time.Sleep(5 * time.Second)
		c.start(killed)
		if id, refusal, err := last.Add(t.Context(), "n4:4162"); id != "n4" || refusal != "" || err != nil {
			t.Fatalf("got node %q, refusal %q and error %v, want n4 to be added", id, refusal, err)
		}
		c.eventually(20*time.Second, "n4 joins", func() bool { return joining.store.ClusterID() != "" })
	})
}
