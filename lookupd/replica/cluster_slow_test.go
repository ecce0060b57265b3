package replica

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/lookupd/raftguard"
	"nsqraft/lookupd/replica/internal/storage"
)

// A world is slow in one way.
type world struct {
	name    string
	timing  string
	latency time.Duration // each way
	rate    int           // bytes a second
	fsync   time.Duration
	one     bool // only n3's disk is slow, and it is n3 that dies
}

var slowWorlds = []world{
	{name: "250 ms round trip", timing: "wan", latency: 125 * time.Millisecond},
	{name: "1 Mbit/s", timing: "wan", rate: 125_000},
	{name: "200 ms to an fsync", timing: "lan", fsync: 200 * time.Millisecond},
	{name: "500 ms to an fsync", timing: "wan", fsync: 500 * time.Millisecond},
	{name: "500 ms to an fsync of one", timing: "lan", fsync: 500 * time.Millisecond, one: true},
}

// A cluster forms in a slow world, takes writes through each node, goes on after the death
// of its leader, and has a node join that has lost its disk and is sent a snapshot.
func TestSlowWorlds(t *testing.T) {
	t.Parallel()
	for _, w := range slowWorlds {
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
			c.inBubble(func() { c.liveIn(w) })
		})
	}
}

func (c *testCluster) liveIn(w world) {
	c.net.Slow(w.latency, w.rate)
	ready := func(limit time.Duration) {
		c.t.Helper()
		begun := time.Now()
		for _, id := range c.ids {
			c.eventually(limit, "%s is ready", func() bool { return c.nodes[id].reads.ready.Load() && c.nodes[id].report.healthy() }, id)
		}
		c.t.Logf("all are ready after %v", time.Since(begun))
	}
	for _, id := range c.ids {
		c.start(id)
	}
	ready(time.Minute)
	for i, id := range c.ids {
		c.t.Logf("a write through %s takes %v", id, c.created(id, fmt.Sprintf("topic-%d", i)))
	}
	old, other := c.leader(), c.followers()[0]
	if w.one && old.id != "n3" {
		old, other = c.nodes["n3"], old
	}
	c.kill(old.id)
	c.t.Logf("written again %v after the death of %s", c.created(other.id, "again"), old.id)
	for _, n := range c.followersOf(old) {
		n.snapshotAlone(c.t) // what the other is sent
	}
	c.wipe(old.id)
	c.start(old.id)
	ready(time.Minute)
	c.same(10 * time.Second)
}

// created returns how long it takes until a topic is made, by somebody with the patience of
// an HTTP client.
func (c *testCluster) created(id, topic string) time.Duration {
	c.t.Helper()
	begun := time.Now()
	c.eventually(time.Minute, "%s has made topic %s", func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
		defer cancel()
		_, err := c.nodes[id].Submit(ctx, fsm.CreateTopic(topic)).Wait()
		return err == nil
	}, id, topic)
	return time.Since(begun)
}

// slowSnapshots take as long as six fsyncs.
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
