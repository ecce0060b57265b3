package raftguard

import (
	"slices"

	"github.com/hashicorp/raft"
)

// admitCandidate lets Raft consider the vote or pre-vote request with the given header, even if the
// sender is not a voter in this server's configuration. That configuration may be outdated, and only
// a leader can update it. Raft would refuse, so a running majority could remain without a leader.
//
// Raft uses the sender's ID only for that check, and still compares the terms and the logs. Those
// comparisons keep an election safe (section 4.1 of the Raft dissertation). While this server has a
// leader, the check remains, so that a removed server cannot depose that leader.
func (t *Transport) admitCandidate(header *raft.RPCHeader) {
	r := t.raft.Load()
	if r == nil {
		return
	}
	if leader, _ := r.LeaderWithID(); leader != "" {
		return
	}
	servers := r.GetConfiguration().Configuration().Servers
	voters := slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	known := slices.ContainsFunc(voters, func(s raft.Server) bool { return s.ID == raft.ServerID(header.ID) })
	if known || len(voters) == 0 {
		return
	}

	// Raft repeats its vote for any request with the same address, which a replaced instance shares with its successor.
	header.Addr = []byte(addressOf(raft.ServerID(header.ID), raft.ServerAddress(header.Addr)))
	header.ID = []byte(voters[0].ID)
}
