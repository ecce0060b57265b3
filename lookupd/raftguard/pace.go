package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// minPace and maxPace bound the size limit of a request, in bytes of entry data. The limit
	// adapts to the measured transfer times. A request always carries at least one entry.
	minPace = 64 << 10
	maxPace = 4 << 20

	// slow is the transfer time above which the limit is halved. The limit is doubled if twice
	// the transfer time is below comfortable.
	slow        = rpcTimeout / 2
	comfortable = rpcTimeout * 2 / 3
)

// paces limits the request size for each peer. On a low-bandwidth link, Raft's full requests
// would time out, and the peer would never catch up.
type paces struct {
	mu    sync.Mutex // a leaf
	peers map[raft.ServerID]pace
}

type pace struct {
	most int           // maximum bytes of entry data in a request
	trip time.Duration // round-trip time of a request without entries; 0 if unknown
	disk time.Duration // the peer's write latency; 0 if unknown
}

// NoteDisk records the log write latency that peer id has reported. A value of 0 is ignored. If
// the latency is high, requests with entries get a longer timeout.
func (t *Transport) NoteDisk(id raft.ServerID, write time.Duration) {
	if write == 0 {
		return
	}
	t.pace.mu.Lock()
	defer t.pace.mu.Unlock()
	p := t.pace.peers[id]
	p.disk = write
	t.pace.peers[id] = p
}

// limit truncates req to the peer's size limit. Raft sends the remaining entries next. slowDisk
// reports that the peer's write latency is too close to the RPC timeout.
func (p *paces) limit(id raft.ServerID, req *raft.AppendEntriesRequest) (slowDisk bool) {
	if len(req.Entries) == 0 {
		return false
	}
	p.mu.Lock()
	peer := p.peers[id]
	p.mu.Unlock()
	size := 0
	for i, entry := range req.Entries {
		if size += len(entry.Data); size > max(peer.most, minPace) && i > 0 {
			req.Entries = req.Entries[:i]
			break
		}
	}
	return peer.disk > slow/2
}

// learn adapts the peer's size limit to the duration or failure of a request.
func (p *paces) learn(id raft.ServerID, req *raft.AppendEntriesRequest, took time.Duration, err error) {
	size := 0
	for _, entry := range req.Entries {
		size += len(entry.Data)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	passing := took - peer.trip - peer.disk // the part that depends on the size
	switch most := max(peer.most, minPace); {
	case size == 0 && err != nil:
	case size == 0 && (peer.trip == 0 || took < peer.trip):
		peer.trip = took
	case size == 0: // probably delayed by other requests
		peer.trip += (took - peer.trip) / 16
	case err != nil || passing > slow:
		peer.most = max(most/2, minPace)
	case size > most/2 && 2*passing < comfortable:
		peer.most = min(2*most, maxPace)
	}
	p.peers[id] = peer
}
