package session

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/wire"
)

// An nsqd whose configured members fail registers with the other members until one of them works again.
// It learns their addresses from the responses to PING.

// connectTime is the time that a starting nsqd gets to connect to its other members, also with
// --lookupd-follow.
const connectTime = 3 * time.Second

// currentMembership returns the result of Config.Membership, or nil if there is none.
func (srv *Server) currentMembership() *wire.Membership {
	if srv.membership == nil {
		return nil
	}
	return srv.membership()
}

// withMembership returns the response to a PING, followed by the membership if the nsqd has asked for it
// and does not have it yet.
func (s *session) withMembership(text []byte) []byte {
	if !s.fallsBack {
		return text
	}
	m := s.currentMembership()
	if m == nil {
		return text
	}
	// A member may receive the log and still be unable to renew its lease.
	if own := s.reg.View().Session(s.id); own != nil && own.Orphaned {
		m.Isolated = true
	}

	encoded, _ := json.Marshal(m) // plain data
	if bytes.Equal(encoded, s.sentMembership) {
		return text
	}
	s.sentMembership = encoded
	return fmt.Appendf(nil, "%s %s", text, encoded)
}

// beginFallback handles wire.FallbackCommand.
func (s *session) beginFallback(args []string) (response, error) {
	if s.identified {
		return response{}, &wire.Error{Code: "E_INVALID", Text: "FALLBACK must precede IDENTIFY"}
	}
	m := s.currentMembership()
	if m == nil || m.Cluster == "" || "FALLBACK "+strings.Join(args, " ") != wire.FallbackCommand(m.Cluster, m.Node) {
		return response{}, &wire.Error{Code: "E_INVALID", Text: "FALLBACK names another cluster or member"}
	}
	s.isFallback = true
	return response{text: okText}, nil
}

// detach handles wire.DetachCommand.
func (s *session) detach() (response, error) {
	if !s.isFallback || !s.identified {
		return response{}, &wire.Error{Code: "E_INVALID", Text: "DETACH requires FALLBACK and IDENTIFY"}
	}
	s.detached = true
	return response{text: okText}, nil
}

// SoleSessions returns the sessions whose nsqd cannot fall back, and had no other session at its last
// PING. fallbackPossible reports whether another member accepts fallback connections.
func (t *Table) SoleSessions(fallbackPossible bool) []fsm.SessionID {
	settled := time.Now().Add(-connectTime)
	return t.matching(func(s *session) bool {
		canFallBack := s.fallsBack && fallbackPossible
		return !canFallBack && !s.hasOtherSessions.Load() && s.opened.Before(settled)
	})
}

// FallbackSessions returns the sessions of fallback connections.
func (t *Table) FallbackSessions() []fsm.SessionID {
	return t.matching(func(s *session) bool { return s.isFallback })
}
