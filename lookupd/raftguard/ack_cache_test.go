package raftguard_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/internal/testing/nsqtest"
)

// What a peer has acknowledged it hears again only after a while; all else it hears at once.
func TestNothingIsSaidTwice(t *testing.T) {
	idle := raft.AppendEntriesRequest{RPCHeader: header("n1"), Term: 2, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 7}
	tests := []struct {
		name    string
		then    func(*raft.AppendEntriesRequest)
		after   time.Duration
		refuses bool
		heard   bool
	}{
		{name: "the same", after: 10 * time.Millisecond, heard: false},
		{name: "the same, later", after: 60 * time.Millisecond, heard: true},
		{name: "the same, which it had refused", refuses: true, heard: true},
		{name: "a new commit index", then: func(r *raft.AppendEntriesRequest) { r.LeaderCommitIndex = 8 }, heard: true},
		{name: "a new entry", then: func(r *raft.AppendEntriesRequest) { r.Entries = []*raft.Log{{Index: 8, Term: 2}} }, heard: true},
		{name: "a new term", then: func(r *raft.AppendEntriesRequest) { r.Term = 3 }, heard: true},
		{name: "a heartbeat", then: func(r *raft.AppendEntriesRequest) {
			*r = raft.AppendEntriesRequest{RPCHeader: header("n1"), Term: 2}
		}, heard: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := nsqtest.NewNetwork()
				n1, n2 := newTransport(t, network, "n1"), newTransport(t, network, "n2")
				heard := 0
				scripted(t, n2, func(req *raft.AppendEntriesRequest) (any, error) {
					heard++
					return &raft.AppendEntriesResponse{Term: req.Term, LastLog: 7, Success: !tt.refuses}, nil
				})
				send := func(req raft.AppendEntriesRequest) {
					t.Helper()
					var resp raft.AppendEntriesResponse
					if err := n1.AppendEntries("n2", address("n2"), &req, &resp); err != nil {
						t.Fatal(err)
					}
					if resp.Term != req.Term || resp.LastLog != 7 || resp.Success == tt.refuses {
						t.Errorf("the answer is %+v", resp)
					}
				}
				send(idle)
				time.Sleep(tt.after)
				next := idle
				if tt.then != nil {
					tt.then(&next)
				}
				send(next)
				if got := heard == 2; got != tt.heard {
					t.Errorf("n2 has heard %d requests", heard)
				}
			})
		})
	}
}
