package replica

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
)

// testDisk is an in-memory log and stable store that can hang, fail or be slow.
type testDisk struct {
	*raft.InmemStore
	slow    atomic.Int64                  // the duration of each write
	hung    atomic.Pointer[chan struct{}] // closed when the disk resumes
	failure atomic.Pointer[error]         // of each StoreLogs
}

// hang makes each StoreLogs wait until the returned function is called.
func (d *testDisk) hang() (resume func()) {
	hung := make(chan struct{})
	d.hung.Store(&hung)
	return func() { d.hung.Store(nil); close(hung) }
}

func (d *testDisk) StoreLogs(logs []*raft.Log) error {
	if hung := d.hung.Load(); hung != nil {
		<-*hung
	}
	if err := d.failure.Load(); err != nil {
		return *err
	}
	time.Sleep(time.Duration(d.slow.Load()))
	return d.InmemStore.StoreLogs(logs)
}

func (d *testDisk) StoreLog(log *raft.Log) error { return d.StoreLogs([]*raft.Log{log}) }

// DeleteRange does nothing on an empty log, where raft.InmemStore's index would underflow.
func (d *testDisk) DeleteRange(from, to uint64) error {
	if last, err := d.LastIndex(); last == 0 {
		return err
	}
	return d.InmemStore.DeleteRange(from, to)
}

func (d *testDisk) Set(key, value []byte) error {
	time.Sleep(time.Duration(d.slow.Load()))
	return d.InmemStore.Set(key, value)
}

func (d *testDisk) SetUint64(key []byte, value uint64) error {
	time.Sleep(time.Duration(d.slow.Load()))
	return d.InmemStore.SetUint64(key, value)
}

// writable retries a mutation through n until one is committed, and returns how long that took.
func (c *testCluster) writable(n *testNode) time.Duration {
	c.t.Helper()
	begun := time.Now()
	c.eventually(time.Minute, "a mutation through %s is committed", func() bool {
		n.serial++
		_, err := n.do(c.t.Context(), fsm.CreateTopic(fmt.Sprintf("writable-%s-%d", n.id, n.serial)))
		return err == nil
	}, n.id)
	return time.Since(begun)
}

func TestLeaderWhoseDiskHangsIsReplaced(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old, follower := c.leader(), c.followers()[0]
		term := old.raft.CurrentTerm()
		hung := time.Now()
		resume := sync.OnceFunc(old.disk.hang())
		defer resume()
		took := c.writable(follower)
		t.Logf("committed again %v after the disk hung", took)
		if took > 1600*time.Millisecond {
			t.Errorf("committed again %v after the disk hung, want at most 1.6s", took)
		}

		// The old leader's Raft is blocked and cannot step down, but the member must not act as the
		// leader.
		for time.Since(hung) < 10*time.Second {
			if old.raft.State() != raft.Leader || old.raft.CurrentTerm() != term {
				t.Fatal("test setup: the old leader has stepped down")
			}
			if f := old.Freshness(); f.LeaderKnown || f.Stale < time.Since(hung)-took {
				t.Fatalf("%v after its disk hung the old leader reports %+v, want no leader and a growing staleness", time.Since(hung), f)
			}
			if _, err := old.Consistent(t.Context()); !errors.Is(err, ErrUnavailable) {
				t.Fatalf("consistent read on the old leader: %v, want ErrUnavailable", err)
			}
			if old.report.healthy() {
				t.Fatal("the old leader reports that it is ready")
			}
		}
		resume()
		c.eventually(time.Second, "the old leader is a follower", func() bool {
			_, leader := old.raft.LeaderWithID()
			return old.raft.State() == raft.Follower && leader != "" && leader != old.quorum.self
		})
		c.must(old.do(t.Context(), fsm.CreateTopic("follows")))
		c.awaitProducers(time.Second, "follows", "")
	})
}

// A repeated hang within a minute is tolerated for longer, but still moves leadership.
func TestDiskThatHangsAgainMovesLeadershipAgain(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old := c.leader()
		lead := func() {
			c.eventually(5*time.Second, "%s leads again", func() bool {
				c.leader().Transfer(t.Context(), old.id)
				return c.leader() == old
			}, old.id)
		}
		for i, tt := range []struct{ pause, limit time.Duration }{
			{0, 1600 * time.Millisecond},
			{10 * time.Second, 2500 * time.Millisecond},
			{2 * time.Minute, 1600 * time.Millisecond},
		} {
			time.Sleep(tt.pause)
			lead()
			resume := sync.OnceFunc(old.disk.hang())
			took := c.writable(c.followersOf(old)[0])
			if took > tt.limit {
				t.Errorf("hang %d, %v after the previous one: committed again after %v, want at most %v", i+1, tt.pause, took, tt.limit)
			}
			resume()
		}
	})
}

// writeLoad creates a topic through each member every 50 ms, for the duration lasts. It returns the
// highest latency of the writes that began after settled.
func (c *testCluster) writeLoad(lasts, settled time.Duration) (slowest time.Duration) {
	c.t.Helper()
	var wg sync.WaitGroup
	var mu sync.Mutex
	begun := time.Now()
	for _, id := range c.ids {
		wg.Go(func() {
			n := c.nodes[id]
			for ; time.Since(begun) < lasts; time.Sleep(50 * time.Millisecond) {
				mu.Lock()
				n.serial++
				topic := fmt.Sprintf("topic-%s-%d", id, n.serial)
				mu.Unlock()
				call := time.Now()
				n.do(c.t.Context(), fsm.CreateTopic(topic))
				mu.Lock()
				if call.Sub(begun) > settled {
					slowest = max(slowest, time.Since(call))
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return slowest
}

func TestLeaderWithASlowDiskTransfersLeadershipToAFasterOne(t *testing.T) {
	t.Parallel()
	const handed = "transferring leadership to a member with a faster disk"
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old := c.leader()
		old.disk.slow.Store(int64(200 * time.Millisecond))
		if took := c.writeLoad(20*time.Second, 2*time.Second); took > 250*time.Millisecond {
			t.Errorf("after 2s a write took %v although a faster leader is available, want at most 250ms", took)
		}
		next := c.leader()
		if next == old {
			t.Fatal("the leader with the slow disk still leads")
		}
		// If all disks are slow, a transfer gains nothing.
		for _, n := range c.nodes {
			n.disk.slow.Store(int64(200 * time.Millisecond))
		}
		time.Sleep(yieldPause)
		c.writeLoad(2*time.Minute, 0)
		if got := c.logged.count(handed); got != 1 {
			t.Errorf("leadership was transferred for a slow disk %d times, want once", got)
		}
	})
}

// The fast path applies only if the leader's host refuses connections. Other failures wait for the
// heartbeat timeout.
func TestOnlyALeaderCrashTriggersAFastElection(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name string
		gone func(c *testCluster, leader *testNode) (ended func())
		fast bool
	}{
		{"its process is killed", func(c *testCluster, leader *testNode) func() { return c.crash(leader.id) }, true},
		{"its host is partitioned", func(c *testCluster, leader *testNode) func() {
			c.net.Isolate(leader.id)
			return func() {}
		}, false},
		{"its process is killed and its host drops packets", func(c *testCluster, leader *testNode) func() {
			ended := c.crash(leader.id)
			c.net.Isolate(leader.id)
			return ended
		}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				leader := c.leader()
				term := leader.raft.CurrentTerm()
				ended := tt.gone(c, leader)
				took := c.writable(c.followersOf(leader)[0])
				ended()
				t.Logf("committed again after %v", took)
				switch {
				case tt.fast && took > 50*time.Millisecond:
					t.Errorf("committed again after %v, want at most 50ms", took)
				case !tt.fast && took < 150*time.Millisecond:
					t.Errorf("committed again after %v, want at least the heartbeat timeout", took)
				}
				c.net.Heal()
				if next := c.leader().raft.CurrentTerm(); tt.fast && next != term+1 {
					t.Errorf("the next leader is of term %d, want %d: one election", next, term+1)
				}
			})
		})
	}
}

// Both followers detect the crash at the same time. One election must suffice, whichever has the
// longer log.
func TestLeaderCrashCausesOnlyOneElection(t *testing.T) {
	t.Parallel()
	for round := range 20 {
		inCluster(t, 3, func(t *testing.T, c *testCluster) {
			leader := c.leader()
			term := leader.raft.CurrentTerm()
			behind := c.followersOf(leader)[round%2]
			if round >= 10 {
				c.net.Cut(leader.id, behind.id)
				c.must(leader.do(t.Context(), fsm.CreateTopic("ahead")))
			}
			ended := c.crash(leader.id)
			c.net.Heal()
			took := c.writable(behind)
			ended()
			if took > 100*time.Millisecond {
				t.Errorf("round %d: committed again after %v, want at most 100ms", round, took)
			}
			if next := c.leader().raft.CurrentTerm(); next != term+1 {
				t.Errorf("round %d: the next leader is of term %d, want %d: one election", round, next, term+1)
			}
		})
	}
}

func TestQuickLeaderRestartCausesOnlyOneElection(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		term := leader.raft.CurrentTerm()
		c.kill(leader.id)
		c.start(leader.id)
		c.eventually(5*time.Second, "%s is ready", func() bool { return leader.reads.ready.Load() }, leader.id)
		time.Sleep(5 * time.Second)
		if next := c.leader().raft.CurrentTerm(); next != term+1 {
			t.Errorf("5s after the restart the term is %d, want %d: one election", next, term+1)
		}
	})
}

func TestClosedConnectionsAloneCauseNoElection(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		term := leader.raft.CurrentTerm()
		for range 20 {
			for _, n := range c.followersOf(leader) {
				n.peers.Reset(leader.quorum.self)
				n.lost <- string(leader.quorum.self)
			}
			leader.transport.CloseStreams() // the followers see Raft's connections close
			time.Sleep(100 * time.Millisecond)
		}
		if c.leader() != leader || leader.raft.CurrentTerm() != term {
			t.Errorf("%s leads term %d, want %s to lead term %d", c.leader().id, c.leader().raft.CurrentTerm(), leader.id, term)
		}
	})
}

func TestLeaderReportsFollowerLag(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		away := c.followersOf(leader)[0]
		lag := func() uint64 { return leader.Stats().FollowerLag[away.id] }
		time.Sleep(time.Second) // lets the bootstrap entries replicate
		c.net.Isolate(away.id)
		for i := range 20 {
			c.must(leader.do(t.Context(), fsm.CreateTopic(fmt.Sprintf("topic%d", i))))
		}
		if got := lag(); got != 20 {
			t.Errorf("the leader reports a lag of %d, want 20", got)
		}
		c.net.Heal()
		c.eventually(time.Second, "the lag is 0", func() bool { return lag() == 0 })
	})
}
