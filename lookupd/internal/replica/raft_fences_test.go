package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/peerpb"
)

// write commits m as the HTTP API does.
func (n *testNode) write(ctx context.Context, m *fsmpb.Mutation) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	return n.SubmitFenced(ctx, m).Wait()
}

func TestDelayedWriteOverridesNoLaterChange(t *testing.T) {
	t.Parallel()
	// Each fault returns the member whose next batch is delayed, and the function that releases the batch.
	for name, fault := range map[string]func(c *testCluster) (*testNode, func()){
		"at a leader with a hung disk": func(c *testCluster) (*testNode, func()) {
			return c.leader(), c.leader().disk.hang()
		},
		"at a partitioned leader": func(c *testCluster) (*testNode, func()) {
			leader := c.leader()
			c.net.Isolate(leader.id)
			return leader, c.net.Heal
		},
		"at a partitioned follower": func(c *testCluster) (*testNode, func()) {
			n := c.followers()[0]
			c.net.Isolate(n.id)
			return n, c.net.Heal
		},
		"at a follower that still receives the log": func(c *testCluster) (*testNode, func()) {
			n := c.followers()[0]
			for _, id := range c.ids {
				c.net.Block(n.id, id)
			}
			return n, c.net.Heal
		},
		"until the other members have restarted from snapshots": func(c *testCluster) (*testNode, func()) {
			n := c.followers()[0]
			c.net.Isolate(n.id)
			return n, func() {
				for _, other := range c.followersOf(n) {
					if _, err := other.Snapshot(c.t.Context()); err != nil {
						c.t.Fatal(err)
					}
					c.kill(other.id)
					c.start(other.id)
				}
				c.leader()
				c.net.Heal()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				c.must(c.leader().write(t.Context(), fsm.CreateTopic("orders")))
				time.Sleep(time.Second)
				delayed, release := fault(c)
				if _, err := delayed.write(t.Context(), fsm.DeleteTopic("orders")); !errors.Is(err, ErrUnknown) {
					t.Fatalf("the delayed deletion returned %v, want ErrUnknown", err)
				}
				other := c.followersOf(delayed)[0]
				c.must(other.write(t.Context(), fsm.DeleteTopic("orders")))
				c.must(other.write(t.Context(), fsm.CreateTopic("orders")))
				time.Sleep(time.Second)
				release()
				c.writable(delayed) // its batches are committed in order
				if view, err := c.leader().Consistent(t.Context()); err != nil || view.Topic("orders") == nil {
					t.Errorf("the recreated topic is missing (error: %v)", err)
				}
			})
		})
	}
}

// A batch can reach the leader when its sender no longer exists, so only the leader can drop it.
func TestBatchInTransitOverridesNoLaterChange(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		c.must(leader.write(t.Context(), fsm.CreateTopic("orders")))
		mutations := []*fsmpb.Mutation{fsm.DeleteTopic("orders"), fsm.CreateTopic("other")}
		batch, err := fsm.Encode(&fsmpb.Batch{Writer: "n4", Epoch: 1, Sequence: 1, Mutations: mutations})
		if err != nil {
			t.Fatal(err)
		}
		request := &peerpb.ProposeRequest{Batch: batch, Fence: &peerpb.Fence{Index: leader.View().Fence(), Mutations: []uint32{0}}}
		c.must(leader.write(t.Context(), fsm.CreateTopic("orders")))
		service := &peerService{proposer: leader.proposer}
		if _, err := service.Propose(t.Context(), request); err != nil {
			t.Fatal(err)
		}
		request.Batch = nil
		if _, err := service.Propose(t.Context(), request); !errors.Is(fromStatus(err), ErrRejected) {
			t.Errorf("a fence without a writer: got %v, want a rejection", err)
		}
		c.awaitProducers(time.Second, "other", "")
		c.awaitProducers(0, "orders", "")
	})
}

func TestConcurrentConflictingWritesAllSucceed(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.must(c.leader().write(t.Context(), fsm.CreateTopic("orders")))
		c.net.Slow(5*time.Millisecond, 0)
		var writers sync.WaitGroup
		for i := range 12 {
			writers.Go(func() {
				if r, err := c.nodes[c.ids[i%3]].write(t.Context(), fsm.SetPaused("orders", "", i%2 == 0)); r != fsm.ResultOK || err != nil {
					t.Errorf("write %d: got %v, %v, want ok", i, r, err)
				}
			})
		}
		writers.Wait()
	})
}

func TestWriteOfALaggingFollowerSucceeds(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, lagging := c.leader(), c.followers()[0]
		lagging.disk.slow.Store(int64(time.Second))
		defer lagging.disk.slow.Store(0)
		c.must(leader.write(t.Context(), fsm.CreateTopic("orders")))
		begun := time.Now()
		c.must(lagging.write(t.Context(), fsm.DeleteTopic("orders")))
		if took := time.Since(begun); took > 100*time.Millisecond || leader.View().Topic("orders") != nil {
			t.Errorf("after %v the topic is %v, want it deleted without a wait for the follower's disk", took, leader.View().Topic("orders"))
		}
	})
}

func TestFailoverCostsAFencedWriteNoSecondBatch(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, follower := c.leader(), c.followers()[0]
		c.must(follower.write(t.Context(), fsm.CreateTopic("orders")))
		sequence := func() uint64 {
			lives := c.leader().View().Lives()
			return lives[slices.IndexFunc(lives, func(l fsm.Life) bool { return l.Node == follower.id })].Sequence
		}
		before := sequence()
		c.net.Isolate(leader.id) // the batch is first sent to this leader
		c.must(follower.write(t.Context(), fsm.DeleteTopic("orders")))
		if batches := sequence() - before; batches != 1 {
			t.Errorf("the deletion took %d batches, want 1", batches)
		}
	})
}

// A fenceRig is a leader's log and registry without Raft.
type fenceRig struct {
	t        *testing.T
	log      fencedLog
	last     uint64
	sequence uint64
}

func newFenceRig(t *testing.T) *fenceRig {
	r := &fenceRig{t: t}
	cache, err := raft.NewLogCache(1, raft.NewInmemStore())
	if err != nil {
		t.Fatal(err)
	}
	r.log = fencedLog{&raftLog{LogCache: cache}, newLocalRegistry(time.Minute, time.Now(), nil)}
	r.applied(r.entry(nil, fsm.OpenSession(1, nsqdNamed("a")), fsm.OpenSession(2, nsqdNamed("b")), fsm.Register(1, "t", "c")))
	return r
}

func (r *fenceRig) entry(fence *peerpb.Fence, mutations ...*fsmpb.Mutation) *raft.Log {
	r.last++
	r.sequence++
	data, err := fsm.Encode(&fsmpb.Batch{Writer: "n1", Epoch: 1, Sequence: r.sequence, Mutations: mutations})
	entry, errEntry := newEntry(data, fence)
	if err := errors.Join(err, errEntry); err != nil {
		r.t.Fatal(err)
	}
	entry.Index, entry.Term = r.last, 1
	return &entry
}

func (r *fenceRig) stored(entries ...*raft.Log) {
	if err := r.log.StoreLogs(entries); err != nil {
		r.t.Fatal(err)
	}
}

func (r *fenceRig) applied(entry *raft.Log) {
	r.stored(entry)
	batch := r.decode(entry)
	r.log.local.changes.applying(entry.Index, batch, r.log.local.view())
	r.log.local.registry.Apply(entry.Index, entry.Term, batch)
}

func (r *fenceRig) decode(entry *raft.Log) *fsmpb.Batch {
	batch, err := fsm.Decode(entry.Data)
	if err != nil {
		r.t.Fatal(err)
	}
	return batch
}

// drops appends write, after the unstored entries, and reports whether it was dropped. A copy of it without a fence
// must remain.
func (r *fenceRig) drops(write *fsmpb.Mutation, fence uint64, unstored ...*raft.Log) bool {
	entry := r.entry(&peerpb.Fence{Index: fence, Mutations: []uint32{1}}, write, write)
	r.stored(append(unstored, entry)...)
	got := r.decode(entry).Mutations
	if !proto.Equal(got[0], write) || len(entry.Extensions) > 0 {
		r.t.Errorf("the entry has %v and the extensions %q, want the unfenced write and none", got, entry.Extensions)
	}
	return !proto.Equal(got[1], write)
}

func TestLeaderDropsOnlyAWriteThatConflictsWithAChangeAfterItsFence(t *testing.T) {
	deleteTopic, deleteChannel := fsm.DeleteTopic("t"), fsm.DeleteChannel("t", "c")
	pause, tombstone := fsm.SetPaused("t", "c", true), fsm.SetTombstone("t", "a:4151")
	incidents := fsm.UpdateIncidents(new(fsmpb.UpdateIncidents))
	for i, tt := range []struct {
		write, change *fsmpb.Mutation
		conflict      bool
	}{
		{deleteTopic, fsm.CreateTopic("t"), true},
		{deleteTopic, fsm.CreateChannel("t", "d"), true},
		{deleteTopic, fsm.Register(1, "t", "d"), true},
		{deleteTopic, fsm.KeepName("t", "", "a", 0), true},
		{deleteTopic, pause, true},
		{deleteTopic, fsm.Register(2, "t", "e#ephemeral"), true},
		{deleteTopic, fsm.Register(1, "t", "e#ephemeral"), false},
		{deleteTopic, fsm.CreateTopic("u"), false},
		{deleteTopic, deleteTopic, false},
		{deleteTopic, fsm.Unregister(1, "t", ""), false},
		{deleteChannel, fsm.CreateChannel("t", "c"), true},
		{deleteChannel, fsm.Register(2, "t", "c"), true},
		{deleteChannel, fsm.CreateChannel("t", "d"), false},
		{fsm.DeleteChannel("t", "e#ephemeral"), fsm.Register(1, "t", "e#ephemeral"), true},
		{tombstone, fsm.Register(1, "t", ""), true},
		{tombstone, tombstone, false},
		{pause, fsm.SetPaused("t", "c", false), true},
		{fsm.SetPaused("t", "c", false), pause, true},
		{pause, deleteChannel, true},
		{pause, deleteTopic, true},
		{pause, pause, false},
		{pause, fsm.SetPaused("t", "", false), false},
		{pause, fsm.Register(2, "t", "c"), false},
		{fsm.Acknowledge("p", []byte("{}")), fsm.Acknowledge("p", nil), true},
		{fsm.Acknowledge("p", nil), fsm.Acknowledge("q", []byte("{}")), false},
		{fsm.SetReplicaSet("A", 1, nil), fsm.SetReplicaSet("A", 1, nil), true},
		{fsm.SetReplicaSet("A", 1, nil), fsm.SetReplicaSet("B", 1, nil), false},
		{incidents, incidents, true},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			for _, state := range []string{"applied", "stored", "unstored", "before the fence"} {
				r := newFenceRig(t)
				change := r.entry(nil, tt.change)
				fence, want := change.Index, tt.conflict
				var unstored []*raft.Log
				switch state {
				case "applied":
					r.applied(change)
				case "stored":
					r.stored(change)
				case "unstored":
					unstored = append(unstored, change)
				default:
					r.applied(change)
					fence, want = fence+1, false
				}
				if got := r.drops(tt.write, fence, unstored...); got != want {
					t.Errorf("%v after %v (%s): dropped is %v, want %v", tt.write, tt.change, state, got, want)
				}
			}
		})
	}
}

func TestEphemeralChannelThatRecreatesATopicConflictsWithItsDeletion(t *testing.T) {
	r := newFenceRig(t)
	r.stored(r.entry(nil, fsm.DeleteTopic("t")), r.entry(nil, fsm.Register(1, "t", "e#ephemeral")))
	if !r.drops(fsm.DeleteTopic("t"), 2) {
		t.Error("the deletion was kept")
	}
}

func TestLeaderDropsAWriteIfChangesAfterItsFenceAreUnknown(t *testing.T) {
	for name, tt := range map[string]struct {
		prepare func(*fenceRig) // follows the entries 1 and 2
		fence   uint64
		want    bool
	}{
		"all are known":            {func(*fenceRig) {}, 2, false},
		"a snapshot has them":      {func(r *fenceRig) { r.log.local.changes.restored() }, 2, true},
		"a snapshot precedes them": {func(r *fenceRig) { r.log.local.changes.restored() }, 3, false},
		"an entry follows a snapshot that has them": {func(r *fenceRig) {
			r.log.local.changes.restored()
			r.applied(r.entry(nil))
		}, 2, true},
		"an entry is unreadable": {func(r *fenceRig) { r.entry(nil) }, 3, true},
	} {
		r := newFenceRig(t)
		r.applied(r.entry(nil))
		tt.prepare(r)
		if got := r.drops(fsm.DeleteTopic("t"), tt.fence); got != tt.want {
			t.Errorf("%s: dropped is %v, want %v", name, got, tt.want)
		}
	}
}

func TestConcurrentSilencesEvictNoOther(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		silence := func(id any) *fsmpb.Mutation { return fsm.Acknowledge(fmt.Sprint(id), []byte("{}")) }
		leader := c.leader()
		var filling *Proposal
		for i := range leader.View().NoticeCapacity() - 1 {
			filling = leader.SubmitFenced(t.Context(), silence(i))
		}
		c.must(filling.Wait())
		c.net.Slow(50*time.Millisecond, 0)
		var writers sync.WaitGroup
		for i := range 6 {
			writers.Go(func() { c.nodes[c.ids[i%3]].write(t.Context(), silence(-1-i)) }) // all but one fail
		}
		writers.Wait()
		c.must(leader.write(t.Context(), silence(1))) // a replacement needs no space
		if view := leader.View(); view.NoticeCapacity() != 0 || view.Notices()[0].ID != "0" {
			t.Errorf("there is space for %d silences, and the oldest is %s; want 0 and 0", view.NoticeCapacity(), view.Notices()[0].ID)
		}
	})
}
