package replica

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// boltDisk needs two syncs for a term or a vote, as bbolt does. It can also be full.
type boltDisk struct {
	*testDisk
	full atomic.Bool
}

func (d *boltDisk) Set(key, value []byte) error {
	time.Sleep(time.Duration(d.slow.Load()))
	return d.testDisk.Set(key, value)
}

func (d *boltDisk) SetUint64(key []byte, value uint64) error {
	if d.full.Load() {
		return raftguard.ErrNoRoom
	}
	time.Sleep(time.Duration(d.slow.Load()))
	return d.testDisk.SetUint64(key, value)
}

// onBoltDisks runs scenario on an idle, healthy cluster of three.
func onBoltDisks(t *testing.T, scenario func(c *testCluster, disks map[string]*boltDisk)) {
	c, disks := newTestCluster(t, 3), make(map[string]*boltDisk)
	c.disk = func(id string) *storage.Store {
		s := storage.Memory(id)
		disks[id] = &boltDisk{testDisk: &testDisk{InmemStore: raft.NewInmemStore()}}
		s.Log = raftguard.NewStore(disks[id], id, func(error) {})
		return s
	}
	c.inBubble(func() {
		for _, id := range c.ids {
			c.start(id)
		}
		c.eventually(10*time.Second, "the cluster is healthy", func() bool { return c.leader().whole(3) })
		scenario(c, disks)
	})
}

func TestTimeoutsAdaptToSlowDisksAndNetworks(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	kill, stop := (*testCluster).kill, (*testCluster).stop
	freeze := func(c *testCluster, id string) { c.net.Isolate(id) }
	keep := func(*testCluster, string) {}
	for _, tt := range []struct {
		name                string
		one, all, roundTrip time.Duration
		restart             bool // restart the slow follower
		leader              func(*testCluster, string)
		limit               time.Duration
	}{
		{name: "one disk 150ms, killed", one: 150 * ms, leader: kill, limit: 5 * time.Second},
		{name: "one disk 150ms, stopped", one: 150 * ms, leader: stop, limit: 5 * time.Second},
		{name: "one disk 150ms, restarted, killed", one: 150 * ms, restart: true, leader: kill, limit: 5 * time.Second},
		{name: "all disks 80ms, killed", all: 80 * ms, leader: kill, limit: 5 * time.Second},
		{name: "all disks 80ms, frozen", all: 80 * ms, leader: freeze, limit: 5 * time.Second},
		{name: "all disks 60ms, frozen", all: 60 * ms, leader: freeze, limit: 5 * time.Second},
		{name: "all disks 40ms, frozen", all: 40 * ms, leader: freeze, limit: 5 * time.Second},
		{name: "all disks 220ms", all: 220 * ms, leader: keep, limit: 5 * time.Second},
		{name: "all disks 220ms, killed", all: 220 * ms, leader: kill, limit: 30 * time.Second},
		{name: "round trip 300ms, killed", roundTrip: 300 * ms, leader: kill, limit: 30 * time.Second},
		{name: "round trip 600ms", roundTrip: 600 * ms, leader: keep, limit: 45 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			onBoltDisks(t, func(c *testCluster, disks map[string]*boltDisk) {
				old, followers := c.leader(), c.followers()
				for _, d := range disks {
					d.slow.Store(int64(tt.all))
				}
				disks[followers[0].id].slow.Store(int64(tt.all + tt.one))
				c.net.Slow(tt.roundTrip/2, 0)
				if tt.restart {
					c.kill(followers[0].id)
					c.start(followers[0].id)
				}
				time.Sleep(time.Second)
				began, n := time.Now(), followers[1]
				tt.leader(c, old.id)
				c.createTopic(n.id, "first")
				took := time.Since(began)
				c.t.Logf("committed after %d ms", took.Milliseconds())
				if took > tt.limit {
					c.t.Errorf("committed after %v, want at most %v", took, tt.limit)
				}

				time.Sleep(3 * time.Second) // a slow leader transfers leadership
				term := n.raft.CurrentTerm()
				for range 3 {
					time.Sleep(3 * time.Second)
					c.createTopic(n.id, "later")
				}
				if now := n.raft.CurrentTerm(); now != term {
					c.t.Errorf("leadership is unstable: the term rose from %d to %d", term, now)
				}

				for _, d := range disks {
					d.slow.Store(0)
				}
				c.net.Slow(0, 0)
				c.createTopic(n.id, "last")
				for _, n := range followers {
					c.eventually(15*time.Second, "%s uses the configured timeouts", func() bool {
						now := n.raft.ReloadableConfig()
						return now.HeartbeatTimeout == 200*ms && now.ElectionTimeout == 200*ms
					}, n.id)
				}
			})
		})
	}
}

func TestPartitionDoesNotExtendTimeouts(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		c.net.Isolate(n.id)
		time.Sleep(5 * time.Second)
		for _, n := range c.nodes {
			if got := n.raft.ReloadableConfig().ElectionTimeout; got != n.opts.ElectionTimeout {
				t.Errorf("%s has an election timeout of %v, want %v", n.id, got, n.opts.ElectionTimeout)
			}
		}
	})
}

func TestExtendedLeaseConfirmsNoReadAndExpires(t *testing.T) {
	t.Parallel()
	onBoltDisks(t, func(c *testCluster, disks map[string]*boltDisk) {
		leader := c.leader()
		for _, d := range disks {
			d.slow.Store(int64(220 * time.Millisecond))
		}
		c.createTopic(leader.id, "orders")
		c.net.Isolate(leader.id)
		if _, err := leader.Consistent(c.t.Context()); !errors.Is(err, ErrUnavailable) {
			c.t.Errorf("consistent read on a partitioned leader: %v, want ErrUnavailable", err)
		}
		if !leader.quorum.leads() {
			c.t.Error("the lease was not extended")
		}
		c.eventually(time.Second, "the leader steps down", func() bool { return !leader.quorum.leads() })
	})
}

func TestMemberSurvivesAFullDiskWhileSavingTheTerm(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]bool{"space is freed": false, "stopped while full": true} {
		t.Run(name, func(t *testing.T) {
			onBoltDisks(t, func(c *testCluster, disks map[string]*boltDisk) {
				n := c.followers()[0]
				term := n.raft.CurrentTerm()
				disks[n.id].full.Store(true)
				c.kill(c.leader().id)
				time.Sleep(3 * time.Second)
				if _, err := n.Readable(c.t.Context()); err != nil || n.raft.CurrentTerm() != term {
					c.t.Errorf("read: %v; term %d, want %d", err, n.raft.CurrentTerm(), term)
				}
				if got := c.logged.count("cannot save the Raft term"); got != 1 {
					c.t.Errorf("the full disk was logged %d times, want once", got)
				}
				if restart {
					c.kill(n.id)
				}
				disks[n.id].full.Store(false)
				if restart {
					c.start(n.id)
				}
				c.writable(n)
			})
		})
	}
}

// A bbolt append takes two syncs. When they turn slow, that must not count as a stalled disk.
func TestSlowBoltAppendKeepsTheLeader(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	var disks []*testDisk
	c.disk = func(id string) *storage.Store {
		s, d := storage.Memory(id), &testDisk{InmemStore: raft.NewInmemStore()}
		disks = append(disks, d)
		s.Log = raftguard.NewStore(twoSyncs{d}, id, func(error) {})
		return s
	}
	c.inBubble(func() {
		for _, id := range c.ids {
			c.start(id)
		}
		c.eventually(10*time.Second, "the cluster is healthy", func() bool { return c.leader().whole(3) })
		time.Sleep(3 * time.Second)
		n := c.followers()[0]
		term := n.raft.CurrentTerm()
		for _, d := range disks {
			d.slow.Store(int64(2 * 220 * time.Millisecond))
		}
		if took := c.createTopic(n.id, "first"); took > 2*time.Second || n.raft.CurrentTerm() != term {
			c.t.Errorf("committed after %v in term %d, want at most 2s in term %d", took, n.raft.CurrentTerm(), term)
		}
	})
}

type twoSyncs struct{ raftguard.Backend }

func (twoSyncs) SyncsPerWrite() int { return 2 }

// throttle lets the members communicate for only 20 ms in every period, during the given time.
func (c *testCluster) throttle(period, during time.Duration) {
	const running = 20 * time.Millisecond
	for range during / period {
		for _, id := range c.ids {
			c.net.Isolate(id)
		}
		paused := time.Now()
		time.Sleep(period - running)
		for _, n := range c.nodes {
			n.backoff.recordWait(paused) // simulated timers are never late
		}
		c.net.Heal()
		time.Sleep(running)
	}
}

func TestLeadershipSettlesWhileMembersAreThrottled(t *testing.T) {
	t.Parallel()
	for _, period := range []time.Duration{250 * time.Millisecond, 400 * time.Millisecond} {
		t.Run(period.String(), func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				before := c.leader().raft.CurrentTerm()
				c.throttle(period, 30*time.Second)
				if terms := c.leader().raft.CurrentTerm() - before; terms > 3 {
					t.Errorf("there were %d new terms, want at most 3", terms)
				}
				if n := c.leader(); !n.ClusterStatus(n.ctx).TimeoutBackoff {
					t.Errorf("%s reports no backoff", n.id)
				}

				time.Sleep(15 * time.Second)
				for _, n := range c.nodes {
					if got := n.raft.ReloadableConfig(); got.HeartbeatTimeout != n.opts.HeartbeatTimeout || got.ElectionTimeout != n.opts.ElectionTimeout {
						t.Errorf("after the throttling, %s has %+v, want the configured timeouts", n.id, got)
					}
					if n.ClusterStatus(n.ctx).TimeoutBackoff {
						t.Errorf("after the throttling, %s still reports a backoff", n.id)
					}
				}
				leader := c.leader()
				c.net.Isolate(leader.id)
				c.eventually(300*time.Millisecond, "the configured lease expires", func() bool { return !leader.quorum.leads() })
			})
		})
	}
}

func TestRepeatedFailoversCauseNoBackoff(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		for range 8 {
			old := c.leader()
			c.net.Isolate(old.id)
			c.writable(c.followersOf(old)[0])
			c.net.Heal()
			time.Sleep(100 * time.Millisecond)
		}
		if got := c.logged.count("extending the Raft timeouts"); got > 0 {
			t.Errorf("the members backed off %d times, want never", got)
		}
	})
}

// SetTimeouts depends on an unexported field, which an upgrade of hashicorp/raft may change.
func TestSetTimeoutsChangesTheLeaseOfARunningLeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		if err := raftguard.SetTimeouts(leader.raft, leader.opts.HeartbeatTimeout, leader.opts.ElectionTimeout, 2*time.Second); err != nil {
			t.Fatal(err)
		}
		c.net.Isolate(leader.id)
		time.Sleep(500 * time.Millisecond)
		if _, err := leader.Consistent(t.Context()); !errors.Is(err, ErrUnavailable) || !leader.quorum.leads() {
			t.Errorf("consistent read on the partitioned %v: %v, want a leader and ErrUnavailable", leader.raft.State(), err)
		}
		c.eventually(2*time.Second, "the lease expires", func() bool { return !leader.quorum.leads() })
	})
}
