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
func (c *ackCache) lookup(id raft.ServerID, req *raft.AppendEntriesRequest) (raft.AppendEntriesResponse, bool) {
	if isHeartbeat(req) || len(req.Entries) > 0 {
		return raft.AppendEntriesResponse{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	last, ok := c.peers[id]
	return last.resp, ok && last.key == requestKeyOf(req) && time.Since(last.sent) < ackCacheTTL
}

// record caches resp if it acknowledges a request without entries. A heartbeat is never cached, because its
// purpose is to reach the peer.
func (c *ackCache) record(id raft.ServerID, req *raft.AppendEntriesRequest, sent time.Time, resp *raft.AppendEntriesResponse) {
	acknowledged := resp.Success && resp.Term == req.Term
	if isHeartbeat(req) || len(req.Entries) > 0 || !acknowledged {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.peers[id] = cachedAck{requestKeyOf(req), sent, *resp}
}
