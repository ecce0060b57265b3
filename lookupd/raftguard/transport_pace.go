package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
)

// beatsPerLease divides the leader lease, which is at most the heartbeat timeout, into the interval of
// paced heartbeats. If a heartbeat is lost, the held request follows after half the lease; see idleHolds.
const beatsPerLease = 4

// A heartbeatPacer makes an idle leader send its heartbeats to all peers together, at a fixed interval.
//
// Raft has a random timer for each peer, and each timer wakes the process. The pacer asks Raft for the
// next heartbeat in advance, so that those timers never fire, and holds it until it is due.
type heartbeatPacer struct {
	mu      sync.Mutex // a leaf
	due     map[raft.ServerID]time.Time
	ordered time.Time     // the due time for which Raft was last asked
	hurried chan struct{} // closed by hurry; nil without waiters
}

// pending returns the time until the next heartbeat to the peer id is due. If it is positive, the
// channel is closed when the heartbeat is needed earlier.
func (p *heartbeatPacer) pending(id raft.ServerID) (wait time.Duration, hurried <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if wait = time.Until(p.due[id]); wait > 0 && p.hurried == nil {
		p.hurried = make(chan struct{})
	}
	return wait, p.hurried
}

// schedule sets the time of the next heartbeat to the peer id. It must precede the transmission of the
// current one, or it could undo a later call of hurry. first is true for one peer in each interval.
func (p *heartbeatPacer) schedule(id raft.ServerID, interval time.Duration) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	due := time.Now().Add(cadence.Until(interval))
	p.due[id] = due
	if first = due.Sub(p.ordered) > interval/2; first {
		p.ordered = due
	}
	return first
}

// hurry makes the next heartbeat to each peer due immediately.
func (p *heartbeatPacer) hurry() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.due)
	if p.hurried != nil {
		close(p.hurried)
		p.hurried = nil
	}
}

// beatInterval returns the interval of paced heartbeats. It is 0 without ExtendLease.
func (t *Transport) beatInterval() time.Duration { return t.lease.base / beatsPerLease }

// paceHeartbeat waits until a heartbeat to the peer id is due. Unless the peer is idle, the following
// one is left to Raft's timer.
func (t *Transport) paceHeartbeat(id raft.ServerID) {
	if wait, hurried := t.pacer.pending(id); wait > 0 {
		due := time.NewTimer(wait)
		defer due.Stop()
		select {
		case <-due.C:
		case <-hurried:
			return
		case <-t.done:
			return
		}
	}
	if !t.holds.has(id) {
		return
	}
	r, interval := t.raft.Load(), t.beatInterval()
	if interval < r.ReloadableConfig().HeartbeatTimeout/10 {
		return // with so short a lease, pacing would add heartbeats
	}
	if t.pacer.schedule(id, interval) {
		r.VerifyLeader() // triggers the next heartbeats; it does not block, because Raft is idle
	}
}
