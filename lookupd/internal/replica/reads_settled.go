package replica

import (
	"sync"
	"sync/atomic"
	"time"
)

// maxSettleWait bounds how long a starting member waits for the uncommitted registrations of
// the other members.
const maxSettleWait = 3 * time.Second

// uncommittedSessions is implemented by Sessions that accept commands without a quorum.
type uncommittedSessions interface {
	// Uncommitted reports whether an accepted command is waiting for its commit.
	Uncommitted() bool
}

// settling delays the first answer of a starting member until the other members have committed
// the registrations that they accepted without a quorum. Otherwise the member that restores the
// quorum would briefly omit the nsqds that started during the outage.
//
// Each member reports its state with its lease renewals, and the leader returns the summary.
type settling struct {
	index   atomic.Pointer[uint64] // a log index that includes those registrations; nil: unknown
	changed broadcast

	mu      sync.Mutex
	term    uint64
	settled map[string]bool // on the leader: the latest report in term, by node ID
}

// report records the state that a member has sent to this leader.
func (s *settling) report(term uint64, node string, uncommitted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.settled == nil || s.term != term {
		s.term, s.settled = term, make(map[string]bool)
	}
	s.settled[node] = !uncommitted
	s.changed.notify()
}

func (s *settling) reported(term uint64, node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.term == term && s.settled[node]
}

// reached records that the cluster was settled at index.
func (s *settling) reached(index uint64) {
	if s.index.CompareAndSwap(nil, &index) {
		s.changed.notify()
	}
}

// uncommitted reports whether this member holds commands that it has not committed.
func (d *duties) uncommitted() bool {
	sessions, ok := d.proposer.sessions.(uncommittedSessions)
	return ok && sessions.Uncommitted()
}

// othersSettled reports, on the leader, whether every other reachable member has reported that
// it holds no uncommitted commands.
func (r *reads) othersSettled() bool {
	term := r.readTerm.Load()
	for _, s := range r.quorum.servers() {
		contact, ok := r.quorum.transport.Contact(s.ID) // a member that cannot store entries still has nsqds
		if ok && contact.Within(recentContact) && !r.settling.reported(term, nodeOf(s.ID)) {
			return false
		}
	}
	return term != 0
}

// settled reports whether the local registry includes the other members' pending registrations.
func (r *reads) settled() bool {
	if index := r.settling.index.Load(); index != nil && r.confirmedIndex() >= *index {
		return true
	}
	return r.quorum.leads() && r.othersSettled()
}
