package peernet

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

	// No host has a slash in its name.
	movedPrefix   = "moved/"
	vacatedPrefix = "lost/"
)

// Moved returns the form of address to configure while another member's entry still holds it. Raft
// rejects duplicate addresses and changes one entry at a time, so a swap needs this step. An
// AddressBook Locates the result at address.
func Moved(address raft.ServerAddress) raft.ServerAddress { return movedPrefix + address }

// Vacated returns a placeholder address for the server id. Dialling it fails with ErrVacated.
func Vacated(id raft.ServerID) raft.ServerAddress { return raft.ServerAddress(vacatedPrefix + id) }

// An AddressBook holds accepted addresses that Raft's configuration does not have yet. The
// zero value is empty.
type AddressBook struct {
	mu    sync.Mutex
	moves map[raft.ServerID]move
}

type move struct {
	from, to raft.ServerAddress
	at       time.Time
}

// Record records that the configured server s is at address.
func (b *AddressBook) Record(s raft.Server, address raft.ServerAddress) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.moves == nil {
		b.moves = make(map[raft.ServerID]move)
	}
	b.moves[s.ID] = move{s.Address, address, time.Now()}
}

// Locate returns the address to dial for the configured server s.
func (b *AddressBook) Locate(s raft.Server) raft.ServerAddress {
	b.mu.Lock()
	defer b.mu.Unlock()
	if m, ok := b.moves[s.ID]; ok && m.from == s.Address && time.Since(m.at) < moveLifetime {
		return m.to
	}
	return raft.ServerAddress(strings.TrimPrefix(string(s.Address), movedPrefix))
}

// LocateAll returns a copy of configured with the addresses to dial.
func (b *AddressBook) LocateAll(configured []raft.Server) []raft.Server {
	servers := slices.Clone(configured)
	for i, s := range servers {
		servers[i].Address = b.Locate(s)
	}
	return servers
}
