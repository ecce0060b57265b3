package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// bulkBytes is the amount of entry data above which a request needs full-sized packets on any
	// link.
	bulkBytes = 16 << 10
	// entriesGap and snapshotGap are the longest pauses between two signs of progress on a slow link.
	// Raft sends a snapshot in parts of 256 KiB, which take 4 s at snapshotRate.
	entriesGap  = rpcTimeout * 3 / 2
	snapshotGap = snapshotTimeout / 2
)

// Progress describes the replication to one peer. A zero time means never.
type Progress struct {
	Failed time.Time // when an AppendEntries request last got no response
	// BusyUntil is in the future while bulk data flows: the peer has just answered a large request,
	// or a part of a snapshot has just been sent.
	BusyUntil time.Time
	// Blocked means that the peer cannot store new entries, although it may answer heartbeats: it needs a
	// snapshot first, or its last append failed. The next request that it accepts clears Blocked.
	Blocked bool

	snapshots    int  // transfers in flight
	snapshotSent bool // a transfer has ended, and the peer has accepted no request since
}

type progressTable struct {
	mu    sync.Mutex // a leaf
	peers map[raft.ServerID]Progress
}

// Progress returns the progress of the replication to peer id, in any term.
func (t *Transport) Progress(id raft.ServerID) Progress {
	t.progress.mu.Lock()
	defer t.progress.mu.Unlock()
	return t.progress.peers[id]
}

func (p *progressTable) update(id raft.ServerID, change func(*Progress)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	change(&peer)
	p.peers[id] = peer
}

// record records the outcome of req.
func (p *progressTable) record(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) {
	size := 0
	for _, entry := range req.Entries {
		size += len(entry.Data)
	}
	p.update(id, func(peer *Progress) {
		switch {
		case err != nil:
			peer.Failed = time.Now()
			return
		case failedToStore(req, resp):
			peer.Blocked = true
		case resp.Success && !isHeartbeat(req):
			peer.Blocked = false
			peer.snapshotSent = false
		}
		if size > bulkBytes {
			peer.BusyUntil = time.Now().Add(entriesGap)
		}
	})
}
