package raftguard

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// peerWaitInterval is the interval at which waitForPeer checks whether to keep waiting. It can delay
// Raft's shutdown by about that much.
const peerWaitInterval = 50 * time.Millisecond

// waitForPeer is called after a replication request to peer id has failed, and waits until the peer
// responds again. Heartbeats continue meanwhile, at most half a heartbeat timeout apart.
//
// If the error were returned immediately, Raft would back off exponentially up to 10 s. A
// returning follower would then get heartbeats but no entries for that long. Returning the error
// only when the peer is back costs just the first backoff of 10 ms, and Raft builds a new request
// from the current log.
//
// It also returns when the transport is closed, the term or the leadership ends, or id leaves
// the configuration. Only in those cases does Raft need its goroutine back. A leadership transfer
// also waits for that goroutine, so leadership must not be transferred to an unreachable peer.
func (t *Transport) waitForPeer(id raft.ServerID, term uint64) {
	answered := t.acks.nextResponse(id)
	tick := time.NewTicker(peerWaitInterval)
	defer tick.Stop()
	for t.replicates(id, term) {
		select {
		case <-answered:
			return
		case <-t.done:
			return
		case <-tick.C:
		}
	}
}

// replicates reports whether this server is the leader of term and peer id is in the
// configuration.
func (t *Transport) replicates(id raft.ServerID, term uint64) bool {
	r := t.raft.Load()
	leads := r != nil && r.State() == raft.Leader && r.CurrentTerm() == term
	return leads && slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}
