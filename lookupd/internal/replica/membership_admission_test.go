package replica

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/peernet"
)

// behindNAT runs scenario on three members that trust no source address, once they have agreed on a key.
func behindNAT(t *testing.T, scenario func(t *testing.T, c *testCluster)) {
	t.Helper()
	c := newTestCluster(t, 3)
	c.untrusted = func(string, string) bool { return true }
	c.run(func(t *testing.T, c *testCluster) {
		c.awaitOneKey()
		scenario(t, c)
	})
}

// awaitOneKey waits until the running members have stored the same key, and returns it.
func (c *testCluster) awaitOneKey() (key []byte) {
	c.t.Helper()
	c.pollMembers(2*time.Second, "the members have stored one key", func() bool {
		key = c.leader().port.Key()
		for _, id := range c.ids {
			if stored, _ := c.nodes[id].store.Log.GetOptional(memberKeyKey); c.nodes[id].up && !bytes.Equal(stored, key) {
				return false
			}
		}
		return true
	})
	return key
}

// joinAs starts a node that joins through n1 to n3.
func (c *testCluster) joinAs(id string) *testNode {
	before := c.tweak
	defer func() { c.tweak = before }()
	c.tweak = func(o *Options) {
		o.InitialCluster, o.Join, o.RaftAdvertise = nil, "n1:4162,n2:4162,n3:4162", id+":4162"
	}
	return c.start(id)
}

// stranger returns the clients of a process on another host that presents the public IDs of the member as.
func (c *testCluster) stranger(as *testNode) *peernet.Peers {
	port := peernet.NewPort(peernet.Config{
		Dial: func(ctx context.Context, addr string) (net.Conn, error) { return c.net.Dial(ctx, "stranger", addr) },
		Self: func() (string, string) { return as.store.ClusterID(), string(as.quorum.self) },
		Key:  make([]byte, 32), // the oldest possible key
		Log:  hclog.NewNullLogger(),
	})
	c.t.Cleanup(func() { port.Close() })
	return peernet.NewPeers(port)
}

func (n *testNode) asServer() raft.Server {
	return raft.Server{ID: n.quorum.self, Address: raft.ServerAddress(n.opts.address())}
}

func TestStrangerCannotUseTheIDsOfAMember(t *testing.T) {
	t.Parallel()
	behindNAT(t, func(t *testing.T, c *testCluster) {
		key := c.awaitOneKey()
		leader, running, stopped := c.leader(), c.followers()[0], c.followers()[1]
		c.kill(stopped.id)
		for _, as := range []*testNode{leader, running, stopped} {
			err := c.stranger(as).Handshake(t.Context(), leader.asServer())
			if !errors.Is(err, peernet.ErrRefused) || !strings.Contains(err.Error(), "the address stranger is not in") {
				t.Errorf("a stranger connects as %s: %v, want a refusal with its address", as.id, err)
			}
		}
		if !bytes.Equal(leader.port.Key(), key) {
			t.Error("the leader has adopted a stranger's key")
		}
	})
}

func TestStrangerChangesNothingThroughIntroductions(t *testing.T) {
	t.Parallel()
	behindNAT(t, func(t *testing.T, c *testCluster) {
		c.useJoinWait()
		leader, stopped, removed, waiting := c.leader(), c.followers()[0], c.followers()[1], c.start("n4")
		stranger, cluster := c.stranger(stopped), leader.store.ClusterID()
		refused := func(what string, at *testNode, call func(peerpb.IntroductionClient) error) {
			t.Helper()
			err := fromStatus(stranger.Introduce(t.Context(), at.opts.address(), call))
			if !errors.Is(err, ErrRejected) || !strings.Contains(err.Error(), "the address stranger is not in") {
				t.Errorf("%s: %v, want a refusal with the stranger's address", what, err)
			}
		}
		join := func(what, node, instance, address string) {
			t.Helper()
			refused(what, leader, func(i peerpb.IntroductionClient) error {
				_, err := i.Join(t.Context(), &peerpb.JoinRequest{Node: node, Instance: instance, Address: address})
				return err
			})
		}
		if err := leader.Remove(t.Context(), removed.id); err != nil {
			t.Fatal(err)
		}
		join("add a removed member again", removed.id, removed.quorum.instance, removed.opts.address())
		join("add a waiting node", "n4", waiting.quorum.instance, "n4:4162")
		join("replace a running member", stopped.id, "0123456789", stopped.opts.address())
		c.kill(stopped.id)
		join("replace a stopped member at its address", stopped.id, "0123456789", stopped.opts.address())
		join("replace a stopped member elsewhere", stopped.id, "0123456789", "stranger:4162")
		join("move a stopped member", stopped.id, stopped.quorum.instance, "stranger:4162")
		refused("relocate a stopped member", leader, func(i peerpb.IntroductionClient) error {
			_, err := i.Relocate(t.Context(), &peerpb.RelocateRequest{Cluster: cluster, Server: string(stopped.quorum.self), Address: "stranger:4162"})
			return err
		})
		refused("invite a waiting node", waiting, func(i peerpb.IntroductionClient) error {
			_, err := i.Invite(t.Context(), &peerpb.InviteRequest{Via: "stranger:4162"})
			return err
		})

		lineage := &peerpb.Lineage{Clusters: []string{cluster}, Addresses: []string{"stranger:4162"}}
		for _, req := range []*peerpb.StatusRequest{
			{Cluster: cluster, Lineage: lineage},
			{Cluster: "recovered", Address: "stranger:4162", Lineage: lineage},
			{GoesAlone: stopped.opts.address()},
		} {
			if _, err := stranger.StatusWith(t.Context(), leader.opts.address(), req); err != nil {
				t.Errorf("status request %v: %v", req, err)
			}
		}
		m := leader.membership
		if len(m.lineage.current.Load().Addresses) > 0 || m.recoveredBy.Load() != nil || m.claim.acquire() != "" {
			t.Error("a stranger's announcement of a recovery has taken effect")
		}
	})
}

func TestStrangerCannotFormAClusterWithAnEmptyMember(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.untrusted = func(string, string) bool { return true }
	c.inBubble(func() {
		n2 := c.start("n2")
		for _, first := range []string{"down", "empty"} {
			if first == "empty" {
				c.start("n1")
			}
			err := c.stranger(n2).Introduce(c.t.Context(), "n2:4162", func(i peerpb.IntroductionClient) error {
				_, err := i.Form(c.t.Context(), &peerpb.FormRequest{Cluster: "theirs", Initial: n2.membership.initialKey()})
				return err
			})
			if !errors.Is(fromStatus(err), ErrRejected) || n2.store.ClusterID() != "" {
				c.t.Errorf("while n1 is %s: %v and the cluster ID %q, want a refusal", first, err, n2.store.ClusterID())
			}
		}
	})
}

func TestNodeOnAnUntrustedHostJoinsOnlyWhenItIsAdded(t *testing.T) {
	t.Parallel()
	behindNAT(t, func(t *testing.T, c *testCluster) {
		key := c.awaitOneKey()
		time.Sleep(time.Second)
		n4 := c.joinAs("n4")
		time.Sleep(10 * time.Second)
		problem := n4.membership.joinProblem.Load()
		if problem == nil || len(c.leader().quorum.servers()) != 3 {
			t.Fatal("n4 has joined")
		}
		for _, want := range []string{"the address n4", "--allow-config-from-cidr", "`nsqctl cluster add n4:4162`"} {
			if !strings.Contains(*problem, want) {
				t.Errorf("the refusal %q lacks %q", *problem, want)
			}
		}

		if id, refusal, err := c.followers()[0].Add(t.Context(), "n4:4162"); id != "n4" || refusal != "" || err != nil {
			t.Fatalf("add n4: %q, %q, %v", id, refusal, err)
		}
		c.ids = append(c.ids, "n4")
		c.awaitVoter(n4)

		// Its address is now known, so it can replace itself.
		c.kill("n4")
		c.wipe("n4")
		n4 = c.joinAs("n4")
		c.awaitVoter(n4)
		if !bytes.Equal(c.awaitOneKey(), key) {
			t.Error("a new member has changed the key")
		}

		// The addition was valid once.
		if err := c.leader().Remove(t.Context(), "n4"); err != nil {
			t.Fatal(err)
		}
		c.kill("n4")
		c.wipe("n4")
		c.joinAs("n4")
		time.Sleep(10 * time.Second)
		if servers := c.leader().quorum.servers(); len(servers) != 3 {
			t.Errorf("the members are %v, want n1 to n3", servers)
		}
	})
}

// The restarted member can neither call back nor match a source address.
func TestMemberThatRestartsWithoutDNSCountsTowardsTheQuorum(t *testing.T) {
	t.Parallel()
	behindNAT(t, func(t *testing.T, c *testCluster) {
		leader, followers := c.leader(), c.followers()
		c.kill(followers[0].id)
		c.kill(followers[1].id)
		c.noDNS = true
		c.start(followers[0].id)
		c.writable(leader)
	})
}

// All members that n3 knows are gone when it returns. If the last leader was n5, n4 needs the vote of n3.
func TestLaggingMemberFollowsALeaderThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	for _, last := range []string{"n4", "n5"} {
		t.Run("last leader "+last, func(t *testing.T) {
			behindNAT(t, func(t *testing.T, c *testCluster) {
				c.stop("n3")
				for _, step := range [][2]string{{"n4", "n1"}, {"n5", "n2"}} {
					n := c.joinAs(step[0])
					if _, refusal, err := c.leader().Add(t.Context(), n.opts.address()); refusal != "" || err != nil {
						t.Fatalf("add %s: %q, %v", n.id, refusal, err)
					}
					c.awaitVoter(n)
					if err := c.leader().Remove(t.Context(), step[1]); err != nil {
						t.Fatal(err)
					}
					c.kill(step[1])
					c.leader()
				}
				c.elect(last)
				c.ids = []string{"n3", "n4", "n5"}
				c.tweak = func(o *Options) { o.InitialCluster = []string{"n1=n1:4162,n2=n2:4162,n3=n3:4162"} }
				c.kill("n5")
				c.start("n3")
				c.writable(c.nodes["n4"])
			})
		})
	}
}

// n3 has no key, as after an upgrade. It learns the address of its leader from the members that it knows.
func TestLaggingMemberWithoutAKeyAdmitsAnUnknownLeaderOf0_12(t *testing.T) {
	t.Parallel()
	behindNAT(t, func(t *testing.T, c *testCluster) {
		n3, cluster := c.nodes["n3"], c.nodes["n3"].store.ClusterID()
		const release = "1.3.0+raft.0.12.0"
		leader := c.startEarlierRelease(&peerpb.StatusResponse{Cluster: cluster, Node: "n4", Instance: "0123456789", Version: release})
		if _, refusal := leader.dial(n3); refusal == "" {
			t.Error("a server that no member names was admitted")
		}
		c.kill("n1")
		c.kill("n2")
		c.startEarlierRelease(&peerpb.StatusResponse{
			Cluster: cluster, Node: "n2", Instance: c.nodes["n2"].quorum.instance, Version: release, Leader: leader.server(), LeaderAddress: "n4:4162",
		})
		c.pollMembers(5*time.Second, "n3 admits the leader", func() bool {
			_, refusal := leader.dial(n3)
			return refusal == ""
		})
	})
}
