package replica

import (
	"slices"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/presence"
)

// maxFallbackSessions bounds the fallback sessions in a status response. Further ones count as ordinary.
const maxFallbackSessions = 16384

// fallbackSessions is implemented by Sessions that know which of their nsqds can fall back to other
// members. The registry does not store that.
type fallbackSessions interface {
	SoleSessions(fallbackPossible bool) []fsm.SessionID
	FallbackSessions() []fsm.SessionID
}

// dependence returns how this member's nsqds depend on it, or nil if that is unknown or irrelevant.
func (r *report) dependence() *peerpb.Dependence {
	sessions, ok := r.sessions.(fallbackSessions)
	peers := r.quorum.linkPeers()
	if !ok || !r.opts.Clustered() {
		return nil
	}
	possible := slices.ContainsFunc(peers, func(s raft.Server) bool { return r.quorum.links.tcpAddress(s.ID) != "" })
	dependents := withOnly(r.local.view(), sessions.SoleSessions(possible))

	d := &peerpb.Dependence{Count: uint32(dependents.Count), Addresses: dependents.Addresses}
	fallbacks := sessions.FallbackSessions()
	for _, id := range fallbacks[:min(len(fallbacks), maxFallbackSessions)] {
		d.Fallbacks = append(d.Fallbacks, &peerpb.Dependence_Session{Epoch: id.Epoch, Serial: id.Serial})
	}
	return d
}

// fallbackOnly returns the nsqds that have only fallback sessions according to the members' responses.
func fallbackOnly(v *fsm.View, answers []memberResponse) cluster.NSQDList {
	var sessions []fsm.SessionID
	for _, a := range answers {
		for _, s := range a.GetDependence().GetFallbacks() {
			sessions = append(sessions, fsm.SessionID{Node: a.Node, Epoch: s.Epoch, Serial: s.Serial})
		}
	}
	return withOnly(v, sessions)
}

// withOnly returns the real nsqds that have one of the sessions, and no other that is live.
func withOnly(v *fsm.View, sessions []fsm.SessionID) cluster.NSQDList {
	given := make(map[fsm.SessionID]bool, len(sessions))
	for _, id := range sessions {
		given[id] = true
	}
	other := func(id fsm.SessionID) bool { return !given[id] && !v.Session(id).Orphaned }

	var addresses []string
	for _, id := range sessions {
		s := v.Session(id)
		if s == nil {
			continue
		}
		if p := v.Producer(s.Producer); !presence.Simulated(p.Info) && !slices.ContainsFunc(p.Sessions(), other) {
			addresses = append(addresses, Announced(p.Info))
		}
	}
	return cluster.ListNSQDs(addresses)
}
