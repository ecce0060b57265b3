package raftguard

import (
	"io"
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
func (p *progressTable) record(id raft.ServerID, req *raft.AppendEntriesRequest, err error) {
	size := 0
	for _, entry := range req.Entries {
		size += len(entry.Data)
	}
	switch {
	case err != nil:
		p.update(id, func(peer *Progress) { peer.Failed = time.Now() })
	case size > bulkBytes:
		p.update(id, func(peer *Progress) { peer.BusyUntil = time.Now().Add(entriesGap) })
	}
}

// A snapshotReader records each read of a snapshot as progress. The transport reads the next part
// only after the connection has accepted the previous one.
type snapshotReader struct {
	data     io.Reader
	progress *progressTable
	peer     raft.ServerID
}

func (r snapshotReader) Read(b []byte) (int, error) {
	r.progress.update(r.peer, func(peer *Progress) { peer.BusyUntil = time.Now().Add(snapshotGap) })
	return r.data.Read(b)
}
