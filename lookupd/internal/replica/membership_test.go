package replica

import (
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// membership returns the membership of n1, which belongs to cluster c1. All its handshakes are
// refused.
func (f *fakeRaft) membership() *membership {
	store := storage.Memory("n1")
	setIdentity(store, func(id *storage.Identity) { id.Cluster = "c1" })
	opts := DefaultOptions()
	opts.RaftAdvertise = "n1:4162"
	return &membership{
		quorum: f.quorum(), configuration: f, succession: f.succession(), store: store, opts: opts, log: hclog.NewNullLogger(),
		handshake:   func(context.Context, raft.Server) error { return syscall.ECONNREFUSED },
		commandSets: func(raft.ServerID) (its, needed uint32) { return 1, 1 },
	}
}

func TestAcceptJoinAddsNewAndReplacedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const instance = "0123456789abcdef"
		for _, tt := range []struct {
			name  string
			node  string
			tweak func(*fakeRaft)
			want  []string // nil: rejected
		}{
			{"a new node", "n4", func(*fakeRaft) {}, []string{"n4/" + instance + " joins at n4:4162"}},
			{"a running member", "n3", func(*fakeRaft) {}, nil},
			{"a voter that lost its disk", "n3", func(f *fakeRaft) { delete(f.heard, "n3/c") },
				[]string{"n3/c votes at lost/n3/c", "n3/" + instance + " joins at n3:4162"}},
			{"a nonvoter that lost its disk", "n3", func(f *fakeRaft) { delete(f.heard, "n3/c"); f.members[2].Suffrage = raft.Nonvoter },
				[]string{"n3/c is removed", "n3/" + instance + " joins at n3:4162"}},
		} {
			f := newFakeRaft()
			tt.tweak(f)
			err := f.membership().acceptJoin(t.Context(), &peerpb.JoinRequest{Node: tt.node, Instance: instance, Address: tt.node + ":4162"})
			if !slices.Equal(f.changes, tt.want) || (err == nil) != (tt.want != nil) {
				t.Errorf("%s: got %q, %v, want %q", tt.name, f.changes, err, tt.want)
			}
		}
	})
}

func TestJoinAtAnotherMembersAddressKeepsTheOldInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeRaft()
		delete(f.heard, "n2/b")
		err := f.membership().acceptJoin(t.Context(), &peerpb.JoinRequest{Node: "n2", Instance: "0123456789abcdef", Address: "n3:4162"})
		if !errors.As(err, new(Conflict)) || len(f.changes) > 0 {
			t.Errorf("got %q, %v, want a Conflict and no change", f.changes, err)
		}
	})
}

func TestAddRefusalNamesTheReason(t *testing.T) {
	for _, tt := range []struct {
		status *peerpb.StatusResponse
		want   string
	}{
		{&peerpb.StatusResponse{Node: "n4", Instance: "d", Empty: true, Waiting: true}, ""},
		{&peerpb.StatusResponse{Node: "n3", Instance: "c", Cluster: "c1"}, refusedMember},
		{&peerpb.StatusResponse{Node: "n4", Instance: "d", Cluster: "c2"}, refusedForeign},
		{&peerpb.StatusResponse{Node: "n4", Instance: "d", Waiting: true}, refusedUsed},
		{&peerpb.StatusResponse{Node: "n4", Instance: "d", Empty: true}, ""},
	} {
		if got := newFakeRaft().membership().addRefusal(tt.status); !strings.HasPrefix(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%v: got %q, want %q", tt.status, got, tt.want)
		}
	}
}

func TestNewInstanceIsPromotedWhenItHasCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeRaft()
		f.last = 1000
		f.members[2].Address = vacated("n3/c")
		f.members = append(f.members, raft.Server{ID: "n3/d", Address: "n3:4162", Suffrage: raft.Nonvoter})
		f.heard["n3/d"] = raftguard.Contact{At: time.Now(), LastLog: 1000 - promoteLag - 1}
		m := f.membership()
		m.promote(t.Context())
		if len(f.changes) > 0 {
			t.Errorf("changes while the instance lags: %q, want none", f.changes)
		}
		f.heard["n3/d"] = raftguard.Contact{At: time.Now(), LastLog: 1000 - promoteLag}
		m.promote(t.Context())
		if want := []string{"n3/c is removed", "n3/d votes at n3:4162"}; !slices.Equal(f.changes, want) {
			t.Errorf("got %q, want %q", f.changes, want)
		}
	})
}

func TestRemoveKeepsAQuorumOfLiveVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeRaft()
		m := f.membership()
		if err := m.removeLocally(t.Context(), "n9"); !errors.Is(err, ErrRejected) {
			t.Errorf("remove an unknown node: %v, want ErrRejected", err)
		}
		if err := m.removeLocally(t.Context(), "n3"); err != nil || !slices.Equal(f.changes, []string{"n3/c is removed"}) {
			t.Errorf("remove one of three members: %v, %q, want n3/c removed", err, f.changes)
		}
		f.heard["n2/b"] = raftguard.Contact{At: time.Now().Add(-time.Minute)}
		if err := m.removeLocally(t.Context(), "n3"); !errors.As(err, new(Conflict)) || len(f.changes) != 1 {
			t.Errorf("remove a member while another is down: %v, %q, want a conflict", err, f.changes)
		}
	})
}

// joining makes n4 and later nodes start with --join.
func (c *testCluster) joining(via string) {
	c.tweak = func(o *Options) {
		if o.NodeID > "n3" {
			o.InitialCluster, o.Join, o.RaftAdvertise = nil, via+":4162", o.NodeID+":4162"
		} else {
			o.InitialCluster = []string{"n1=n1:4162,n2=n2:4162,n3=n3:4162"}
		}
	}
}

func TestNewNodeJoinsCatchesUpAndBecomesAVoter(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		s := c.connect(c.leader(), "nsqd")
		c.register(s, "orders", "")
		c.joining(c.followers()[0].id) // a follower, which names the leader
		n4 := c.start("n4")
		c.ids = append(c.ids, "n4")
		c.pollMembers(20*time.Second, "n4 is a ready voter", func() bool {
			_, ok := c.leader().quorum.voter("n4")
			return ok && n4.reads.ready.Load()
		})
		c.awaitProducers(time.Second, "orders", "nsqd")
		if n4.store.ClusterID() != c.leader().store.ClusterID() {
			t.Errorf("n4 has the cluster ID %q, want %q", n4.store.ClusterID(), c.leader().store.ClusterID())
		}
		c.register(c.connect(n4, "other"), "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd other")
	})
}

// The leader replicates to a new member before that member has stored the response to its Join.
func TestJoinIsRepeatedIfTheClusterIDCannotBeStored(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.joining("n1")
		store := storage.Memory("n4")
		save, full := hooks(store).saveIdentity, time.Now().Add(2*time.Second)
		hooks(store).saveIdentity = func(id storage.Identity) error {
			if time.Now().Before(full) {
				return errors.New("no space left")
			}
			return save(id)
		}
		c.nodes["n4"] = &testNode{id: "n4", store: store}
		n4 := c.start("n4")
		c.eventually(20*time.Second, "n4 is ready and knows its cluster", func() bool {
			return n4.reads.ready.Load() && n4.store.ClusterID() == c.nodes["n1"].store.ClusterID()
		})
		c.register(c.connect(n4, "nsqd"), "orders", "")
	})
}

func TestJoinIsRepeatedAfterAKillBeforeTheClusterIDIsStored(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.joining("n1")
		store := storage.Memory("n4")
		save := hooks(store).saveIdentity
		hooks(store).saveIdentity = func(storage.Identity) error { return errors.New("killed first") }
		c.nodes["n4"] = &testNode{id: "n4", store: store}
		n4 := c.start("n4")
		c.eventually(5*time.Second, "n4 receives the configuration", n4.quorum.hasConfiguration)
		c.kill("n4")
		hooks(store).saveIdentity = save
		c.start("n4")
		c.eventually(20*time.Second, "n4 is ready and knows its cluster", func() bool {
			return n4.reads.ready.Load() && n4.store.ClusterID() == c.nodes["n1"].store.ClusterID()
		})
	})
}

func TestInvalidOrConflictingJoinIsRejected(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		for name, req := range map[string]*peerpb.JoinRequest{
			"a running member's ID": {Node: c.followers()[0].id, Instance: "0123456789abcdef", Address: "x:4162"},
			"no dialable address":   {Node: "n9", Instance: "0123456789abcdef", Address: "0.0.0.0:4162"},
			"no ID":                 {Node: "", Instance: "0123456789abcdef", Address: "x:4162"},
			"an ID with a slash":    {Node: "n/9", Instance: "0123456789abcdef", Address: "x:4162"},
			"an invalid instance":   {Node: "n9", Instance: "1", Address: "x:4162"},
		} {
			if err := leader.membership.acceptJoin(t.Context(), req); !errors.Is(err, ErrRejected) {
				t.Errorf("%s: got %v, want ErrRejected", name, err)
			}
		}
		taken := &peerpb.JoinRequest{Node: "n9", Instance: "0123456789abcdef", Address: leader.opts.address()}
		if err := leader.membership.acceptJoin(t.Context(), taken); !errors.As(err, new(Conflict)) {
			t.Errorf("a member's address: got %v, want a Conflict", err)
		}
		if err := c.followers()[0].membership.acceptJoin(t.Context(), &peerpb.JoinRequest{Node: "n9", Instance: "0123456789abcdef", Address: "x:4162"}); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a follower answers a join with %v, want ErrNotLeader", err)
		}
		if got := len(leader.quorum.servers()); got != 3 {
			t.Errorf("%d members after the rejected joins, want 3", got)
		}
	})
}

func TestJoinDoesNotReplaceAMemberThatRespondsToTheLeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, other := c.leader(), c.followers()[0]
		// New connections to both members fail, as if their DNS names had changed. The open connections
		// still work.
		leader.listener.Close()
		other.listener.Close()
		time.Sleep(time.Second)
		for _, id := range []string{leader.id, other.id} {
			req := &peerpb.JoinRequest{Node: id, Instance: "0123456789abcdef", Address: id + ":4162"}
			if err := leader.membership.acceptJoin(t.Context(), req); !errors.Is(err, ErrRejected) {
				t.Errorf("join as %s: got %v, want ErrRejected", id, err)
			}
		}
		if got := len(leader.quorum.servers()); got != 3 {
			t.Errorf("%d members after the rejected joins, want 3", got)
		}
	})
}

func TestMemberOfAClusterRejectsForm(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		before := n.store.ClusterID()
		for _, initial := range []string{n.membership.initialKey(), "n1=elsewhere:4162", ""} {
			if err := n.membership.acceptBootstrap(&peerpb.FormRequest{Cluster: "another", Initial: initial}); !errors.Is(err, ErrRejected) {
				t.Errorf("initial %q: got %v, want ErrRejected", initial, err)
			}
		}
		if n.store.ClusterID() != before {
			t.Errorf("the cluster ID is %q, want %q", n.store.ClusterID(), before)
		}
	})
}

func TestTransferThroughAFollower(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		target := c.followers()[0]
		asked := c.followers()[1]
		if err := asked.Transfer(t.Context(), target.id); err != nil {
			t.Fatal(err)
		}
		c.eventually(5*time.Second, "%s leads", func() bool { return target.raft.State() == raft.Leader }, target.id)
		c.eventually(time.Second, "%s rejects a transfer to an unknown node", func() bool {
			return errors.Is(asked.Transfer(t.Context(), "nobody"), ErrRejected)
		}, asked.id)
	})
}

// The successor must store its own vote before it can win, so another member may be elected first.
func TestTransferToAMemberWithASlowDiskReportsItsOutcome(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old, next := c.leader(), c.followers()[0]
		busy := 2 * old.opts.ElectionTimeout
		next.disk.slow.Store(int64(busy))
		time.AfterFunc(busy, func() { next.disk.slow.Store(0) })
		err := old.Transfer(t.Context(), next.id)
		if leads := next.raft.State() == raft.Leader; leads != (err == nil) || (err != nil && !strings.Contains(err.Error(), "OVERTAKEN")) {
			t.Errorf("transfer: %v; %s leads: %v; want success if it leads, and otherwise OVERTAKEN", err, next.id, leads)
		}
		if old.raft.State() == raft.Leader {
			t.Errorf("%s still leads", old.id)
		}
	})
}

func TestNodesWithDifferentInitialClustersDoNotFormACluster(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.tweak = func(o *Options) {
		if o.NodeID == "n2" {
			o.InitialCluster = []string{"n1=n1:4162,n2=n2:4162"}
		}
	}
	c.inBubble(func() {
		for _, id := range c.ids {
			c.start(id)
		}
		time.Sleep(10 * time.Second)
		for _, id := range c.ids {
			if n := c.nodes[id]; n.quorum.hasConfiguration() || n.reads.ready.Load() {
				t.Errorf("%s joined a cluster although the values of --initial-cluster differ", id)
			}
		}
	})
}

func TestClusterFormsOnlyWhenAllInitialMembersRun(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.inBubble(func() {
		c.start("n1")
		c.start("n2")
		time.Sleep(10 * time.Second)
		if c.nodes["n1"].quorum.hasConfiguration() {
			t.Error("n1 formed a cluster without n3")
		}
		c.start("n3")
		for _, id := range c.ids {
			c.eventually(10*time.Second, "%s is ready", func() bool { return c.nodes[id].reads.ready.Load() }, id)
		}
	})
}

func TestClusterWorksAfterAFailedMemberIsRemoved(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		gone, asked := c.followers()[0], c.followers()[1]
		c.kill(gone.id)
		if err := asked.Remove(t.Context(), gone.id); err != nil {
			t.Fatal(err)
		}
		if _, ok := c.leader().quorum.voter(gone.id); ok {
			t.Errorf("%s is still a voter after its removal", gone.id)
		}
		if err := asked.Remove(t.Context(), "nobody"); !errors.Is(err, ErrRejected) {
			t.Errorf("remove an unknown node: got %v, want ErrRejected", err)
		}
		c.register(c.connect(asked, "nsqd"), "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
	})
}

func TestUnknownNodeCannotJoinWithInitialCluster(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.tweak = func(o *Options) {
			if o.NodeID == "a0" {
				o.InitialCluster = []string{"a0=a0:4162,n1=n1:4162"}
			}
		}
		c.start("a0")
		time.Sleep(10 * time.Second)
		if got := len(c.leader().quorum.servers()); got != 3 || c.nodes["a0"].reads.ready.Load() {
			t.Errorf("%d members after an unknown node started, want 3 and that node not ready", got)
		}
	})
}

func TestNodeWithAnotherClustersDataExits(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.joining("n1")
		joining := c.tweak
		c.tweak = func(o *Options) {
			joining(o)
			if o.NodeID == "n9" {
				o.Join = ""
			}
		}
		n9 := c.start("n9") // forms its own cluster
		c.eventually(5*time.Second, "n9 is ready", func() bool { return n9.reads.ready.Load() })
		c.kill("n9")
		c.tweak = joining
		n9 = c.start("n9")
		select {
		case err := <-n9.failed:
			if !strings.Contains(err.Error(), "belongs to cluster") {
				t.Errorf("n9 failed with %v, want a cluster mismatch", err)
			}
		case <-time.After(10 * time.Second):
			t.Error("n9 still runs in its old cluster, want a fatal error")
		}
	})
}

func TestOnlyTheMemberWithAnotherClustersDataExits(t *testing.T) {
	t.Parallel()
	var foreign *storage.Store
	inCluster(t, 3, func(t *testing.T, c *testCluster) { foreign = c.nodes["n2"].store })
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		c.awaitProducers(time.Second, "orders", "")
		for _, id := range c.ids {
			c.kill(id)
		}
		c.nodes["n2"].store = foreign
		n2 := c.start("n2")
		c.start("n1") // it queries n2 while there is no leader
		time.Sleep(8 * time.Second)
		c.start("n3")
		c.eventually(10*time.Second, "n1 and n3 are ready", func() bool { return c.nodes["n1"].reads.ready.Load() && c.nodes["n3"].reads.ready.Load() })
		time.Sleep(20 * time.Second)
		for _, id := range []string{"n1", "n3"} {
			select {
			case err := <-c.nodes[id].failed:
				t.Errorf("%s failed because n2 has another cluster's data: %v", id, err)
			default:
			}
		}
		select {
		case <-n2.failed:
		case <-time.After(20 * time.Second):
			t.Error("n2 still runs with another cluster's data, want a fatal error")
		}
	})
}
