package replica

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// A slowEnvironment has a slow network or slow disks.
type slowEnvironment struct {
	name    string
	timing  string
	latency time.Duration // each way
	rate    int           // bytes per second
	fsync   time.Duration
	one     bool // only n3's disk is slow, and n3 is the member that is killed
}

var slowEnvironments = []slowEnvironment{
	{name: "250 ms round trip", timing: "wan", latency: 125 * time.Millisecond},
	{name: "1 Mbit/s", timing: "wan", rate: 125_000},
	{name: "200 ms per fsync", timing: "lan", fsync: 200 * time.Millisecond},
	{name: "500 ms per fsync", timing: "wan", fsync: 500 * time.Millisecond},
	{name: "500 ms per fsync on one member", timing: "lan", fsync: 500 * time.Millisecond, one: true},
}

// The cluster forms, commits a write through each member and survives the loss of its leader. That
// member then rejoins with an empty disk and receives a snapshot.
func TestClusterWorksWithSlowNetworksAndDisks(t *testing.T) {
	t.Parallel()
	for _, w := range slowEnvironments {
		t.Run(w.name, func(t *testing.T) {
			c := newTestCluster(t, 3)
			c.tweak = func(o *Options) {
				timings := timings[w.timing]
				o.RaftTiming, o.HeartbeatTimeout, o.ElectionTimeout, o.LeaderLeaseTimeout = w.timing, timings[0], timings[1], timings[2]
			}
			c.disk = func(id string) *storage.Store {
				s, d := storage.Memory(id), &testDisk{InmemStore: raft.NewInmemStore()}
				if !w.one || id == "n3" {
					d.slow.Store(int64(w.fsync))
					s.Snapshots = slowSnapshots{s.Snapshots, w.fsync}
				}
				s.Log = raftguard.NewStore(d, "disk of "+id, func(error) {})
				return s
			}
			c.inBubble(func() { c.runInSlowEnvironment(w) })
		})
	}
}

func (c *testCluster) runInSlowEnvironment(w slowEnvironment) {
	c.net.Slow(w.latency, w.rate)
	ready := func(limit time.Duration) {
		c.t.Helper()
		begun := time.Now()
		for _, id := range c.ids {
			c.eventually(limit, "%s is ready", func() bool { return c.nodes[id].reads.ready.Load() && c.nodes[id].report.healthy() }, id)
		}
		c.t.Logf("all members are ready after %v", time.Since(begun))
	}
	for _, id := range c.ids {
		c.start(id)
	}
	ready(time.Minute)
	for i, id := range c.ids {
		c.t.Logf("a write through %s takes %v", id, c.createTopic(id, fmt.Sprintf("topic-%d", i)))
	}
	old, other := c.leader(), c.followers()[0]
	if w.one && old.id != "n3" {
		old, other = c.nodes["n3"], old
	}
	c.kill(old.id)
	c.t.Logf("a write succeeded %v after %s was killed", c.createTopic(other.id, "again"), old.id)
	for _, n := range c.followersOf(old) {
		n.compactLog(c.t) // the rejoining member will need the snapshot
	}
	c.wipe(old.id)
	c.start(old.id)
	ready(time.Minute)
	c.awaitEqualRegistries(10 * time.Second)
}

// With LAN timing, a follower whose disk completes two writes per second keeps up with 200 log
// entries per second.
func TestFollowerWithASlowDiskKeepsUp(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		const perSecond = 200
		leader, slow := c.leader(), c.followers()[0]
		slow.disk.slow.Store(int64(500 * time.Millisecond))
		defer slow.disk.slow.Store(0)

		tick := time.Tick(time.Second / perSecond)
		for i := range 8 * perSecond {
			<-tick
			c.createTopic(leader.id, fmt.Sprintf("topic-%d", i))
		}

		if lag := leader.raft.LastIndex() - slow.raft.LastIndex(); lag > 2*perSecond {
			t.Errorf("the follower is %d entries behind, want at most %d", lag, 2*perSecond)
		}
	})
}

// createTopic creates a topic through the member id and returns how long that took. Like an HTTP
// client, it retries after a timeout of 3 s.
func (c *testCluster) createTopic(id, topic string) time.Duration {
	c.t.Helper()
	begun := time.Now()
	c.eventually(time.Minute, "%s creates topic %s", func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
		defer cancel()
		_, err := c.nodes[id].Submit(ctx, fsm.CreateTopic(topic)).Wait()
		return err == nil
	}, id, topic)
	return time.Since(begun)
}

// slowSnapshots is a snapshot store in which each snapshot takes as long as six fsyncs.
type slowSnapshots struct {
	raft.SnapshotStore
	fsync time.Duration
}

func (s slowSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	return slowSink{sink, s.fsync}, err
}

type slowSink struct {
	raft.SnapshotSink
	fsync time.Duration
}

func (s slowSink) Close() error {
	time.Sleep(6 * s.fsync)
	return s.SnapshotSink.Close()
}
