package raftguard

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
)

// HoldBack keeps this server from standing for election of its own accord until d
// from now, instead of what an earlier call said; with d of 0 it stands again. It
// asks nobody for a pre-vote meanwhile, and so wins none.
//
// What it is asked for itself it gives as ever, so the others can elect one of
// themselves. An election without a pre-vote is not held back either: it was asked
// for, by Campaign or by a leader that hands over.
//
// No entry is at stake, only time: until d is over the cluster has no leader if
// none of the others can be one.
func (t *Transport) HoldBack(d time.Duration) {
	until := time.Now().Add(d)
	t.holdBackUntil.Store(&until)
}

// RequestPreVote asks the peer id for a pre-vote. A follower refuses until it has noticed the
// loss of its leader, and Raft asks again only after an election timeout. While a slow disk
// extends that timeout, the request is repeated here: a pre-vote needs no write.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	t.preVote.Store(req)
	for {
		err := t.requestPreVote(id, target, req, resp)
		if err == nil && (resp.Granted || resp.Term > req.Term) || !t.repeatsPreVote(id, req) {
			return err
		}
		select {
		case <-time.After(t.lease.base + rand.N(t.lease.base)):
		case <-t.done:
			return err
		}
		if !t.repeatsPreVote(id, req) {
			return err
		}
		*resp = raft.RequestPreVoteResponse{}
	}
}

// repeatsPreVote reports whether Raft still waits for req under an extended election timeout.
// It is false on a slow link, where overlapping rounds of two candidates would split the vote.
func (t *Transport) repeatsPreVote(id raft.ServerID, req *raft.RequestPreVoteRequest) bool {
	r, ping := t.raft.Load(), t.latencies.peer(id).rpcs[pingRPC]
	_, election := t.NeededTimeouts()
	return r != nil && election > 2*t.lease.base && ping.sustained() < t.lease.base/2 &&
		t.preVote.Load() == req && r.State() == raft.Candidate && r.CurrentTerm() < req.Term
}

// refusedPreVote refuses a pre-vote for a term whose election is already running here. Raft
// would grant it, and the second candidate would split the vote. The refusal must be temporary,
// because the peer may be the only server whose log can win.
func (t *Transport) refusedPreVote(rpc raft.RPC) bool {
	req, ok := rpc.Command.(*raft.RequestPreVoteRequest)
	if !ok || t.gate.store == nil || !t.gate.store.electing(req.Term) {
		return false
	}
	rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term}, nil)
	return true
}

// requestPreVote asks the peer id once, unless this server holds back. It
// then answers for the peer, which hears nothing, that there is none: for an error
// Raft would log that the peer has failed.
func (t *Transport) requestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if until := t.holdBackUntil.Load(); until != nil && time.Now().Before(*until) {
		*resp = raft.RequestPreVoteResponse{Term: req.Term} // a later term would be taken for a leader's
		return nil
	}
	sent := time.Now()
	err := t.NetworkTransport.RequestPreVote(id, addressOf(id, target), req, resp)
	if err == nil {
		t.latencies.noteResponse(id, pingRPC, sent)
	}
	return err
}
