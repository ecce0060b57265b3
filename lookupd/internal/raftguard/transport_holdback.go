package raftguard

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

// HoldBack prevents this server from starting an election on its own for the duration d, by
// suppressing its pre-vote requests. It replaces any earlier call, and a d of 0 ends the delay.
//
// The server still grants votes, so the others can elect a leader. Elections without a pre-vote,
// started by Campaign or by a leadership transfer, are not affected.
//
// No entry is at risk. At worst the cluster has no leader for d, if no other server can win.
func (t *Transport) HoldBack(d time.Duration) {
	until := time.Now().Add(d)
	t.holdBackUntil.Store(&until)
}

// Abstain has the effect of HoldBack from a call with true until a call with false. The two do not
// end each other.
func (t *Transport) Abstain(abstain bool) { t.abstains.Store(abstain) }

// RequestPreVote asks the peer id for a pre-vote. A follower refuses until it has noticed the
// loss of its leader, and Raft asks again only after an election timeout. While a slow disk
// extends that timeout, the request is repeated here: a pre-vote needs no write.
func (t *Transport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	t.preVote.Store(req)
	for {
		err := t.requestPreVote(id, target, req, resp)
		final := err == nil && (resp.Granted || resp.Term > req.Term) // a later term ends the candidacy
		if final || !t.repeatsPreVote(id, req) {
			return err
		}
		select {
		case <-time.After(t.lease.base + rand.N(t.lease.base)):
		case <-t.done:
			return err
		}
		if !t.repeatsPreVote(id, req) { // the round may have ended during the pause
			return err
		}
		*resp = raft.RequestPreVoteResponse{}
	}
}

// repeatsPreVote reports whether Raft still waits for req under an extended election timeout.
// It is false on a slow link, where overlapping rounds of two candidates would split the vote.
func (t *Transport) repeatsPreVote(id raft.ServerID, req *raft.RequestPreVoteRequest) bool {
	r := t.raft.Load()
	if r == nil {
		return false
	}
	ping := t.latencies.peer(id).rpcs[pingRPC]
	_, election := t.NeededTimeouts()
	timeoutExtended := election > 2*t.lease.base
	fastLink := ping.sustained() < t.lease.base/2
	if !timeoutExtended || !fastLink {
		return false
	}
	// A pre-vote asks for the next term, which Raft enters only after it has won the round.
	return t.preVote.Load() == req && r.State() == raft.Candidate && r.CurrentTerm() < req.Term
}

// rejectPreVote refuses a pre-vote for a term whose election is already running here. Raft
// would grant it, and the second candidate would split the vote. The refusal must be temporary,
// because the peer may be the only server whose log can win.
func (t *Transport) rejectPreVote(rpc raft.RPC) bool {
	req, ok := rpc.Command.(*raft.RequestPreVoteRequest)
	if !ok || t.gate.store == nil || !t.gate.store.electing(req.Term) {
		return false
	}
	rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term}, nil)
	return true
}

// requestPreVote sends one pre-vote request to peer id. During HoldBack or Abstain it sends nothing
// and returns a refusal. It does not return an error then, because Raft would log a peer failure.
func (t *Transport) requestPreVote(
	id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if until := t.holdBackUntil.Load(); t.abstains.Load() || (until != nil && time.Now().Before(*until)) {
		*resp = raft.RequestPreVoteResponse{Term: req.Term} // a later term would make Raft enter that term
		return nil
	}
	sent := time.Now()
	err := t.NetworkTransport.RequestPreVote(id, addressOf(id, target), req, resp)
	if err == nil {
		t.latencies.recordResponse(id, pingRPC, sent)
	}
	return err
}
