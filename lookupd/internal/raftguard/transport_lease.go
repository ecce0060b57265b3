package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// leaseExtension keeps a leader in office while its followers are slow but working.
//
// A lease that SetTimeouts has raised stays in effect until Raft's next check, even if the peers are
// fast again, and would keep a partitioned leader in office. So a heartbeat to a slow peer runs in
// the background, and Raft gets provisional responses until the peer has been silent for longer than
// its measured latency explains. A provisional response only postpones stepping down. It commits
// nothing, and it does not reach the ackClock, on which consistent reads and staleness rely.
type leaseExtension struct {
	base time.Duration // Raft's LeaderLeaseTimeout; 0: never extended

	mu      sync.Mutex // a leaf
	pending map[raft.ServerID]*heartbeatCall
	calls   sync.WaitGroup
}

type heartbeatCall struct {
	req  raft.AppendEntriesRequest
	done chan struct{} // closed when resp and err are set
	resp raft.AppendEntriesResponse
	err  error
}

// ExtendLease lets a leader wait longer than base, Raft's LeaderLeaseTimeout, for slow peers.
// It must be called before Raft starts. Afterwards the result of raft.VerifyLeader proves
// nothing; use WaitAcked.
func (t *Transport) ExtendLease(base time.Duration) { t.lease.base = base }

// take removes and returns the pending heartbeat of term to the peer id, or nil.
func (l *leaseExtension) take(id raft.ServerID, term uint64) *heartbeatCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	call := l.pending[id]
	if call == nil || call.req.Term != term {
		return nil
	}
	delete(l.pending, id)
	return call
}

func (l *leaseExtension) put(id raft.ServerID, call *heartbeatCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending[id] = call
}

// extendsLease reports whether Raft's lease, if renewed now, would end within the peerTimeout
// for the peer id.
func (t *Transport) extendsLease(id raft.ServerID) bool {
	extra := t.peerTimeout(id) - t.lease.base
	return t.lease.base > 0 && extra > 0 && time.Since(t.latencies.peer(id).responded) < extra
}

// heartbeat sends req, or resumes waiting for the previous heartbeat to the same peer.
func (t *Transport) heartbeat(
	id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	call := t.lease.take(id, req.Term)
	if call == nil {
		if !t.extendsLease(id) {
			return t.send(id, target, req, resp)
		}
		started := &heartbeatCall{req: *req, done: make(chan struct{})}
		t.lease.calls.Go(func() {
			defer close(started.done)
			started.err = t.send(id, target, &started.req, &started.resp)
		})
		call = started
	}

	select {
	case <-call.done:
	case <-time.After(t.lease.base / 4):
		if t.extendsLease(id) {
			// This is the provisional response. Raft's next heartbeat resumes waiting for the real one.
			t.lease.put(id, call)
			*resp = raft.AppendEntriesResponse{Term: req.Term, Success: true}
			return nil
		}
		<-call.done
	}
	*resp = call.resp
	return call.err
}
