package raftguard_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/internal/testing/nsqtest"
)

// A request that the peer has acknowledged is repeated only after a delay. All others are sent
// immediately.
func TestIdenticalEmptyRequestIsSuppressed(t *testing.T) {
	idle := raft.AppendEntriesRequest{RPCHeader: header("n1"), Term: 2, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 7}
	tests := []struct {
		name     string
		then     func(*raft.AppendEntriesRequest)
		after    time.Duration
		refuses  bool
		received bool
	}{
		{name: "an identical request", after: 10 * time.Millisecond, received: false},
		{name: "an identical request, later", after: 60 * time.Millisecond, received: true},
		{name: "an identical request after a rejection", refuses: true, received: true},
		{name: "a new commit index", then: func(r *raft.AppendEntriesRequest) { r.LeaderCommitIndex = 8 }, received: true},
		{name: "a new entry", then: func(r *raft.AppendEntriesRequest) { r.Entries = []*raft.Log{{Index: 8, Term: 2}} }, received: true},
		{name: "a new term", then: func(r *raft.AppendEntriesRequest) { r.Term = 3 }, received: true},
		{name: "a heartbeat", then: func(r *raft.AppendEntriesRequest) {
			*r = raft.AppendEntriesRequest{RPCHeader: header("n1"), Term: 2}
		}, received: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := nsqtest.NewNetwork()
				n1, n2 := newTransport(t, network, "n1"), newTransport(t, network, "n2")
				received := 0
				scripted(t, n2, func(req *raft.AppendEntriesRequest) (any, error) {
					received++
					return &raft.AppendEntriesResponse{Term: req.Term, LastLog: 7, Success: !tt.refuses}, nil
				})
				send := func(req raft.AppendEntriesRequest) {
					t.Helper()
					var resp raft.AppendEntriesResponse
					if err := n1.AppendEntries("n2", address("n2"), &req, &resp); err != nil {
						t.Fatal(err)
					}
					if resp.Term != req.Term || resp.LastLog != 7 || resp.Success == tt.refuses {
						t.Errorf("the response is %+v, want term %d, last log 7 and success %t", resp, req.Term, !tt.refuses)
					}
				}
				send(idle)
				time.Sleep(tt.after)
				next := idle
				if tt.then != nil {
					tt.then(&next)
				}
				send(next)
				if got := received == 2; got != tt.received {
					t.Errorf("n2 received %d requests, want the second one sent: %t", received, tt.received)
				}
			})
		})
	}
}
