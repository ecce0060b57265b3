package raftguard

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"
)

// Campaign makes this server, which must be a voter, start an election immediately. It injects
// the TimeoutNow request of a leadership transfer, so there is no pre-vote, and servers vote even
// if they still have a leader. Campaign returns when Raft has received the request. If ctx is
// done first, Raft never receives it.
//
// A mistaken call cannot lose entries, because the election is a normal one: it has its own term,
// and each server durably grants one vote per term, only to a log as complete as its own. A
// mistake only deposes a healthy leader, like an unrequested transfer. Reads are unaffected too,
// because consistent reads confirm with a quorum instead of relying on the lease.
//
// However, deposing a leader that still sends heartbeats triggers #695. Campaign is safe only
// because heartbeats are handled in order; see SetHeartbeatHandler.
func (t *Transport) Campaign(ctx context.Context) error {
	t.nominated.Store(false)
	rpc := raft.RPC{
		Command:  t.timeoutNowRequest(),
		RespChan: make(chan raft.RPCResponse, 1), // the response is ignored, but must not block Raft
	}
	select {
	case t.requests <- rpc:
		return nil
	case <-t.done:
		return fmt.Errorf("start an election: %w", raft.ErrTransportShutdown)
	case <-ctx.Done():
		return fmt.Errorf("start an election: raft is busy: %w", context.Cause(ctx))
	}
}

// Transferred reports whether this server began its latest election, that of the given term, at the
// request of a leader.
func (t *Transport) Transferred(term uint64) bool { return t.transferTerm.Load() == term }

// Nominate makes peer id, which must be a voter, start an election immediately. Unlike a leadership
// transfer, it does not first replicate the log, so it also works when the log cannot be replicated.
// The peer may lose, but its new term deposes the leader in either case. Nominate is safe for the same
// reasons as Campaign.
func (t *Transport) Nominate(id raft.ServerID, target raft.ServerAddress) error {
	if err := t.TimeoutNow(id, target, t.timeoutNowRequest(), &raft.TimeoutNowResponse{}); err != nil {
		return fmt.Errorf("ask %s to start an election: %w", id, err)
	}
	return nil
}

func (t *Transport) timeoutNowRequest() *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.self), Addr: []byte(t.LocalAddr()),
	}}
}
