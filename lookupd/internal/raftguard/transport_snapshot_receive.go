package raftguard

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// Raft reads a snapshot from the connection on its main goroutine, without a deadline. A silent sender
// would keep this server from voting until TCP gives up. The transport therefore receives the whole
// snapshot first, while Raft continues to handle other requests.

// maxSnapshotBytes limits the size of a received snapshot. It corresponds to more than 30 million
// registrations.
const maxSnapshotBytes = 1 << 30

// ErrSnapshotRedundant is returned by the function of CheckSnapshots if this server already has every
// entry that the snapshot covers.
var ErrSnapshotRedundant = errors.New("this server already has the entries of the snapshot")

// CheckSnapshots sets a function that is called for each snapshot from a leader, after Raft has handled
// all earlier requests and before it receives the snapshot. If check returns an error, the snapshot is
// discarded. After ErrSnapshotRedundant, the leader continues with the next entry. After any other
// error, it retries.
func (t *Transport) CheckSnapshots(check func(*raft.InstallSnapshotRequest) error) {
	t.checkSnapshot.Store(&check)
}

// A receivedSnapshot is an InstallSnapshot request whose data has arrived.
type receivedSnapshot struct {
	rpc    raft.RPC
	req    *raft.InstallSnapshotRequest
	buffer *snapshotBuffer
}

// receiveSnapshot reads the data of rpc and passes it to forwardRPCs, or rejects it. It can block until
// the connection closes.
func (t *Transport) receiveSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	// The data is read in every case, because the connection would otherwise treat it as requests.
	if term := t.currentTerm(); req.Term < term {
		io.Copy(io.Discard, rpc.Reader) // the request is rejected anyway
		rpc.Respond(&raft.InstallSnapshotResponse{Term: term}, nil)
		return
	}
	if req.Size < 0 || req.Size > maxSnapshotBytes {
		io.Copy(io.Discard, rpc.Reader) // the request is rejected anyway
		t.rejectSnapshot(rpc, req, fmt.Errorf("the snapshot has %d bytes, and the limit is %d", req.Size, maxSnapshotBytes))
		return
	}

	t.gate.log.Info("receiving a snapshot from the leader", "index", req.LastLogIndex, "size", req.Size)
	buffer := t.buffers.open(req.Size)
	if n, err := io.CopyN(buffer, rpc.Reader, req.Size); err != nil {
		buffer.discard()
		t.rejectSnapshot(rpc, req, fmt.Errorf("the transfer ended after %d bytes: %w", n, err))
		return
	}

	select {
	case t.received <- receivedSnapshot{rpc, req, buffer}:
	case <-t.done:
		buffer.discard()
	}
}

// forwardSnapshot passes the completely received snapshot s to the check that CheckSnapshots has set, if any. It then
// delivers s to Raft, or answers the sender itself. It runs on the one goroutine that forwards the peers' requests to
// Raft, so no other request changes the log between the check and the installation.
func (t *Transport) forwardSnapshot(s receivedSnapshot) {
	defer s.buffer.discard()

	// The check reads the log, so awaitRaft waits until Raft has handled all earlier requests. r is nil while Raft is
	// still being created, and there is then no Raft to wait for.
	r := t.raft.Load()
	if r != nil && !t.awaitRaft() {
		return // the transport is closed
	}

	data, err := s.buffer.take() // fails if the buffer was discarded to limit the memory
	if check := t.checkSnapshot.Load(); err == nil && check != nil {
		err = (*check)(s.req)
	}
	term := t.currentTerm()
	switch {
	case errors.Is(err, ErrSnapshotRedundant):
		// This server has all entries of the snapshot. A success lets the leader continue after them.
		s.rpc.Respond(&raft.InstallSnapshotResponse{Term: term, Success: true}, nil)
		return
	case err != nil:
		t.rejectSnapshot(s.rpc, s.req, err)
		return
	}

	// Raft discards a snapshot from an earlier term. A transfer that saturates a link can cause an election at every
	// attempt, so no snapshot would ever be installed. Such a request is therefore changed to come from the current
	// leader. That is safe, because a snapshot holds only committed entries, which every later leader has too.
	if s.req.Term < term { // term is 0 without a Raft, so r is not nil here
		// If no leader is known yet, both values are empty, which Raft stores as "no leader".
		address, id := r.LeaderWithID()
		s.req.Term = term // Raft responds with this term, so the sender learns that its own has ended
		s.req.ID = []byte(id)
		s.req.Addr = []byte(address)
		s.req.Leader = []byte(address)
	}
	s.rpc.Reader = data
	if t.deliver(s.rpc) && r != nil {
		// Wait for the installation. The function set by RewriteEntries compares the next AppendEntries request with the log
		// before Raft receives that request. It must see the log as the snapshot leaves it.
		t.awaitRaft()
	}
}

func (t *Transport) rejectSnapshot(rpc raft.RPC, req *raft.InstallSnapshotRequest, err error) {
	t.gate.log.Error("rejected a snapshot from the leader", "index", req.LastLogIndex, "size", req.Size, "err", err)
	rpc.Respond(&raft.InstallSnapshotResponse{}, err)
}

// currentTerm returns Raft's term, or 0 before Attach.
func (t *Transport) currentTerm() uint64 {
	if r := t.raft.Load(); r != nil {
		return r.CurrentTerm()
	}
	return 0
}
