package raftguard

import (
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// InstallSnapshot sends a snapshot, unless the peer confirms that it has the snapshot's last entry. Like
// AppendEntries, it fails while the local disk is stalled, and calls waitForPeer after a failure.
func (t *Transport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	err := t.prepareSnapshot(id, req.Term)
	if err == nil {
		err = t.gate.check()
	}

	switch {
	case err != nil:
	case t.hasSnapshot(id, target, req):
		*resp = raft.InstallSnapshotResponse{Term: req.Term, Success: true}
	default:
		t.progress.update(id, func(peer *Progress) { peer.snapshots++ })
		err = t.bulk.InstallSnapshot(id, addressOf(id, target), req, resp, snapshotReader{data, &t.progress, id})
		t.progress.update(id, func(peer *Progress) {
			peer.snapshots--
			peer.snapshotSent = true
		})
	}

	if err != nil {
		t.waitForPeer(id, req.Term)
	}
	return err
}

// prepareSnapshot marks peer id as blocked, and waits while a snapshot of an earlier term still flows to
// it. A second transfer would only slow that one down. It fails once the replication of term has ended,
// because Raft may still retry after it has stepped down.
func (t *Transport) prepareSnapshot(id raft.ServerID, term uint64) error {
	for {
		if t.raft.Load() != nil && !t.replicates(id, term) {
			return raft.ErrNotLeader
		}
		t.progress.update(id, func(peer *Progress) { peer.Blocked = true })
		if p := t.Progress(id); p.snapshots == 0 || time.Now().After(p.BusyUntil) {
			return nil
		}
		select {
		case <-time.After(peerWaitInterval):
		case <-t.done:
			return raft.ErrTransportShutdown
		}
	}
}

// hasSnapshot asks peer id whether it has the last entry of the snapshot. It does if only the response to
// an earlier transfer was late or lost.
func (t *Transport) hasSnapshot(id raft.ServerID, target raft.ServerAddress, snapshot *raft.InstallSnapshotRequest) bool {
	if !t.Progress(id).snapshotSent {
		return false
	}
	req := &raft.AppendEntriesRequest{
		RPCHeader: snapshot.RPCHeader, Term: snapshot.Term, PrevLogEntry: snapshot.LastLogIndex, PrevLogTerm: snapshot.LastLogTerm,
	}
	var resp raft.AppendEntriesResponse
	return t.NetworkTransport.AppendEntries(id, addressOf(id, target), req, &resp) == nil && resp.Success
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
