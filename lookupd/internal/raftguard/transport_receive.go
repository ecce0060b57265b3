package raftguard

import (
	"github.com/hashicorp/raft"
)

// Consumer implements raft.Transport. The channel carries the requests of peers and of Campaign.
func (t *Transport) Consumer() <-chan raft.RPC { return t.requests }

// RewriteEntries sets a function that may change each received AppendEntries request other than a
// heartbeat, before Raft handles it.
func (t *Transport) RewriteEntries(rewrite func(*raft.AppendEntriesRequest)) {
	t.rewriteEntries.Store(&rewrite)
}

// forwardRPCs forwards the peers' requests to Raft until done is closed. It never waits for the
// network. The closing NetworkTransport answers any request that Raft has not received by then.
func (t *Transport) forwardRPCs() {
	defer close(t.forwarderDone)
	for {
		select {
		case rpc := <-t.NetworkTransport.Consumer():
			t.forward(rpc)
		case snapshot := <-t.received:
			t.forwardSnapshot(snapshot)
		case <-t.done:
			return
		}
	}
}

func (t *Transport) forward(rpc raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.InstallSnapshotRequest:
		t.receivers.Go(func() { t.receiveSnapshot(rpc, req) })
		return
	case *raft.AppendEntriesRequest:
		if isHeartbeat(req) {
			t.latencies.recordHeartbeat(req.Term)
		} else if rewrite := t.rewriteEntries.Load(); rewrite != nil {
			(*rewrite)(req)
		}
	case *raft.RequestPreVoteRequest:
		t.admitCandidate(&req.RPCHeader)
	case *raft.RequestVoteRequest:
		t.admitCandidate(&req.RPCHeader)
	case *raft.TimeoutNowRequest:
		t.nominated.Store(true)
	}
	if !t.rejectPreVote(rpc) {
		t.deliver(rpc)
	}
}

// deliver waits until Raft has received rpc. It returns false if the transport is closed first.
func (t *Transport) deliver(rpc raft.RPC) bool {
	select {
	case t.requests <- rpc:
		return true
	case <-t.done:
		return false
	}
}

// awaitRaft waits until Raft has handled all delivered requests. It returns false if the transport is
// closed first. Raft handles one request at a time, so it receives the injected request only after
// the earlier ones. That request has term 0 and no entries, and changes neither the term nor the log.
func (t *Transport) awaitRaft() bool {
	return t.deliver(raft.RPC{
		Command:  &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}},
		RespChan: make(chan raft.RPCResponse, 1),
	})
}
