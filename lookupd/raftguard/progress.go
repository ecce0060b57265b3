package raftguard

import (
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// bulkBytes is the amount of entry data above which a request needs full-sized packets on any link.
const bulkBytes = 16 << 10

// Progress describes the replication to one peer. A zero time means never.
type Progress struct {
	Failed time.Time // when an AppendEntries request last got no response
	Bulk   time.Time // when the peer last answered a large request, or a part of a snapshot was sent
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
		p.update(id, func(peer *Progress) { peer.Bulk = time.Now() })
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
	r.progress.update(r.peer, func(peer *Progress) { peer.Bulk = time.Now() })
	return r.data.Read(b)
}
