package raftguard

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// ackClock records, for each peer, the send time of the latest request that the peer has
// acknowledged to this leader. Raft's VerifyLeader is not sufficient, because it accepts the
// response to a heartbeat that was sent before the call.
type ackClock struct {
	mu      sync.Mutex // a leaf
	peers   map[raft.ServerID]*peer
	changed chan struct{} // closed at the next response; nil without waiters
}

// peer is guarded by its clock's mu.
type peer struct {
	// term is the latest term in which the peer has accepted this leader. acked is the send time
	// of the latest request that it accepted in that term.
	term  uint64
	acked time.Time

	sent    time.Time // send time of the request that produced contact.LastLog
	contact Contact

	answered chan struct{} // closed at the next response; nil without waiters
}

// Contact describes a peer's latest response to the leader.
type Contact struct {
	At      time.Time     // arrival time of the response
	Took    time.Duration // its round-trip time
	LastLog uint64        // the peer's last log index just before it handled that request
}

// Within reports whether the peer responded within d, or within twice its last response time if
// that is longer. The latter allows for a slow disk.
func (c Contact) Within(d time.Duration) bool { return time.Since(c.At) <= max(d, 2*c.Took) }

// record records the response of peer id to a request of term that was sent at sent. Every response counts
// as contact. Only a success in that term counts as an acknowledgement.
func (c *ackClock) record(id raft.ServerID, term uint64, sent time.Time, resp *raft.AppendEntriesResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peerLocked(id)
	if p.answered != nil {
		close(p.answered)
		p.answered = nil
	}

	// Responses can arrive in any order: heartbeats and replication run concurrently, and
	// requests from the previous term may still be in flight.
	p.contact.At = time.Now()
	p.contact.Took = p.contact.At.Sub(sent)
	if !sent.Before(p.sent) {
		p.sent = sent
		p.contact.LastLog = resp.LastLog
	}
	if !resp.Success || resp.Term != term || term < p.term {
		return
	}
	if term > p.term || sent.After(p.acked) {
		p.term = term
		p.acked = sent
	}
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

func (c *ackClock) peerLocked(id raft.ServerID) *peer {
	p := c.peers[id]
	if p == nil {
		p = new(peer)
		c.peers[id] = p
	}
	return p
}

// nextResponse returns a channel that the next answer of the peer id closes.
func (c *ackClock) nextResponse(id raft.ServerID) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peerLocked(id)
	if p.answered == nil {
		p.answered = make(chan struct{})
	}
	return p.answered
}

func (c *ackClock) ackedLocked(term uint64, id raft.ServerID) time.Time {
	if p := c.peers[id]; p != nil && p.term == term {
		return p.acked
	}
	return time.Time{}
}

// majorityLocked implements MajorityAcked. self counts as having acknowledged now.
func (c *ackClock) majorityLocked(term uint64, voters []raft.ServerID, self raft.ServerID) time.Time {
	acked := make([]time.Time, 0, len(voters))
	for _, id := range voters {
		if id == self {
			acked = append(acked, time.Now())
		} else {
			acked = append(acked, c.ackedLocked(term, id))
		}
	}
	if len(acked) == 0 {
		return time.Time{}
	}
	slices.SortFunc(acked, func(a, b time.Time) int { return b.Compare(a) })
	return acked[len(acked)/2]
}

// Contact returns the latest response of peer id to an AppendEntries of any term, successful or
// not. ok is false if there has been none.
func (t *Transport) Contact(id raft.ServerID) (contact Contact, ok bool) {
	t.acks.mu.Lock()
	defer t.acks.mu.Unlock()
	p := t.acks.peers[id]
	if p == nil || p.contact.At.IsZero() {
		return Contact{}, false
	}
	return p.contact, true
}

// MajorityAcked returns the latest time at or after which this server, as the leader of term,
// sent requests that a quorum of voters accepted. It is zero if there is no such quorum. If this
// server is in voters, it counts as having accepted now.
//
// No leader of a later term had been elected by the returned time.
func (t *Transport) MajorityAcked(term uint64, voters []raft.ServerID) time.Time {
	t.acks.mu.Lock()
	defer t.acks.mu.Unlock()
	return t.acks.majorityLocked(term, voters, t.self)
}

// WaitAcked waits until MajorityAcked is at or after since, which must come from time.Now in this
// process. If ctx is done first, the error wraps its cause. WaitAcked sends nothing and relies on
// the next heartbeats, which raft.VerifyLeader triggers immediately.
func (t *Transport) WaitAcked(ctx context.Context, term uint64, since time.Time, voters []raft.ServerID) error {
	c := &t.acks
	for {
		c.mu.Lock()
		at := c.majorityLocked(term, voters, t.self)
		if !at.IsZero() && !at.Before(since) {
			c.mu.Unlock()
			return nil
		}
		if c.changed == nil {
			c.changed = make(chan struct{})
		}
		moved := c.changed
		c.mu.Unlock()

		select {
		case <-moved:
		case <-ctx.Done():
			return fmt.Errorf("wait for a majority to acknowledge the leader of term %d: %w", term, context.Cause(ctx))
		}
	}
}
