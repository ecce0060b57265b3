package replica

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

func TestSnapshotOnRequest(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		create := func(topic string) {
			c.must(n.do(t.Context(), fsm.CreateTopic(topic)))
			// A snapshot contains the local registry.
			c.eventually(time.Second, "%s has topic %s", func() bool { return n.View().Topic(topic) != nil }, n.id, topic)
		}
		create("orders")
		snapshot := func() uint64 {
			index, err := n.Snapshot(t.Context())
			if err != nil || index == 0 {
				t.Fatalf("snapshot: %d, %v", index, err)
			}
			return index
		}
		first := snapshot()
		if held, err := n.store.Snapshots.List(); err != nil || len(held) == 0 || held[0].Index != first {
			t.Errorf("snapshots %v, %v; want one at %d", held, err, first)
		}
		if again := snapshot(); again < first {
			t.Errorf("without a change: index %d, want at least %d", again, first)
		}
		create("more")
		if next := snapshot(); next <= first {
			t.Errorf("after a change: index %d, want more than %d", next, first)
		}
		for _, m := range c.leader().ClusterStatus(t.Context()).Members {
			if (m.ID == n.id) != (m.SnapshotIndex > 0) {
				t.Errorf("%s reports snapshot index %d, want one only on %s", m.ID, m.SnapshotIndex, n.id)
			}
		}
	})
}

func TestConcurrentSnapshotIsRejected(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		c.must(n.do(t.Context(), fsm.CreateTopic("orders")))
		n.maintenance.snapshotting.Store(true)
		if _, err := n.Snapshot(t.Context()); !errors.Is(err, ErrSnapshotting) {
			t.Errorf("during another snapshot: %v, want ErrSnapshotting", err)
		}
	})
}

func TestClusterStatusReportsCountsAndLeadership(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		c.register(c.connect(leader, "nsqd"), "orders", "billing")
		c.awaitProducers(time.Second, "orders", "nsqd")
		time.Sleep(10 * time.Second)
		for _, id := range c.ids {
			st := c.nodes[id].ClusterStatus(t.Context())
			for _, m := range st.Members {
				if m.UptimeSeconds < 10 || m.Registrations != 2 || m.Topics != 1 || m.Producers != 1 || m.ClockSkewMS != 0 {
					t.Errorf("%s reports %s as %+v, want an uptime of at least 10s, 2 registrations, 1 topic, 1 producer and no clock skew", id, m.ID, m)
				}
				leads := m.ID == leader.id
				if leads != (m.LeaderSinceMS > 0) || leads != (m.CommitP99MS > 0) {
					t.Errorf("%s reports %s (leader: %v) with LeaderSinceMS %d and CommitP99MS %v, want both set only for the leader", id, m.ID, leads, m.LeaderSinceMS, m.CommitP99MS)
				}
			}
		}
		before := leader.report.status().LeaderSince
		if age := time.Since(time.UnixMilli(before)); age < 10*time.Second || age > time.Minute {
			t.Errorf("the leader reports that it has led for %v, want 10s to 1m", age)
		}
		if err := leader.Transfer(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		c.eventually(5*time.Second, "the old leader no longer reports leadership", func() bool { return leader.report.status().LeaderSince == 0 })
	})
}

func TestClusterStatusReportsDiskUsageAndFsyncLatency(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		m := NewMetrics()
		dir := filepath.Join(t.TempDir(), "n1")
		s, err := storage.Open(storage.LogStoreWAL, dir, "n1", func(err error) { t.Error(err) }, m.Fsync, hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		used, err := s.Dir.Usage()
		if err != nil || used.Data < 1 || used.Free < 1 {
			t.Errorf("usage of a new directory: %+v, %v, want positive sizes", used, err)
		}
		n, err := Open(c.options("n1"), Environment{Store: s, Metrics: m, Fatal: func(err error) { t.Error(err) }}, new(heldSessions), testLogger("n1"))
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		n.AwaitReady(20 * time.Second)
		if _, err := n.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		n.maintenance.measureDisk()
		members := n.ClusterStatus(t.Context()).Members
		if len(members) != 1 {
			t.Fatalf("members %+v, want one", members)
		}
		if got := members[0]; got.DataBytes <= 0 || got.DiskFreeBytes <= 0 || got.FsyncP99MS <= 0 || got.CommitP99MS <= 0 || got.SnapshotIndex == 0 {
			t.Errorf("got %+v, want positive sizes, latencies and snapshot index", got)
		}
		lost := func() bool { return n.ClusterStatus(t.Context()).DataPathLost }
		if lost() {
			t.Error("DataPathLost is true although the directory exists")
		}
		if err := os.Rename(dir, dir+"-away"); err != nil {
			t.Fatal(err)
		}
		n.maintenance.measureDisk()
		if !lost() || !n.ClusterStatus(t.Context()).Members[0].DataPathLost {
			t.Error("DataPathLost is false after the directory was moved")
		}
	})
}

func TestLastContactIsNotTakenFromAnEarlierTerm(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		first := c.leader()
		second := c.followers()[0]
		contact := func(id string) int64 {
			for _, m := range first.ClusterStatus(t.Context()).Members {
				if m.ID == id {
					return m.LastContactMS
				}
			}
			t.Fatalf("%s is not in the status", id)
			return 0
		}
		time.Sleep(time.Second)
		if got := contact(second.id); got < 0 || got > 500 {
			t.Errorf("the last contact with %s was %d ms ago, want 0 to 500", second.id, got)
		}
		if err := first.Transfer(t.Context(), second.id); err != nil {
			t.Fatal(err)
		}
		c.eventually(5*time.Second, "%s leads", func() bool { return c.leader() == second }, second.id)
		time.Sleep(time.Minute)
		c.kill(second.id)
		c.eventually(5*time.Second, "%s leads again", func() bool {
			if l := c.leader(); l != first {
				l.Transfer(t.Context(), first.id)
			}
			return c.leader() == first
		}, first.id)
		time.Sleep(time.Second)
		if got := contact(second.id); got != -1 {
			t.Errorf("the last contact with the killed leader %s was %d ms ago, want -1 (unknown)", second.id, got)
		}
	})
}

func TestPromotionIsPendingOnlyWhileAReadyMemberLacksIt(t *testing.T) {
	for name, tt := range map[string]struct {
		answer *peerpb.StatusResponse
		want   bool
	}{
		"a ready member lacks it":    {&peerpb.StatusResponse{Ready: true, Voters: []string{"n1/a"}}, true},
		"a ready member has it":      {&peerpb.StatusResponse{Ready: true, Voters: []string{"n1/a", "n4/a"}}, false},
		"an unready member lacks it": {&peerpb.StatusResponse{Voters: []string{"n1/a"}}, false},
		"a member lists no voters":   {&peerpb.StatusResponse{Ready: true}, false},
		"a member does not respond":  {nil, false},
	} {
		if got := promotionPending("n4/a", []memberResponse{{StatusResponse: tt.answer}}); got != tt.want {
			t.Errorf("%s: pending %t, want %t", name, got, tt.want)
		}
	}
}
