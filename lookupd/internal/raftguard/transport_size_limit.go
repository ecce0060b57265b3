package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// minRequestBytes and maxRequestBytes bound the size limit of a request, in bytes of entry
	// data. The limit adapts to the measured transfer times. A request always carries at least one
	// entry.
	minRequestBytes = 64 << 10
	maxRequestBytes = 4 << 20

	// slowTransfer is the transfer time above which the limit is halved. The limit is doubled if twice
	// the transfer time is below fastTransfer.
	slowTransfer = rpcTimeout / 2
	fastTransfer = rpcTimeout * 2 / 3
)

// sizeLimiter limits the request size for each peer. On a low-bandwidth link, Raft's full requests
// would time out, and the peer would never catch up.
type sizeLimiter struct {
	mu    sync.Mutex // a leaf
	peers map[raft.ServerID]peerSizeLimit
}

type peerSizeLimit struct {
	maxBytes     int           // maximum bytes of entry data in a request
	roundTrip    time.Duration // round-trip time of a request without entries; 0 if unknown
	writeLatency time.Duration // the peer's write latency; 0 if unknown
}

// NoteDisk records the log write latency that peer id has reported. A value of 0 is ignored. If
// the latency is high, requests with entries get a longer timeout.
func (t *Transport) NoteDisk(id raft.ServerID, write time.Duration) {
	if write == 0 {
		return
	}
	t.sizeLimits.mu.Lock()
	defer t.sizeLimits.mu.Unlock()
	p := t.sizeLimits.peers[id]
	p.writeLatency = write
	t.sizeLimits.peers[id] = p
}

// limit truncates req to the peer's size limit. Raft sends the remaining entries next. slowDisk
// reports that the peer's write latency is too close to the RPC timeout.
func (l *sizeLimiter) limit(id raft.ServerID, req *raft.AppendEntriesRequest) (slowDisk bool) {
	if len(req.Entries) == 0 {
		return false
	}
	l.mu.Lock()
	peer := l.peers[id]
	l.mu.Unlock()
	size := 0
	for i, entry := range req.Entries {
		size += len(entry.Data)
		if size > max(peer.maxBytes, minRequestBytes) && i > 0 {
			req.Entries = req.Entries[:i]
			break
		}
	}
	return peer.writeLatency > slowTransfer/2
}

// adapt updates the size limit of peer id after req, which took the given time and ended with err. The limit follows
// the largest request that the link can carry well within rpcTimeout.
//
// Requests without entry data measure the round-trip time. That time and the peer's write latency are subtracted from
// the duration of the other requests, because a smaller request would shorten neither.
func (l *sizeLimiter) adapt(id raft.ServerID, req *raft.AppendEntriesRequest, took time.Duration, err error) {
	size := 0
	for _, entry := range req.Entries {
		size += len(entry.Data)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	peer := l.peers[id]
	// transfer is the part that depends on the size. It is negative if the request was faster than the two estimates,
	// and then counts as fast.
	transfer := took - peer.roundTrip - peer.writeLatency

	// maxBytes is 0 for a new peer, which starts at the minimum. The first three cases handle all requests without
	// entry data, so only a request with data changes the limit.
	switch limit := max(peer.maxBytes, minRequestBytes); {
	case size == 0 && err != nil:
		// The failure measures no round trip, and the size cannot have caused it.
	case size == 0 && (peer.roundTrip == 0 || took < peer.roundTrip):
		// The first or a shorter time is adopted immediately, because delays only add to a round trip.
		peer.roundTrip = took
	case size == 0:
		// Other requests have probably delayed this one, so the estimate rises only slowly.
		peer.roundTrip += (took - peer.roundTrip) / 16
	case err != nil || transfer > slowTransfer:
		// A failed request may have timed out because of its size, and a slow one came close to that.
		peer.maxBytes = max(limit/2, minRequestBytes)
	case size > limit/2 && 2*transfer < fastTransfer:
		// A request of twice this size would take less than fastTransfer, so the limit can double. Only a request of
		// more than half the limit counts, because a small one says little about a request at the limit.
		peer.maxBytes = min(2*limit, maxRequestBytes)
	}
	l.peers[id] = peer
}
