package fsm

import (
	"slices"

	"nsqraft/fsm/fsmpb"
)

// A node holds the incarnations of one member, oldest first. All but the newest are orphaned, and are
// kept only while they have sessions.
type node struct {
	owner        uint64
	id           string
	incarnations []*incarnation
}

// An incarnation is one run of a member's process, identified by its epoch. It holds the state of that
// process's batch writer and the sessions of its nsqd connections.
//
// If an incarnation is orphaned, so are its sessions: as far as the leader knows, no process holds
// their connections.
type incarnation struct {
	owner    uint64
	node     string
	epoch    uint64
	orphaned bool
	// orphanedAt is the index of the entry that orphaned the incarnation, and identifies that
	// orphaning. It is 0 after restoring a snapshot from a version that did not store it. It
	// is therefore excluded from the hash, so that such a replica does not appear to diverge.
	orphanedAt uint64
	sessions   tree[uint64, *session] // by serial

	// The last batch of the writer and its outcome.
	sequence uint64
	results  []Result
	applied  uint64 // index of its entry
}

// outcome returns the Outcome of the writer's last batch.
func (inc *incarnation) outcome() Outcome {
	return Outcome{
		Status:   StatusApplied,
		Index:    inc.applied,
		Results:  inc.results,
		Epoch:    inc.epoch,
		Sequence: inc.sequence,
	}
}

// incarnation returns the incarnation of that epoch, or nil.
func (n *node) incarnation(epoch uint64) *incarnation {
	for _, inc := range n.incarnations {
		if inc.epoch == epoch {
			return inc
		}
	}
	return nil
}

func (n *node) newest() *incarnation { return n.incarnations[len(n.incarnations)-1] }

// incarnation returns one incarnation of a node, or nil.
func (s *state) incarnation(id string, epoch uint64) *incarnation {
	n, ok := s.nodes.Get(id)
	if !ok {
		return nil
	}
	return n.incarnation(epoch)
}

// newestIncarnation returns the newest incarnation of a node, or nil.
func (s *state) newestIncarnation(id string) *incarnation {
	n, ok := s.nodes.Get(id)
	if !ok {
		return nil
	}
	return n.newest()
}

// orphaned reports whether session id belongs to an orphaned incarnation. The session must exist.
func (s *state) orphaned(id *SessionID) bool {
	return s.incarnation(id.Node, id.Epoch).orphaned
}

// mutableNode returns an owned copy of the node, which must exist.
func (r *Registry) mutableNode(id string) *node {
	n, _ := r.nodes.Get(id)
	if n.owner == r.index {
		return n
	}
	n = &node{owner: r.index, id: n.id, incarnations: slices.Clone(n.incarnations)}
	r.nodes.Set(n.id, n)
	return n
}

// mutableIncarnation returns an owned copy of the incarnation, which must exist.
func (r *Registry) mutableIncarnation(id string, epoch uint64) *incarnation {
	if inc := r.incarnation(id, epoch); inc.owner == r.index {
		return inc
	}
	n := r.mutableNode(id)
	i := slices.IndexFunc(n.incarnations, func(inc *incarnation) bool { return inc.epoch == epoch })
	inc := *n.incarnations[i]
	inc.owner = r.index
	n.incarnations[i] = &inc
	return &inc
}

// beginIncarnation adds an incarnation to a node. epoch must be greater than the node's earlier
// epochs. The earlier incarnations become orphaned, because a member runs only one process at a
// time.
func (r *Registry) beginIncarnation(id string, epoch uint64) {
	var n *node
	if _, known := r.nodes.Get(id); known {
		n = r.mutableNode(id)
	} else {
		n = &node{owner: r.index, id: id}
		r.nodes.Set(id, n)
	}
	for _, inc := range n.incarnations {
		r.setOrphaned(inc, true)
	}
	inc := &incarnation{owner: r.index, node: id, epoch: epoch}
	r.facts += inc.fact()
	n.incarnations = append(n.incarnations, inc)
	r.dropEmptyIncarnations(n)
}

// dropEmptyIncarnations removes the incarnations of n that have no sessions, except the newest. n
// must be owned.
func (r *Registry) dropEmptyIncarnations(n *node) {
	newest := n.newest()
	n.incarnations = slices.DeleteFunc(n.incarnations, func(inc *incarnation) bool {
		obsolete := inc != newest && inc.sessions.Len() == 0
		if obsolete {
			r.facts -= inc.fact()
		}
		return obsolete
	})
}

func (r *Registry) setOrphaned(inc *incarnation, orphaned bool) {
	if inc.orphaned == orphaned {
		return
	}
	inc = r.mutableIncarnation(inc.node, inc.epoch)
	r.facts -= inc.fact()
	inc.orphaned = orphaned
	inc.orphanedAt = 0
	if orphaned {
		inc.orphanedAt = r.index
	}
	r.facts += inc.fact()
}

// orphanNode marks an incarnation as orphaned. It returns ResultStale unless the incarnation exists
// and m is either a decision of the leader in the current term or comes from that incarnation
// itself.
func (r *Registry) orphanNode(b *fsmpb.Batch, m *fsmpb.OrphanNode) Result {
	selfOrphaning := m.GetTerm() == 0 && b.GetWriter() == m.GetNode() && b.GetEpoch() == m.GetEpoch()
	if m.GetTerm() != r.term && !selfOrphaning {
		return ResultStale
	}
	inc := r.incarnation(m.GetNode(), m.GetEpoch())
	if inc == nil {
		return ResultStale
	}
	r.setOrphaned(inc, true)
	return ResultOK
}

// reclaimNode reverses orphanNode. Only the newest incarnation can be reclaimed, because the process
// of an older incarnation no longer exists.
func (r *Registry) reclaimNode(m *fsmpb.ReclaimNode) Result {
	inc := r.newestIncarnation(m.GetNode())
	if m.GetTerm() != r.term || inc == nil || inc.epoch != m.GetEpoch() {
		return ResultStale
	}
	r.setOrphaned(inc, false)
	return ResultOK
}

// endNode ends the sessions of an orphaned incarnation in serial order, up to the limit. It returns
// ResultStale if the incarnation was reclaimed after the decision, or if the term has changed.
func (r *Registry) endNode(b *fsmpb.Batch, m *fsmpb.EndNode) Result {
	inc := r.incarnation(m.GetNode(), m.GetEpoch())
	if m.GetTerm() != r.term || inc == nil || !inc.orphaned {
		return ResultStale
	}
	limit := inc.sessions.Len()
	if m.GetLimit() != 0 {
		limit = min(limit, int(m.GetLimit()))
	}
	ending := make([]*session, 0, limit)
	inc.sessions.Scan(func(_ uint64, s *session) bool {
		if len(ending) == limit {
			return false
		}
		ending = append(ending, s)
		return true
	})
	for _, s := range ending {
		r.dropSession(s.id)
		r.recordStray(s, b.GetTime()) // after dropSession, because it looks for remaining sessions
	}
	return ResultOK
}
