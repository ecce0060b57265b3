package replica

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// maxUnapplied bounds the mutations that are kept for a registry copy that makes no progress.
const maxUnapplied = 1 << 16

// A CommittedBatch is a batch of this member that the cluster has committed.
type CommittedBatch struct {
	Index uint64
	At    time.Time    // when this member learned of the commit
	Batch *fsmpb.Batch // without the mutations that were rejected as stale
}

// withoutRejected returns batch without the mutations whose result is fsm.ResultStale. The local registry
// may lack the deletion that rejected them, so a replay would apply them.
func withoutRejected(batch *fsmpb.Batch, results []fsm.Result) *fsmpb.Batch {
	if len(results) != len(batch.Mutations) || !slices.Contains(results, fsm.ResultStale) {
		return batch
	}
	effective := proto.CloneOf(batch)
	effective.Mutations = nil
	for i, m := range batch.Mutations {
		if results[i] != fsm.ResultStale {
			effective.Mutations = append(effective.Mutations, m)
		}
	}
	return effective
}

// Unapplied returns this member's committed batches that View does not show yet, oldest
// first. A follower that loses its leader right after a commit may not apply them for a whole
// outage. Callers must not modify the batches.
func (m *Member) Unapplied() []CommittedBatch { return m.proposer.writer.unapplied.list() }

// Life returns the node ID and the epoch under which this member opens sessions.
func (m *Member) Life() (node string, epoch uint64) { return m.quorum.node, m.proposer.epoch() }

// unappliedBatches keeps committed batches until the local registry has applied them.
type unappliedBatches struct {
	applied func() uint64 // returns the index of the local registry

	mu        sync.Mutex
	batches   []CommittedBatch
	mutations int
}

func (u *unappliedBatches) add(index uint64, batch *fsmpb.Batch) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.batches = append(u.batches, CommittedBatch{index, time.Now(), batch})
	u.mutations += len(batch.Mutations)
	u.pruneLocked()
}

func (u *unappliedBatches) list() []CommittedBatch {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pruneLocked()
	return slices.Clone(u.batches)
}

func (u *unappliedBatches) pruneLocked() {
	applied := u.applied()
	for len(u.batches) > 0 && (u.batches[0].Index <= applied || u.mutations > maxUnapplied) {
		u.mutations -= len(u.batches[0].Batch.Mutations)
		u.batches[0] = CommittedBatch{}
		u.batches = u.batches[1:]
	}
}
