package raftguard_test

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd/raftguard"
)

// The timing of an idleCluster is that of --raft-timing=lan.
const (
	idleTimeout = 200 * time.Millisecond
	idleBeat    = idleTimeout / 4
	// commitLag is the longest time for which Raft delays a new commit index.
	commitLag = 10 * time.Millisecond
)

// observedTransport counts Raft's replication calls, each of which follows a wake-up.
type observedTransport struct {
	*raftguard.Transport
	replications atomic.Int64
}

func (o *observedTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if req.PrevLogEntry > 0 {
		o.replications.Add(1)
	}
	return o.Transport.AppendEntries(id, target, req, resp)
}

// tappedStream records the writes on the connections that it dials. A small request is one write.
type tappedStream struct {
	stream
	mu     sync.Mutex
	writes []time.Time
	delay  map[net.Addr]time.Duration // of the next write to each peer
}

func (s *tappedStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.stream.Dial(address, timeout)
	if err != nil {
		return nil, err
	}
	return tappedConn{conn, s}, nil
}

// take returns the times of the writes since the previous call.
func (s *tappedStream) take() (writes []time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	writes, s.writes = s.writes, nil
	return writes
}

// delayNext delays the next write to each peer by d, as a lost packet does.
func (s *tappedStream) delayNext(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for peer := range s.delay {
		s.delay[peer] = d
	}
}

type tappedConn struct {
	net.Conn
	tap *tappedStream
}

func (c tappedConn) Write(p []byte) (int, error) {
	c.tap.mu.Lock()
	c.tap.writes = append(c.tap.writes, time.Now())
	delay := c.tap.delay[c.RemoteAddr()]
	c.tap.delay[c.RemoteAddr()] = 0
	c.tap.mu.Unlock()
	time.Sleep(delay)
	return c.Conn.Write(p)
}

type idleNode struct {
	*node
	observed *observedTransport
	tap      *tappedStream
}

// An idleCluster has a leader, and has been idle for a second.
type idleCluster struct {
	network   *nsqtest.Network
	leader    idleNode
	followers []idleNode
}

func inIdleCluster(t *testing.T, lease time.Duration, scenario func(*testing.T, *idleCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &idleCluster{network: nsqtest.NewNetwork()}
		var nodes []*node
		for _, id := range servers {
			conf, store := raftConfig(id), newStore(t, raft.NewInmemStore())
			conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = idleTimeout, idleTimeout, lease
			tap := &tappedStream{stream: listen(t, c.network, id), delay: make(map[net.Addr]time.Duration)}
			trans := &observedTransport{Transport: raftguard.NewTransport(id, tap, store, hclog.NewNullLogger())}
			trans.ExtendLease(lease)
			t.Cleanup(func() { trans.Close(); trans.Wait() })
			n := startNode(t, conf, trans, store)
			n.trans = trans.Transport
			n.trans.Attach(n.raft)
			nodes, c.followers = append(nodes, n), append(c.followers, idleNode{n, trans, tap})
		}
		i := slices.Index(nodes, leaderOf(t, nodes))
		c.leader = c.followers[i]
		c.followers = slices.Delete(c.followers, i, i+1)
		time.Sleep(time.Second)
		c.leader.tap.take()
		c.leader.observed.replications.Store(0)
		scenario(t, c)
	})
}

// wantLeaderFor fails if a follower loses its leader within d.
func (c *idleCluster) wantLeaderFor(t *testing.T, d time.Duration) {
	t.Helper()
	for began := time.Now(); time.Since(began) < d; time.Sleep(time.Millisecond) {
		for _, n := range append([]idleNode{c.leader}, c.followers...) {
			if _, id := n.raft.LeaderWithID(); id != c.leader.id {
				t.Fatalf("after %v, the leader of %s is %q, want %s", time.Since(began), n.id, id, c.leader.id)
			}
		}
	}
}

func TestIdleLeaderSendsOnlyPacedHeartbeats(t *testing.T) {
	inIdleCluster(t, idleTimeout, func(t *testing.T, c *idleCluster) {
		const seconds = 20
		time.Sleep(seconds * time.Second)
		if n := c.leader.observed.replications.Load(); n > 2*seconds {
			t.Errorf("the replication goroutines woke %d times in %d s, want at most twice per second", n, seconds)
		}
		writes := c.leader.tap.take()
		if rate := len(writes) / seconds; rate > 41 {
			t.Errorf("the leader sent %d requests per second, want at most 20 to each follower", rate)
		}
		bursts := slices.CompactFunc(writes, time.Time.Equal)
		if rate := len(bursts) / seconds; rate > 20 {
			t.Errorf("the leader sent at %d different times per second, want at most 20", rate)
		}
		for i := range bursts[1:] {
			if gap := bursts[i+1].Sub(bursts[i]); gap > idleBeat {
				t.Fatalf("the leader was silent for %v, want at most %v", gap, idleBeat)
			}
		}
	})
}

func TestFollowersLearnOfACommitPromptlyAfterAnyPause(t *testing.T) {
	inIdleCluster(t, idleTimeout, func(t *testing.T, c *idleCluster) {
		for pause := time.Duration(0); pause < 150*time.Millisecond; pause += time.Millisecond {
			time.Sleep(pause)
			began := time.Now()
			apply(t, c.leader.node, 1)
			if took := time.Since(began); took > 0 {
				t.Fatalf("after a pause of %v, a commit waited for %v", pause, took)
			}
			time.Sleep(commitLag)
			for _, n := range c.followers {
				if got, want := n.raft.CommitIndex(), c.leader.raft.CommitIndex(); got != want {
					t.Fatalf("after a pause of %v, %s has the commit index %d, want %d", pause, n.id, got, want)
				}
			}
		}
	})
}

func TestIdleLeaderConfirmsItsLeadershipWithoutWaiting(t *testing.T) {
	inIdleCluster(t, idleTimeout, func(t *testing.T, c *idleCluster) {
		for pause := time.Millisecond; pause < 100*time.Millisecond; pause += time.Millisecond {
			time.Sleep(pause)
			began := time.Now()
			c.leader.raft.VerifyLeader()
			if err := c.leader.trans.WaitAcked(t.Context(), c.leader.raft.CurrentTerm(), began, servers); err != nil || time.Since(began) > 0 {
				t.Fatalf("after a pause of %v, the confirmation took %v and returned %v", pause, time.Since(began), err)
			}
		}
	})
}

func TestLostHeartbeatsOfAnIdleLeaderCauseNoElection(t *testing.T) {
	inIdleCluster(t, idleTimeout, func(t *testing.T, c *idleCluster) {
		c.leader.tap.delayNext(4 * idleTimeout)
		c.wantLeaderFor(t, 2*time.Second)
	})
}

func TestIdleLeaderKeepsALeaseThatIsShorterThanTheHeartbeatInterval(t *testing.T) {
	inIdleCluster(t, idleTimeout/10, func(t *testing.T, c *idleCluster) { c.wantLeaderFor(t, 6*time.Second) })
}

func TestIdleLeaderWithoutAQuorumStepsDownWithinItsLease(t *testing.T) {
	inIdleCluster(t, idleTimeout, func(t *testing.T, c *idleCluster) {
		c.network.Isolate(string(c.leader.id))
		time.Sleep(idleTimeout + commitLag)
		if state := c.leader.raft.State(); state == raft.Leader {
			t.Errorf("the server still leads after its lease has expired")
		}
	})
}

// Raft waits for its replication goroutines, and sends heartbeats until they return.
func TestIdleLeaderShutsDownWithoutWaiting(t *testing.T) {
	inIdleCluster(t, idleTimeout, func(t *testing.T, c *idleCluster) {
		began := time.Now()
		c.leader.shutdown(t)
		if took := time.Since(began); took > 0 {
			t.Errorf("the shutdown took %v", took)
		}
	})
}

func TestIdleLeaderTransfersLeadershipWithoutWaiting(t *testing.T) {
	inIdleCluster(t, idleTimeout, func(t *testing.T, c *idleCluster) {
		began, to := time.Now(), c.followers[0]
		if err := c.leader.raft.LeadershipTransferToServer(to.id, address(to.id)).Error(); err != nil {
			t.Fatal(err)
		}
		if synctest.Wait(); to.raft.State() != raft.Leader || time.Since(began) > 0 {
			t.Errorf("after %v, the successor is a %v", time.Since(began), to.raft.State())
		}
	})
}
