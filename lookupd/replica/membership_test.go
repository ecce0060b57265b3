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
	"nsqraft/lookupd/peerpb"
	"nsqraft/lookupd/raftguard"
	"nsqraft/lookupd/replica/internal/storage"
)

// membership returns that of n1, which belongs to cluster c1. Nobody answers it by name.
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

func TestWhoIsTakenIn(t *testing.T) {
	const instance = "0123456789abcdef"
	for _, tt := range []struct {
		name  string
		node  string
		tweak func(*fakeRaft)
		want  []string // nil: refused
	}{
		{"a new one", "n4", func(*fakeRaft) {}, []string{"n4/" + instance + " joins at n4:4162"}},
		{"one that lives already", "n3", func(*fakeRaft) {}, nil},
		{"one that has lost its disk", "n3", func(f *fakeRaft) { delete(f.heard, "n3/c") },
			[]string{"n3/c votes at lost/n3/c", "n3/" + instance + " joins at n3:4162"}},
		{"one that had no vote yet", "n3", func(f *fakeRaft) { delete(f.heard, "n3/c"); f.members[2].Suffrage = raft.Nonvoter },
			[]string{"n3/c is out", "n3/" + instance + " joins at n3:4162"}},
	} {
		f := newFakeRaft()
		tt.tweak(f)
		err := f.membership().acceptJoin(t.Context(), &peerpb.JoinRequest{Node: tt.node, Instance: instance, Address: tt.node + ":4162"})
		if !slices.Equal(f.changes, tt.want) || (err == nil) != (tt.want != nil) {
			t.Errorf("%s: got %q, %v, want %q", tt.name, f.changes, err, tt.want)
		}
	}
}

func TestWhoIsNotInvited(t *testing.T) {
	for _, tt := range []struct {
		status *peerpb.StatusResponse
		want   string
	}{
		{&peerpb.StatusResponse{Node: "n4", Instance: "d", Empty: true, Waiting: true}, ""},
		{&peerpb.StatusResponse{Node: "n3", Instance: "c", Cluster: "c1"}, refusedMember},
		{&peerpb.StatusResponse{Node: "n4", Instance: "d", Cluster: "c2"}, refusedForeign},
		{&peerpb.StatusResponse{Node: "n4", Instance: "d", Waiting: true}, refusedUsed},
		{&peerpb.StatusResponse{Node: "n4", Instance: "d", Empty: true}, refusedAwake},
	} {
		if got := newFakeRaft().membership().addRefusal(tt.status); !strings.HasPrefix(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%v: got %q, want %q", tt.status, got, tt.want)
		}
	}
}

func TestNewInstanceVotesWhenItHasCaughtUp(t *testing.T) {
	f := newFakeRaft()
	f.last = 1000
	f.members[2].Address = vacated("n3/c")
	f.members = append(f.members, raft.Server{ID: "n3/d", Address: "n3:4162", Suffrage: raft.Nonvoter})
	f.heard["n3/d"] = raftguard.Contact{At: time.Now(), LastLog: 1000 - promoteLag - 1}
	m := f.membership()
	if m.promote(t.Context()); len(f.changes) > 0 {
		t.Errorf("it lacks too much: %q", f.changes)
	}
	f.heard["n3/d"] = raftguard.Contact{At: time.Now(), LastLog: 1000 - promoteLag}
	m.promote(t.Context())
	if want := []string{"n3/c is out", "n3/d votes at n3:4162"}; !slices.Equal(f.changes, want) {
		t.Errorf("got %q, want %q", f.changes, want)
	}
}

func TestNobodyIsRemovedWhomTheOthersNeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeRaft()
		m := f.membership()
		if err := m.removeLocally(t.Context(), "n9"); !errors.Is(err, ErrRejected) {
			t.Errorf("remove a stranger: %v, want ErrRejected", err)
		}
		if err := m.removeLocally(t.Context(), "n3"); err != nil || !slices.Equal(f.changes, []string{"n3/c is out"}) {
			t.Errorf("remove one of three: %v, %q", err, f.changes)
		}
		f.heard["n2/b"] = raftguard.Contact{At: time.Now().Add(-time.Minute)}
		if err := m.removeLocally(t.Context(), "n3"); !errors.As(err, new(Conflict)) || len(f.changes) != 1 {
			t.Errorf("remove one with another dead: %v, %q, want a conflict", err, f.changes)
		}
	})
}

// joining makes the nodes after the first three enter by --join.
func (c *testCluster) joining(via string) {
	c.tweak = func(o *Options) {
		if o.NodeID > "n3" {
			o.InitialCluster, o.Join, o.RaftAdvertise = nil, via+":4162", o.NodeID+":4162"
		} else {
			o.InitialCluster = []string{"n1=n1:4162,n2=n2:4162,n3=n3:4162"}
		}
	}
}

func TestNewNodeJoinsCatchesUpAndVotes(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		s := c.connect(c.leader(), "nsqd")
		c.register(s, "orders", "")
		c.joining(c.followers()[0].id) // not the leader: it says who leads
		n4 := c.start("n4")
		c.ids = append(c.ids, "n4")
		c.eventually(20*time.Second, "n4 votes and is ready", func() bool {
			_, ok := c.leader().quorum.voter("n4")
			return ok && n4.reads.ready.Load()
		})
		c.seen(time.Second, "orders", "nsqd")
		if n4.store.ClusterID() != c.leader().store.ClusterID() {
			t.Errorf("n4 says it is of cluster %q, the leader %q", n4.store.ClusterID(), c.leader().store.ClusterID())
		}
		c.register(c.connect(n4, "other"), "orders", "")
		c.seen(time.Second, "orders", "nsqd other")
	})
}

// The leader replicates to a new member before the new member has the answer
// to its Join.
func TestJoinerThatMissedTheAnswerAsksAgain(t *testing.T) {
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

func TestJoinerKilledBeforeItHadTheAnswerAsksAgain(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.joining("n1")
		store := storage.Memory("n4")
		save := hooks(store).saveIdentity
		hooks(store).saveIdentity = func(storage.Identity) error { return errors.New("killed first") }
		c.nodes["n4"] = &testNode{id: "n4", store: store}
		n4 := c.start("n4")
		c.eventually(5*time.Second, "n4 hears of its cluster", n4.quorum.hasConfiguration)
		c.kill("n4")
		hooks(store).saveIdentity = save
		c.start("n4")
		c.eventually(20*time.Second, "n4 is ready and knows its cluster", func() bool {
			return n4.reads.ready.Load() && n4.store.ClusterID() == c.nodes["n1"].store.ClusterID()
		})
	})
}

func TestJoinUnderALiveNodesNameOrAddressIsRefused(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		for name, req := range map[string]*peerpb.JoinRequest{
			"a live node's id":     {Node: c.followers()[0].id, Instance: "0123456789abcdef", Address: "x:4162"},
			"no dialable address":  {Node: "n9", Instance: "0123456789abcdef", Address: "0.0.0.0:4162"},
			"no id":                {Node: "", Instance: "0123456789abcdef", Address: "x:4162"},
			"an id with a slash":   {Node: "n/9", Instance: "0123456789abcdef", Address: "x:4162"},
			"no instance to speak": {Node: "n9", Instance: "1", Address: "x:4162"},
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
			t.Errorf("%d members after refused joins, want 3", got)
		}
	})
}

func TestJoinDoesNotReplaceAMemberThatTheLeaderHears(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, other := c.leader(), c.followers()[0]
		// Nobody can connect to them any more, as when a name in DNS has moved;
		// the connections there are go on.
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
			t.Errorf("%d members after refused joins, want 3", got)
		}
	})
}

func TestFormIsRefusedByWhoBelongsToACluster(t *testing.T) {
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
			t.Errorf("cluster is %q now, was %q", n.store.ClusterID(), before)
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
		c.eventually(time.Second, "%s refuses to transfer to nobody", func() bool {
			return errors.Is(asked.Transfer(t.Context(), "nobody"), ErrRejected)
		}, asked.id)
	})
}

// A vote has to be on disk before it counts, the successor's own too; another may be
// elected meanwhile.
func TestTransferToANodeWhoseDiskIsBusy(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old, next := c.leader(), c.followers()[0]
		busy := 2 * old.opts.ElectionTimeout
		next.disk.slow.Store(int64(busy))
		time.AfterFunc(busy, func() { next.disk.slow.Store(0) })
		err := old.Transfer(t.Context(), next.id)
		if leads := next.raft.State() == raft.Leader; leads != (err == nil) || err != nil && !strings.Contains(err.Error(), "OVERTAKEN") {
			t.Errorf("transfer: %v; %s leads: %v", err, next.id, leads)
		}
		if old.raft.State() == raft.Leader {
			t.Errorf("%s still leads", old.id)
		}
	})
}

func TestNodesThatDisagreeOnTheClusterDoNotFormOne(t *testing.T) {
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
				t.Errorf("%s takes part in a cluster that its members do not agree on", id)
			}
		}
	})
}

func TestHalfAClusterDoesNotFormOne(t *testing.T) {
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

func TestRemovedMemberIsOutForGood(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		gone, asked := c.followers()[0], c.followers()[1]
		c.kill(gone.id)
		if err := asked.Remove(t.Context(), gone.id); err != nil {
			t.Fatal(err)
		}
		if _, ok := c.leader().quorum.voter(gone.id); ok {
			t.Errorf("%s still votes", gone.id)
		}
		if err := asked.Remove(t.Context(), "nobody"); !errors.Is(err, ErrRejected) {
			t.Errorf("remove nobody: got %v, want ErrRejected", err)
		}
		c.register(c.connect(asked, "nsqd"), "orders", "")
		c.seen(time.Second, "orders", "nsqd")
	})
}

func TestStrangerDoesNotEnterByInitialCluster(t *testing.T) {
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
			t.Errorf("%d members after a stranger came, want 3", got)
		}
	})
}

func TestDataOfAnotherClusterEndsTheNode(t *testing.T) {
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
		n9 := c.start("n9") // a cluster of its own
		c.eventually(5*time.Second, "n9 is ready", func() bool { return n9.reads.ready.Load() })
		c.kill("n9")
		c.tweak = joining
		n9 = c.start("n9")
		select {
		case err := <-n9.failed:
			if !strings.Contains(err.Error(), "belongs to cluster") {
				t.Errorf("n9 gave up with %v", err)
			}
		case <-time.After(10 * time.Second):
			t.Error("n9 goes on in its old cluster")
		}
	})
}

func TestStrangerAmongTheNamedEndsNobodyElse(t *testing.T) {
	t.Parallel()
	var foreign *storage.Store
	inCluster(t, 3, func(t *testing.T, c *testCluster) { foreign = c.nodes["n2"].store })
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		c.seen(time.Second, "orders", "")
		for _, id := range c.ids {
			c.kill(id)
		}
		c.nodes["n2"].store = foreign
		n2 := c.start("n2")
		c.start("n1") // asks the stranger while there is no leader yet
		time.Sleep(8 * time.Second)
		c.start("n3")
		c.eventually(10*time.Second, "n1 and n3 go on", func() bool { return c.nodes["n1"].reads.ready.Load() && c.nodes["n3"].reads.ready.Load() })
		time.Sleep(20 * time.Second)
		for _, id := range []string{"n1", "n3"} {
			select {
			case err := <-c.nodes[id].failed:
				t.Errorf("%s was ended by a stranger: %v", id, err)
			default:
			}
		}
		select {
		case <-n2.failed:
		case <-time.After(20 * time.Second):
			t.Error("the stranger goes on")
		}
	})
}
