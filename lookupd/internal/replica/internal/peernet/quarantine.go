package peernet

import (
	"sync"

	"github.com/hashicorp/raft"
)

// A Quarantine restricts a member at a new address to the peers that have accepted the address. The
// Port accepts member connections only from those peers, and opens Raft connections only to them.
// The zero value admits every peer.
type Quarantine struct {
	mu       sync.Mutex
	accepted map[raft.ServerID]bool // nil: not in force
}

// Impose starts the quarantine with no admitted peer. It does not close open connections.
func (q *Quarantine) Impose() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.accepted = make(map[raft.ServerID]bool)
}

// Lift ends the quarantine.
func (q *Quarantine) Lift() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.accepted = nil
}

// Admit exempts peer from the current quarantine.
func (q *Quarantine) Admit(peer raft.ServerID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.accepted != nil {
		q.accepted[peer] = true
	}
}

// Admits reports whether this member may communicate with peer.
func (q *Quarantine) Admits(peer raft.ServerID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.accepted == nil || q.accepted[peer]
}
