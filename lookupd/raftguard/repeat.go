package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// repeatAfter is how long an acknowledged request is not sent again. Raft may underestimate a
// peer's silence by this much, and a restarted peer may wait this long for the commit index.
const repeatAfter = 50 * time.Millisecond

// told caches the last request without entries that each peer has acknowledged. Raft sends one
// every few milliseconds to propagate the commit index. In an idle cluster they are identical,
// and would cause most of its load.
type told struct {
	mu    sync.Mutex // a leaf
	peers map[raft.ServerID]acknowledged
}

type acknowledged struct {
	said said
	sent time.Time
	resp raft.AppendEntriesResponse
}

// said is the content of a request without entries.
type said struct{ term, previous, previousTerm, commit uint64 }

func saying(req *raft.AppendEntriesRequest) said {
	return said{req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex}
}

// still returns the peer's response to an identical request that was sent within repeatAfter.
func (t *told) still(id raft.ServerID, req *raft.AppendEntriesRequest) (raft.AppendEntriesResponse, bool) {
	if isHeartbeat(req) || len(req.Entries) > 0 {
		return raft.AppendEntriesResponse{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	last, ok := t.peers[id]
	return last.resp, ok && last.said == saying(req) && time.Since(last.sent) < repeatAfter
}

func (t *told) note(id raft.ServerID, req *raft.AppendEntriesRequest, sent time.Time, resp *raft.AppendEntriesResponse) {
	if isHeartbeat(req) || len(req.Entries) > 0 || !resp.Success || resp.Term != req.Term {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.peers[id] = acknowledged{saying(req), sent, *resp}
}
