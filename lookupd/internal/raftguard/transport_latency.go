package raftguard

import (
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// electionWrites is the number of sequential disk writes in an election: the candidate's
	// term and vote, a voter's term and vote, and one write that was already in progress.
	electionWrites = 5
	// maxTimeout caps every adapted timeout. It is also how long the measurements of a peer
	// count after its last response.
	maxTimeout = 10 * time.Second
)

// A latencySamples holds the last two durations of a repeated operation.
type latencySamples struct {
	last, previous time.Duration
	end            time.Time // of the last operation
}

// record adds a sample. Overlapping operations count once, because one pause delays them all.
func (s *latencySamples) record(began, end time.Time) {
	if began.Before(s.end) {
		s.last = min(s.last, end.Sub(began))
		return
	}
	*s = latencySamples{last: end.Sub(began), previous: s.last, end: end}
}

// sustained ignores a single outlier, such as a retransmission.
func (s *latencySamples) sustained() time.Duration { return min(s.last, s.previous) }

// rpcKind groups RPCs by the disk writes that the peer makes before it responds.
type rpcKind int

const (
	pingRPC    rpcKind = iota // none: heartbeats and pre-votes
	entriesRPC                // one
	voteRPC                   // up to two
	rpcKinds
)

// peerLatency holds the response times of one peer.
type peerLatency struct {
	rpcs      [rpcKinds]latencySamples
	responded time.Time
}

// timeout returns how long to wait for the peer, with a safety margin.
func (p peerLatency) timeout() time.Duration {
	if time.Since(p.responded) > maxTimeout {
		return 0
	}
	need := 3 * max(p.rpcs[pingRPC].sustained(), p.rpcs[entriesRPC].sustained())
	// One slow vote is enough: a second sample would cost another election.
	if vote := p.rpcs[voteRPC]; time.Since(vote.end) < maxTimeout {
		need = max(need, 2*vote.last)
	}
	return need
}

// latencies measures the peers. Only responses count: a dead or partitioned peer must not
// extend a timeout, or it would delay ordinary failover.
type latencies struct {
	mu    sync.Mutex // a leaf
	peers map[raft.ServerID]peerLatency
	term  uint64         // of the leader that gaps describes
	gaps  latencySamples // between its heartbeats
}

func (l *latencies) recordResponse(id raft.ServerID, kind rpcKind, sent time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[id]
	p.responded = time.Now()
	p.rpcs[kind].record(sent, p.responded)
	l.peers[id] = p
}

// recordHeartbeat records a received heartbeat. A leader waits for each response before it sends
// the next heartbeat, so the gaps grow with the round-trip time.
func (l *latencies) recordHeartbeat(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term == l.term {
		l.gaps.record(l.gaps.end, time.Now())
	} else if term > l.term {
		l.term = term
		l.gaps.end = time.Now()
	}
}

func (l *latencies) peer(id raft.ServerID) peerLatency {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.peers[id]
}

// NeededTimeouts returns the shortest heartbeat and election timeouts that the measured
// latencies of the disk and the peers allow. Both are at most 10 s.
func (t *Transport) NeededTimeouts() (heartbeat, election time.Duration) {
	write := t.lastWrite()
	l := &t.latencies
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.gaps.end) < maxTimeout {
		heartbeat = 2 * l.gaps.sustained()
	}
	election = max(heartbeat, electionWrites*write)
	for _, p := range l.peers {
		election = max(election, p.timeout()+write)
	}
	return min(heartbeat, maxTimeout), min(election, maxTimeout)
}

// peerTimeout returns how long a working peer may stay silent. The local disk counts too: members
// often share a storage system, and the leader is the first to write an entry.
func (t *Transport) peerTimeout(id raft.ServerID) time.Duration {
	return min(max(t.latencies.peer(id).timeout(), electionWrites*t.lastWrite()), maxTimeout)
}

func (t *Transport) lastWrite() time.Duration {
	if t.gate.store == nil {
		return 0
	}
	return t.gate.store.writeTimes().last
}

// adaptiveStream extends RPC deadlines for slow peers. The timeout of a raft.NetworkTransport
// cannot be changed after its creation.
type adaptiveStream struct {
	raft.StreamLayer
	transport *Transport
}

func (s adaptiveStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.StreamLayer.Dial(address, timeout)
	if err != nil {
		return nil, err
	}
	id, _ := SplitAddress(address)
	return &adaptiveConn{conn, s.transport, id}, nil
}

type adaptiveConn struct {
	net.Conn
	transport *Transport
	peer      raft.ServerID
}

func (c *adaptiveConn) SetDeadline(deadline time.Time) error {
	if extra := c.transport.peerTimeout(c.peer) - rpcTimeout; extra > 0 && !deadline.IsZero() {
		deadline = deadline.Add(extra)
	}
	return c.Conn.SetDeadline(deadline)
}
