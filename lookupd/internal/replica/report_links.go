package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/peerpb"
)

func linkKind(state peerpb.LinkState) cluster.LinkKind {
	switch state {
	case peerpb.LinkState_LINK_UNREACHABLE:
		return cluster.LinkUnreachable
	case peerpb.LinkState_LINK_STALLED:
		return cluster.LinkStalled
	}
	return ""
}

// brokenLinks returns the broken links in a member's status.
func brokenLinks(st *peerpb.StatusResponse) (broken []cluster.BrokenLink) {
	for _, l := range st.BrokenLinks {
		broken = append(broken, cluster.BrokenLink{
			From:       st.Node,
			To:         l.To,
			Kind:       linkKind(l.State),
			DurationMS: time.Duration(l.Duration).Milliseconds(),
		})
	}
	return broken
}

// failureTolerance returns st.FailureTolerance, given the IDs of the healthy voters.
func failureTolerance(st *cluster.Status, healthy []string) int {
	connected := func(id string) (n int) {
		for _, other := range healthy {
			if !linkBroken(st.Members, id, other) {
				n++
			}
		}
		return n
	}
	successor := 0
	for _, id := range healthy {
		if id != st.Leader {
			successor = max(successor, connected(id))
		}
	}
	return max(-1, dependable(st.Voters, connected(st.Leader), successor)-(st.Voters/2+1))
}

// linkBroken reports whether one of the members a and b reports a broken link to the other.
func linkBroken(members []*cluster.Member, a, b string) bool {
	return slices.ContainsFunc(members, func(m *cluster.Member) bool {
		return slices.ContainsFunc(m.BrokenLinks, func(l cluster.BrokenLink) bool {
			return (l.From == a && l.To == b) || (l.From == b && l.To == a)
		})
	})
}

// leaderUsable reports whether the known leader can do its work, as far as this member can tell. A
// leader must commit, and must be connected to a quorum. A follower must be connected to the leader.
func (r *report) leaderUsable() bool {
	if r.quorum.leads() {
		return !r.commits.stalled() && r.quorum.links.own().possible > len(r.quorum.voterIDs())/2
	}
	_, leader := r.quorum.raft.LeaderWithID()
	return !r.quorum.links.broken(leader)
}

// A commitWatch detects a leader whose commit index stands still while entries are outstanding.
type commitWatch struct {
	mu           sync.Mutex
	term, commit uint64
	since        time.Time // first sample with outstanding entries at term and commit; zero: none
}

// sample records the current state of r.
func (w *commitWatch) sample(r consensus) {
	term, commit := r.CurrentTerm(), r.CommitIndex()
	outstanding := r.State() == raft.Leader && r.LastIndex() > commit
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !outstanding:
		w.since = time.Time{}
	case w.since.IsZero() || w.term != term || w.commit != commit:
		w.term, w.commit = term, commit
		w.since = time.Now()
	}
}

// stalled reports whether the leader has committed nothing for readyStale.
func (w *commitWatch) stalled() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.since.IsZero() && time.Since(w.since) > readyStale
}
