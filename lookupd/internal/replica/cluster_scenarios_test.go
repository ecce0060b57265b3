package replica

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// rejoin is how long a follower may take to catch up after a partition. Raft's own backoff reaches
// about ten seconds.
const rejoin = 15 * time.Second

// incarnation returns the newest incarnation of the member id in n's registry.
func (n *testNode) incarnation(id string) (newest fsm.Life) {
	for _, l := range n.View().Lives() {
		if l.Node == id {
			newest = l
		}
	}
	return newest
}

// awaitEqualRegistries waits until all running members have the same index and hash.
func (c *testCluster) awaitEqualRegistries(limit time.Duration) {
	c.t.Helper()
	c.eventually(limit, "the registries are equal", func() bool {
		want := c.leader().View()
		for _, id := range c.ids {
			if n := c.nodes[id]; n.up && (n.View().Index() != want.Index() || n.View().Hash() != want.Hash()) {
				return false
			}
		}
		return true
	})
}

func TestPartitionShorterThanTheGracePeriodEndsNoSession(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		owner, leader := c.followers()[0], c.leader()
		s := c.connect(owner, "nsqd")
		c.register(s, "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
		c.net.Isolate(owner.id)
		c.eventually(5*time.Second, "%s is orphaned", func() bool { return leader.incarnation(owner.id).Orphaned }, owner.id)
		for begun := time.Now(); time.Since(begun) < 35*time.Second; time.Sleep(100 * time.Millisecond) {
			c.awaitProducers(0, "orders", "nsqd")
		}
		c.net.Heal()
		c.eventually(5*time.Second, "%s is reclaimed", func() bool { return !leader.incarnation(owner.id).Orphaned }, owner.id)
		c.register(s, "more", "") // on the original session
		c.awaitProducers(rejoin, "more", "nsqd")
		for begun := time.Now(); time.Since(begun) < 2*time.Minute; time.Sleep(time.Second) {
			c.awaitProducers(time.Second, "orders", "nsqd")
			c.awaitProducers(time.Second, "more", "nsqd")
		}
	})
}

func TestPartitionLongerThanTheGracePeriodEndsTheSessions(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		owner, leader := c.followers()[0], c.leader()
		s := c.connect(owner, "nsqd")
		c.register(s, "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd")
		c.net.Isolate(owner.id)
		c.eventually(55*time.Second, "the leader lists no producer", func() bool { return leader.producers("orders") == "" })
		if got := owner.producers("orders"); got != "nsqd" {
			t.Errorf("the partitioned member %s lists %q for orders, want nsqd", owner.id, got)
		}
		c.net.Heal()
		c.awaitProducers(rejoin, "orders", "")
		// The next command of the session fails, which makes its nsqd reconnect.
		if r, err := owner.do(t.Context(), fsm.Register(s.id.Serial, "orders", "")); r != fsm.ResultNoSession || err != nil {
			t.Errorf("a command of the ended session: %v, %v, want no-session", r, err)
		}
		c.register(c.connect(owner, "nsqd"), "orders", "")
		for begun := time.Now(); time.Since(begun) < time.Minute; time.Sleep(time.Second) {
			c.awaitProducers(time.Second, "orders", "nsqd")
		}
	})
}

func TestUnknownOutcomeOverTwoLeaderChangesIsCommittedOnce(t *testing.T) {
	t.Parallel()
	inCluster(t, 5, func(t *testing.T, c *testCluster) {
		first := c.leader()
		writer := c.followers()[0]
		s := c.connect(writer, "nsqd")
		before := c.leader().incarnation(writer.id).Sequence
		if writer.proposer.writer.sequence != before {
			t.Fatalf("the writer is at sequence %d, want the registry's sequence %d", writer.proposer.writer.sequence, before)
		}
		// The entry reaches the first leader, which cannot commit it because it is connected only to
		// the writer.
		for _, id := range c.ids {
			if id != first.id && id != writer.id {
				c.net.Cut(first.id, id)
			}
		}
		p := writer.Submit(t.Context(), fsm.Register(s.id.Serial, "orders", "billing"))
		time.Sleep(10 * time.Millisecond)
		if p.Settled() {
			t.Fatal("the proposal was resolved without a quorum")
		}
		c.net.Isolate(first.id)
		var second *testNode
		c.eventually(5*time.Second, "a second leader is elected", func() bool {
			for _, id := range c.ids {
				if n := c.nodes[id]; n != first && n != writer && n.raft.State() == raft.Leader {
					second = n
				}
			}
			return second != nil || writer.raft.State() == raft.Leader
		})
		if second != nil {
			c.net.Isolate(second.id)
		}
		c.must(p.Wait())
		// The entries that the old leaders still have must not restore the deleted topic.
		c.must(writer.do(t.Context(), fsm.DeleteTopic("orders")))
		c.net.Heal()
		c.awaitEqualRegistries(10 * time.Second)
		time.Sleep(5 * time.Second)
		for _, id := range c.ids {
			if got := c.nodes[id].producers("orders"); got != "-" {
				t.Errorf("%s lists %q for orders, which was deleted", id, got)
			}
		}
		if got := c.leader().incarnation(writer.id).Sequence; got != before+2 {
			t.Errorf("two batches raised the sequence of %s from %d to %d, want %d", writer.id, before, got, before+2)
		}
	})
}

func TestManyOrphanedSessionsAreRemovedAfterTheGracePeriod(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		owner, leader := c.followers()[0], c.leader()
		const many = 3*endChunk + 7
		var opened []*Proposal
		for i := range many {
			id := owner.NewSession()
			owner.sessions.hold(id, true)
			opened = append(opened,
				owner.Submit(t.Context(), fsm.OpenSession(id.Serial, nsqdNamed(fmt.Sprint("nsqd", i)))),
				owner.Submit(t.Context(), fsm.Register(id.Serial, "orders", "")))
		}
		for _, p := range opened {
			c.must(p.Wait())
		}
		c.eventually(time.Second, "all producers are listed", func() bool { return len(leader.View().Topic("orders").Producers()) == many })
		c.kill(owner.id)
		time.Sleep(44 * time.Second)
		if got := len(leader.View().Topic("orders").Producers()); got != many {
			t.Errorf("%d producers are listed within the grace period, want %d", got, many)
		}
		c.eventually(10*time.Second, "all sessions are removed", func() bool { return leader.View().Counts().Sessions == 0 })
		c.start(owner.id)
		c.eventually(5*time.Second, "%s is ready", func() bool { return owner.reads.ready.Load() }, owner.id)
		c.eventually(5*time.Second, "the previous incarnation is removed", func() bool {
			lives := 0
			for _, l := range leader.View().Lives() {
				if l.Node == owner.id {
					lives++
				}
			}
			return lives == 1
		})
		c.awaitEqualRegistries(5 * time.Second)
	})
}

func TestRestartFromSnapshotAndLog(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		s := c.connect(c.followers()[0], "nsqd")
		for i := range 50 {
			c.register(s, fmt.Sprint("before", i), "ch")
		}
		c.awaitEqualRegistries(time.Second)
		for _, id := range c.ids {
			if err := c.nodes[id].raft.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 50 {
			c.register(s, fmt.Sprint("after", i), "ch")
		}
		c.must(s.n.do(t.Context(), fsm.DeleteTopic("before7")))
		c.awaitEqualRegistries(time.Second)
		want := c.leader().View()
		for _, id := range c.ids {
			c.kill(id)
		}
		for _, id := range c.ids {
			n := c.start(id)
			// Raft replays entries that the member has already applied. None may take effect twice.
			if v := n.View(); v.Index() < want.Index() || v.Counts() != want.Counts() {
				t.Errorf("%s restored %+v at index %d, want %+v at %d", id, v.Counts(), v.Index(), want.Counts(), want.Index())
			}
		}
		c.awaitProducers(10*time.Second, "before7", "-")
		c.awaitProducers(time.Second, "after49", "nsqd")
		c.awaitEqualRegistries(5 * time.Second)
	})
}

func TestFollowerCatchesUpBySnapshot(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, away := c.leader(), c.followers()[0]
		s := c.connect(leader, "nsqd")
		c.register(s, "orders", "")
		c.awaitEqualRegistries(time.Second)
		index := away.View().Index()
		c.kill(away.id)
		for i := range 100 {
			c.register(s, fmt.Sprint("topic", i), "ch")
		}
		c.must(leader.do(t.Context(), fsm.SetTombstone("topic3", "nsqd:4151")))
		c.must(leader.do(t.Context(), fsm.DeleteTopic("topic4")))
		for _, n := range c.followersOf(away) {
			n.compactLog(t)
		}
		if first, err := leader.store.Log.FirstIndex(); err != nil || first <= index+1 {
			t.Fatalf("test setup: the leader's log begins at %d, %v; want more than %d", first, err, index+1)
		}
		c.start(away.id)
		c.eventually(10*time.Second, "%s is ready", func() bool { return away.reads.ready.Load() }, away.id)
		c.awaitEqualRegistries(5 * time.Second)
		if snapshots, err := away.store.Snapshots.List(); err != nil || len(snapshots) == 0 {
			t.Errorf("%s was not sent a snapshot: %v", away.id, err)
		}
		c.register(c.connect(away, "other"), "orders", "")
		c.awaitProducers(time.Second, "orders", "nsqd other")
		// The member can also restart from the snapshot that it received.
		c.kill(away.id)
		c.register(s, "later", "")
		c.start(away.id)
		c.awaitProducers(10*time.Second, "later", "nsqd")
		c.awaitEqualRegistries(5 * time.Second)
	})
}

// A member starts with the data of another cluster that has the same IDs and addresses, as if the
// wrong backup had been restored.
func TestMemberWithAnotherClustersDataDoesNotParticipate(t *testing.T) {
	t.Parallel()
	var foreign *storage.Store
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("foreign")))
		c.awaitEqualRegistries(time.Second)
		foreign = c.nodes["n3"].store
	})
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		s := c.connect(c.nodes["n1"], "nsqd")
		c.register(s, "orders", "")
		c.kill("n3")
		c.nodes["n3"].store = foreign
		n3 := c.start("n3")
		for begun := time.Now(); time.Since(begun) < 30*time.Second; time.Sleep(100 * time.Millisecond) {
			if f := n3.Freshness(); f.LeaderKnown || f.Stale >= 0 || n3.raft.State() == raft.Leader {
				t.Fatalf("n3 has freshness %+v in state %v, want no leader and unknown staleness", f, n3.raft.State())
			}
		}
		if _, err := n3.do(t.Context(), fsm.CreateTopic("lost")); err == nil {
			t.Error("a write on n3 succeeded, want an error")
		}
		if _, err := n3.Consistent(t.Context()); err == nil {
			t.Error("a consistent read on n3 succeeded, want an error")
		}
		for _, id := range []string{"n1", "n2"} {
			if got := c.nodes[id].producers("foreign"); got != "-" {
				t.Errorf("%s lists %q for the other cluster's topic, want no such topic", id, got)
			}
		}
		c.register(s, "more", "")
		select {
		case err := <-n3.failed: // its process would have exited by now
			if !strings.Contains(err.Error(), "belongs to cluster") {
				t.Errorf("n3 failed with %v, want a cluster mismatch", err)
			}
		default:
			t.Error("n3 still runs with the data of another cluster, want a fatal error")
		}
	})
}

// Without a leader, a consistent read fails by its deadline, or within a second.
func TestConsistentReadFailsInTimeWithoutALeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		c.net.Isolate(n.id)
		time.Sleep(2 * time.Second)
		for _, limit := range []time.Duration{50 * time.Millisecond, time.Minute} {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			begun := time.Now()
			if _, err := n.Consistent(ctx); err == nil {
				t.Error("a consistent read succeeded without a quorum")
			}
			if took := time.Since(begun); took > min(limit, time.Second) {
				t.Errorf("with a timeout of %v the read took %v, want at most %v", limit, took, min(limit, time.Second))
			}
			cancel()
		}
		if _, err := n.do(t.Context(), fsm.CreateTopic("x")); err == nil {
			t.Error("a write without a quorum was acknowledged")
		}
	})
}

// The last entry before the restart changes only the membership, not the registry.
func TestIndexDoesNotDecreaseAfterAMembershipChangeAndARestart(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		c.awaitEqualRegistries(time.Second)
		leader := c.leader()
		if err := leader.raft.AddNonvoter("n9/0123456789abcdef", "n9:4162", 0, time.Second).Error(); err != nil {
			t.Fatal(err)
		}
		c.awaitEqualRegistries(time.Second)
		n := c.nodes["n2"]
		shown := n.View().Index()
		for _, id := range c.ids {
			c.kill(id)
		}
		n = c.start("n2")
		c.eventually(15*time.Second, "n2 serves its stored state", func() bool { return n.reads.ready.Load() })
		if got := n.View().Index(); got < shown {
			t.Errorf("the index after the restart is %d, want at least %d", got, shown)
		}
	})
}

// risingMark is an in-memory commit mark that records an index lower than the stored one.
type risingMark struct {
	storage.CommitMark
	fell atomic.Uint64
}

func (m *risingMark) Store(index uint64) error {
	if before, _ := m.Load(); index < before {
		m.fell.Store(index)
	}
	return m.CommitMark.Store(index)
}

// After a restart, Raft replays entries that the member has already applied. If they lowered the
// commit mark, the member could serve older data after a second restart.
func TestCommitMarkDoesNotDecreaseAfterARestart(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.disk = func(id string) *storage.Store {
		s := storage.Memory(id)
		s.Mark = &risingMark{CommitMark: s.Mark}
		return s
	}
	c.inBubble(func() {
		for _, id := range c.ids {
			c.start(id)
		}
		for i := range 20 {
			c.must(c.leader().do(c.t.Context(), fsm.CreateTopic(fmt.Sprint("topic", i))))
		}
		c.awaitEqualRegistries(time.Second)
		for _, id := range c.ids {
			c.kill(id)
		}
		for _, id := range c.ids {
			c.start(id)
		}
		c.must(c.leader().do(c.t.Context(), fsm.CreateTopic("later")))
		c.awaitEqualRegistries(5 * time.Second)
		for _, id := range c.ids {
			if fell := c.nodes[id].store.Mark.(*risingMark).fell.Load(); fell > 0 {
				c.t.Errorf("the commit mark of %s decreased to %d", id, fell)
			}
		}
	})
}

func TestLeaderClosesPromptlyWhileAPeerIsPartitioned(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, gone := c.leader(), c.followers()[0]
		s := c.connect(leader, "nsqd")
		c.net.Isolate(gone.id)
		for i := range 20 { // gives Raft entries to send to the partitioned peer
			c.register(s, fmt.Sprint("topic", i), "")
			time.Sleep(100 * time.Millisecond)
		}
		begun := time.Now()
		c.kill(leader.id) // fails the test if Close times out
		if took := time.Since(begun); took > 500*time.Millisecond {
			t.Errorf("Close took %v, want at most 500ms", took)
		}
	})
}

// delayedMark makes applying each entry take 20 ms.
type delayedMark struct{ storage.CommitMark }

func (m *delayedMark) Store(index uint64) error {
	time.Sleep(20 * time.Millisecond)
	return m.CommitMark.Store(index)
}

// At shutdown, Raft does not resolve the futures of entries that are committed but not yet applied.
// A goroutine that waited for one would block forever, which synctest reports.
func TestEveryProposalIsResolvedAtShutdown(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.disk = func(id string) *storage.Store {
		s := storage.Memory(id)
		s.Mark = &delayedMark{s.Mark}
		return s
	}
	c.inBubble(func() {
		for _, id := range c.ids {
			c.start(id)
		}
		leader := c.leader()
		data, err := fsm.Encode(&fsmpb.Batch{Mutations: []*fsmpb.Mutation{fsm.CreateTopic("orders")}})
		if err != nil {
			c.t.Fatal(err)
		}
		var waiting sync.WaitGroup
		for range 10 {
			waiting.Go(func() { leader.proposer.apply(c.t.Context(), data, nil) })
			time.Sleep(5 * time.Millisecond) // otherwise Raft batches the entries
		}
		// All entries are committed, and two or three are applied.
		c.kill(leader.id)
		waiting.Wait()
	})
}
