package security

import (
	"maps"
	"net/http"
	"sync"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
)

// An nsqd with access control obeys only a registry that authenticates changes, so each member
// states its protection together with the settings that it serves. The protection must be read after
// the settings: a change that a reload has admitted then never arrives as authenticated.

// settingsRole is the lowest role that can change a policy or a pause.
var settingsRole = min(
	routeRoles.Required("POST /policy/set"),
	routeRoles.Required("POST /topic/pause"),
	routeRoles.Required("POST /channel/pause"),
)

// Protection returns what anonymous clients can change through this member.
func (r *Rules) Protection() wire.Protection {
	switch {
	case r.guard == nil:
		return wire.NoAuthFile
	case r.guard.Check(access.Credentials{}, settingsRole) == nil:
		return wire.AnonymousOperator
	case r.raftOpen:
		return wire.OpenRaftPort
	case r.guard.Check(access.Credentials{}, producer) == nil:
		return wire.AnonymousNSQD
	}
	return wire.Protected
}

// WithProtection returns a copy of header that states the protection.
func (r *Rules) WithProtection(header http.Header) http.Header {
	header = maps.Clone(header)
	header.Set(wire.ProtectionHeader, string(r.Protection()))
	return header
}

// reloads announces the reloads of --auth-file. The zero value is ready to use.
type reloads struct {
	mu   sync.Mutex
	next chan struct{} // nil without waiters
}

// wait returns a channel that the next announce closes.
func (r *reloads) wait() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		r.next = make(chan struct{})
	}
	return r.next
}

func (r *reloads) announce() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next != nil {
		close(r.next)
		r.next = nil
	}
}
