package replica

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// moveLifetime is how long an accepted address is used unless its member announces it again.
	// A member that returns to its configured address announces nothing.
	moveLifetime = 15 * time.Second
	// movedPrefix marks a configured address that another member's entry still holds. Raft
	// rejects duplicate addresses and changes one entry at a time, so a swap needs this step.
	movedPrefix = "moved/"
)

// An addressBook holds accepted addresses that Raft's configuration does not have yet. The
// zero value is empty.
type addressBook struct {
	mu    sync.Mutex
	moves map[raft.ServerID]move
}

type move struct {
	from, to raft.ServerAddress
	at       time.Time
}

// record records that the configured server s is at address.
func (b *addressBook) record(s raft.Server, address raft.ServerAddress) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.moves == nil {
		b.moves = make(map[raft.ServerID]move)
	}
	b.moves[s.ID] = move{s.Address, address, time.Now()}
}

// locate returns the address to dial for the configured server s.
func (b *addressBook) locate(s raft.Server) raft.ServerAddress {
	b.mu.Lock()
	defer b.mu.Unlock()
	if m, ok := b.moves[s.ID]; ok && m.from == s.Address && time.Since(m.at) < moveLifetime {
		return m.to
	}
	return raft.ServerAddress(strings.TrimPrefix(string(s.Address), movedPrefix))
}

// locateAll returns a copy of configured with the addresses to dial.
func (b *addressBook) locateAll(configured []raft.Server) []raft.Server {
	servers := slices.Clone(configured)
	for i, s := range servers {
		servers[i].Address = b.locate(s)
	}
	return servers
}

// A quarantine restricts a member at a new address to the peers that have accepted the
// address. The zero value admits every peer.
type quarantine struct {
	mu       sync.Mutex
	accepted map[raft.ServerID]bool // nil: not in force
}

func (q *quarantine) impose() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.accepted = make(map[raft.ServerID]bool)
}

func (q *quarantine) lift() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.accepted = nil
}

func (q *quarantine) admit(peer raft.ServerID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.accepted != nil {
		q.accepted[peer] = true
	}
}

func (q *quarantine) admits(peer raft.ServerID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.accepted == nil || q.accepted[peer]
}
