package raftguard_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/internal/testing/nsqtest"
)

func TestUnknownCandidateNeedsACompleteLogAndALeaderlessVoter(t *testing.T) {
	for _, tt := range []struct {
		name      string
		hasLeader bool
		missing   uint64 // the number of entries that the candidate lacks
		granted   bool
	}{
		{name: "no leader", granted: true},
		{name: "shorter log", missing: 1},
		{name: "leader", hasLeader: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := nsqtest.NewNetwork()
				var nodes []*node
				for _, id := range servers {
					nodes = append(nodes, startNode(t, raftConfig(id), newTransport(t, network, id), newStore(t, raft.NewInmemStore())))
				}
				voter := leaderOf(t, nodes)
				apply(t, voter, 2)
				term := voter.raft.CurrentTerm()
				if !tt.hasLeader {
					for _, n := range nodes {
						if n != voter {
							n.shutdown(t)
						}
					}
					time.Sleep(10 * time.Second)
				}

				unknown := newTransport(t, network, "n9")
				header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n9"), Addr: []byte(address("n9"))}
				last := voter.raft.LastIndex() - tt.missing
				var preVote raft.RequestPreVoteResponse
				err := unknown.RequestPreVote(voter.id, address(voter.id),
					&raft.RequestPreVoteRequest{RPCHeader: header, Term: term + 1, LastLogIndex: last, LastLogTerm: term}, &preVote)
				if err != nil || preVote.Granted != tt.granted {
					t.Errorf("pre-vote: %+v, %v; want granted %t", preVote, err, tt.granted)
				}

				// A leadership transfer bypasses Raft's own protection of a current leader. n8 has the address of n9.
				for _, id := range []string{"n9", "n8", "n9"} {
					header.ID = []byte(id)
					var vote raft.RequestVoteResponse
					err = unknown.RequestVote(voter.id, address(voter.id), &raft.RequestVoteRequest{
						RPCHeader: header, Term: term + 1, LastLogIndex: last, LastLogTerm: term, LeadershipTransfer: true,
					}, &vote)
					if want := tt.granted && id == "n9"; err != nil || vote.Granted != want {
						t.Errorf("vote for %s: %+v, %v; want granted %t", id, vote, err, want)
					}
				}
				if leads := voter.raft.State() == raft.Leader; leads != tt.hasLeader {
					t.Errorf("the voter leads: %t, want %t", leads, tt.hasLeader)
				}
			})
		})
	}
}
