package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// ackCacheTTL is how long an acknowledged request is not sent again. Raft may underestimate a
// peer's silence by this much, and a restarted peer may wait this long for the commit index.
const ackCacheTTL = 50 * time.Millisecond

// ackCache caches the last request without entries that each peer has acknowledged. Raft sends one
// every few milliseconds to propagate the commit index. In an idle cluster they are identical,
// and would cause most of its load.
type ackCache struct {
	mu    sync.Mutex // a leaf
	peers map[raft.ServerID]cachedAck
}

type cachedAck struct {
	key  requestKey
	sent time.Time
	resp raft.AppendEntriesResponse
}

// requestKey is the content of a request without entries.
type requestKey struct{ term, previous, previousTerm, commit uint64 }

func requestKeyOf(req *raft.AppendEntriesRequest) requestKey {
	return requestKey{req.Term, req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex}
}

// lookup returns the peer's response to an identical request that was sent within ackCacheTTL.
func (t *ackCache) lookup(id raft.ServerID, req *raft.AppendEntriesRequest) (raft.AppendEntriesResponse, bool) {
	last, ok := t.acknowledged(id, req)
	return last.resp, ok && time.Since(last.sent) < ackCacheTTL
}

// acknowledged returns the peer's acknowledgement of an identical request, regardless of its age.
func (t *ackCache) acknowledged(id raft.ServerID, req *raft.AppendEntriesRequest) (cachedAck, bool) {
	if isHeartbeat(req) || len(req.Entries) > 0 {
		return cachedAck{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	last, ok := t.peers[id]
	return last, ok && last.key == requestKeyOf(req)
}

// forget drops the acknowledgement of the peer id, which may have restarted or seen a later term.
func (t *ackCache) forget(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.peers, id)
}

func (t *ackCache) record(id raft.ServerID, req *raft.AppendEntriesRequest, sent time.Time, resp *raft.AppendEntriesResponse) {
	if isHeartbeat(req) || len(req.Entries) > 0 || !resp.Success || resp.Term != req.Term {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.peers[id] = cachedAck{requestKeyOf(req), sent, *resp}
}
