package replica

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// withEachStore runs scenario on an idle cluster of n members with real files, once for each log store.
func withEachStore(t *testing.T, n int, scenario func(t *testing.T, c *testCluster, tap *snapshotTap)) {
	for _, store := range []storage.LogStore{storage.LogStoreWAL, storage.LogStoreBoltDB} {
		t.Run(string(store), func(t *testing.T) { withStore(t, n, store, scenario) })
	}
}

func withStore(t *testing.T, n int, store storage.LogStore, scenario func(t *testing.T, c *testCluster, tap *snapshotTap)) {
	c := newTestCluster(t, n)
	c.useFiles(store)
	tap, open := c.tapSnapshots(), c.disk
	c.disk = func(id string) *storage.Store {
		s := open(id)
		s.Snapshots = &faultySnapshots{SnapshotStore: s.Snapshots}
		return s
	}
	c.inBubble(func() {
		c.net.Slow(time.Millisecond, 0)
		for _, id := range c.ids {
			c.start(id)
		}
		c.addBallast(ballastBytes)
		c.awaitEqualRegistries(5 * time.Second)
		scenario(c.t, c, tap)
	})
}

// faultySnapshots is a snapshot store that can fail to read, or delay its next write.
type faultySnapshots struct {
	raft.SnapshotStore
	unreadable atomic.Bool
	delay      atomic.Int64
}

func (n *testNode) faultySnapshots() *faultySnapshots { return n.store.Snapshots.(*faultySnapshots) }

func (s *faultySnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if s.unreadable.Load() {
		return nil, nil, errors.New("injected read error")
	}
	return s.SnapshotStore.Open(id)
}

func (s *faultySnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	time.Sleep(time.Duration(s.delay.Swap(0)))
	return s.SnapshotStore.Create(version, index, term, c, at, trans)
}

func TestLostResponseCostsNoSecondSnapshot(t *testing.T) {
	t.Parallel()
	withEachStore(t, 3, func(t *testing.T, c *testCluster, tap *snapshotTap) {
		for _, at := range []moment{snapshotResponse, entriesResponse} {
			n := c.followers()[0]
			c.kill(n.id)
			c.outrun(0)
			c.writable(c.leader())

			h := tap.arm(n.id, at)
			c.start(n.id)
			h.await(t)
			h.conn.Close()
			c.checkCatchUp(tap, h.release)
			if got := tap.count(n.id) - h.before; got != 1 {
				t.Errorf("a loss %s: %d snapshots were sent, want 1", at, got)
			}
		}
	})
}

// The leader's log begins right after a snapshot that it has received. A follower that lacks the snapshot's
// last entry must receive the snapshot, because the leader knows only that entry's index and term.
func TestLeaderReplicatesNoInventedEntry(t *testing.T) {
	t.Parallel()
	withEachStore(t, 5, func(t *testing.T, c *testCluster, tap *snapshotTap) {
		for lacks := range 3 {
			old, next, behind := c.leader(), c.followers()[0], c.followers()[1]
			c.kill(next.id)
			c.outrun(0)
			c.writable(old)
			c.awaitEqualRegistries(time.Second)
			c.kill(behind.id)
			for i := range lacks {
				c.must(old.do(t.Context(), fsm.CreateTopic(fmt.Sprintf("lacked-%d-%d", lacks, i))))
			}
			old.compactLog(t)
			c.checkCatchUp(tap, func() { c.start(next.id) })
			c.awaitTolerance(5*time.Second, 1)
			if err := old.Transfer(t.Context(), next.id); err != nil || c.leader() != next {
				t.Fatalf("transfer to %s: %v", next.id, err)
			}

			end := snapshotIndex(next.raft)
			if got := end - behind.raft.LastIndex(); got != uint64(lacks) {
				t.Fatalf("test setup: the follower lacks %d entries of the snapshot, want %d", got, lacks)
			}
			if err := next.logs.GetLog(end, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
				t.Errorf("Raft reads the snapshot's last entry: %v, want ErrLogNotFound", err)
			}

			before := tap.count(behind.id)
			c.checkCatchUp(tap, func() { c.start(behind.id) })
			if got, want := tap.count(behind.id)-before, min(lacks, 1); got != want {
				t.Errorf("a follower that lacks %d entries received %d snapshots, want %d", lacks, got, want)
			}
			c.compareLogs()
			time.Sleep(2 * time.Second)
			c.awaitEqualRegistries(time.Second)
		}
	})
}

// A deposed leader stores the snapshot, and is killed before it has deleted its uncommitted entries.
func TestInterruptedInstallationIsCompletedAtTheNextStart(t *testing.T) {
	t.Parallel()
	withEachStore(t, 3, func(t *testing.T, c *testCluster, tap *snapshotTap) {
		for _, uncommitted := range []int{1, 30} {
			old := c.leader()
			c.net.Isolate(old.id)
			for range uncommitted {
				old.raft.Apply([]byte("lost"), time.Second)
			}
			c.kill(old.id)
			c.net.Heal()
			for range 3 {
				c.writable(c.leader())
			}
			c.leader().compactLog(t)

			h := tap.arm(old.id, snapshotResponse)
			c.start(old.id).faultySnapshots().unreadable.Store(true)
			h.await(t)
			c.kill(old.id)
			c.start(old.id)
			if last, err := old.store.Log.LastIndex(); last != 0 || err != nil {
				t.Errorf("with %d uncommitted entries, the log still ends at %d; %v", uncommitted, last, err)
			}
			c.checkCatchUp(tap, h.release)
		}
	})
}

func TestOwnSnapshotDoesNotSupersedeANewerOneFromTheLeader(t *testing.T) {
	t.Parallel()
	withStore(t, 3, storage.LogStoreWAL, func(t *testing.T, c *testCluster, tap *snapshotTap) {
		n := c.followers()[0]
		c.net.Isolate(n.id)
		time.Sleep(2 * time.Second)
		c.outrun(0)
		n.faultySnapshots().delay.Store(int64(5 * time.Second))
		own := n.raft.Snapshot()
		c.checkCatchUp(tap, c.net.Heal)

		own.Error()
		if got, want := snapshotIndex(n.raft), snapshotIndex(c.leader().raft); got != want {
			t.Errorf("the follower's newest snapshot has index %d, want %d", got, want)
		}
	})
}

// The quorum needs the receiver. On a shared queue, the snapshot also delays the heartbeats, so that the
// sender loses its leadership during the transfer.
func TestSlowSnapshotCompletes(t *testing.T) {
	t.Parallel()
	const size = 1 << 20
	for _, tt := range []struct {
		name   string
		rate   int
		shared bool
	}{
		{"256 kbit/s for each connection", 32_000, false},
		{"128 kbit/s for each connection", 16_000, false},
		{"1 Mbit/s with a shared queue", 125_000, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withStore(t, 3, storage.LogStoreWAL, func(t *testing.T, c *testCluster, tap *snapshotTap) {
				leader, n, other := c.leader(), c.followers()[0], c.followers()[1]
				c.kill(n.id)
				c.addBallast(size)
				c.outrun(0)
				c.kill(other.id)
				if tt.shared {
					c.net.Slow(time.Millisecond, tt.rate)
				} else {
					c.net.SlowRoutes(tt.rate, nsqtest.Route{From: leader.id, To: n.id})
				}

				c.start(n.id)
				index := leader.View().Index()
				c.pollMembers(2*size*time.Second/time.Duration(tt.rate), "the snapshot is installed", func() bool { return n.View().Index() >= index })
				if took := c.writable(n); took > 5*time.Second {
					t.Errorf("writes resumed %v after the installation, want at most 5s", took)
				}
				if got := tap.count(n.id); got > maxSnapshotsAfterFault {
					t.Errorf("%d snapshots were sent", got)
				}
			})
		})
	}
}

func TestSnapshotSurvivesAnElection(t *testing.T) {
	t.Parallel()
	withStore(t, 3, storage.LogStoreWAL, func(t *testing.T, c *testCluster, tap *snapshotTap) {
		old, n, next := c.leader(), c.followers()[0], c.followers()[1]
		c.kill(n.id)
		c.outrun(0)
		first := tap.arm(n.id, midTransfer)
		defer first.release()
		c.start(n.id)
		first.await(t)

		second := tap.arm(n.id, midTransfer)
		defer second.release()
		if err := old.Transfer(t.Context(), next.id); err != nil {
			t.Fatal(err)
		}
		second.await(t)
		first.release()
		c.eventually(time.Second, "the former leader's snapshot is installed", func() bool { return snapshotIndex(n.raft) > 0 })
		if _, leader := n.raft.LeaderWithID(); leader != next.quorum.self {
			t.Errorf("the receiver follows %q, want %s", leader, next.id)
		}
		c.checkCatchUp(tap, second.release)
	})
}

// awaitTolerance waits until the metric and /cluster of each member report the failure tolerance want.
func (c *testCluster) awaitTolerance(limit time.Duration, want int) {
	c.t.Helper()
	for _, n := range c.followersOf(nil) {
		c.pollMembers(limit, "%s reports a failure tolerance of %d", func() bool {
			return n.Stats().FailureTolerance == want && n.ClusterStatus(c.t.Context()).FailureTolerance == want
		}, n.id, want)
	}
}

func TestMemberThatReceivesASnapshotAddsNoFailureTolerance(t *testing.T) {
	t.Parallel()
	withStore(t, 3, storage.LogStoreWAL, func(t *testing.T, c *testCluster, tap *snapshotTap) {
		n := c.followers()[0]
		c.kill(n.id)
		c.outrun(0)
		h := tap.arm(n.id, midTransfer)
		defer h.release()
		c.start(n.id)
		h.await(t)
		time.Sleep(5 * time.Second)

		c.awaitTolerance(time.Second, 0)
		if err := c.leader().Transfer(t.Context(), n.id); !errors.As(err, new(Conflict)) {
			t.Errorf("transfer to the receiver: %v, want a Conflict", err)
		}
		h.release()
		c.awaitTolerance(2*time.Second, 1)
	})
}

func TestMemberWithAFullDiskAddsNoFailureTolerance(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.awaitTolerance(3*time.Second, 1)
		n := c.followers()[0]
		n.disk.failure.Store(&raftguard.ErrNoRoom)
		c.writable(c.leader())
		c.awaitTolerance(time.Second, 0)

		n.disk.failure.Store(nil)
		c.awaitTolerance(2*time.Second, 1)
	})
}

// A request that was compared with the old log could store entries that precede the snapshot.
func TestRequestDuringAnInstallationIsComparedWithTheNewSnapshot(t *testing.T) {
	t.Parallel()
	withStore(t, 3, storage.LogStoreWAL, func(t *testing.T, c *testCluster, tap *snapshotTap) {
		leader, n := c.leader(), c.followers()[0]
		c.kill(n.id)
		c.outrun(0)
		h := tap.arm(n.id, midTransfer)
		c.start(n.id).faultySnapshots().delay.Store(int64(100 * time.Millisecond))
		h.await(t)
		h.release()
		time.Sleep(1500 * time.Microsecond) // the installation has begun

		req := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: 1, PrevLogEntry: 1,
		}
		var installed atomic.Bool
		n.transport.RewriteEntries(func(req *raft.AppendEntriesRequest) {
			if req.Term == 1 {
				installed.Store(n.logs.base.Load() != nil)
			}
		})
		err := leader.transport.AppendEntries(n.quorum.self, raft.ServerAddress(n.opts.address()), req, new(raft.AppendEntriesResponse))
		if err != nil || !installed.Load() {
			t.Errorf("the request was compared before the installation had ended; %v", err)
		}
	})
}
