package session

import (
	"maps"
	"slices"
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/liveness"
)

// reportLifetime is how long another member's list of silent sessions is used. Members send one every
// second.
const reportLifetime = 3 * time.Second

// silences holds the sessions that have missed two PINGs, on this member and on the others. It is not
// replicated, so it needs neither log entries nor a quorum. The zero value is empty.
type silences struct {
	mu      sync.Mutex // a leaf
	own     map[fsm.SessionID]bool
	reports map[string]silenceReport // by node ID
}

type silenceReport struct {
	sessions []fsm.SessionID
	received time.Time
}

// set records whether a session of this member is silent.
func (s *silences) set(id fsm.SessionID, silent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !silent {
		delete(s.own, id)
		return
	}
	if s.own == nil {
		s.own = make(map[fsm.SessionID]bool)
	}
	s.own[id] = true
}

// has reports whether a session of this member is silent.
func (s *silences) has(id fsm.SessionID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.own[id]
}

// current returns the silent sessions of all members, and the other members that have a current report.
func (s *silences) current() (silent map[fsm.SessionID]bool, reporting map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	silent, reporting = make(map[fsm.SessionID]bool), make(map[string]bool)
	maps.Copy(silent, s.own)
	for node, report := range s.reports {
		if time.Since(report.received) > reportLifetime {
			delete(s.reports, node)
			continue
		}
		reporting[node] = true
		for _, id := range report.sessions {
			silent[id] = true
		}
	}
	return silent, reporting
}

// SilentSessions returns this member's sessions that have missed two PINGs, in unspecified order.
func (t *Table) SilentSessions() []fsm.SessionID {
	t.silences.mu.Lock()
	defer t.silences.mu.Unlock()
	return slices.Collect(maps.Keys(t.silences.own))
}

// RecordSilentSessions records the result of SilentSessions on the member node. It keeps sessions.
func (t *Table) RecordSilentSessions(node string, sessions []fsm.SessionID) {
	t.silences.mu.Lock()
	defer t.silences.mu.Unlock()
	if t.silences.reports == nil {
		t.silences.reports = make(map[string]silenceReport)
	}
	t.silences.reports[node] = silenceReport{sessions, time.Now()}
}

// HeardElsewhere reports whether the session belongs to another member that has a current report, and that
// report does not list the session as silent.
func (t *Table) HeardElsewhere(id fsm.SessionID) bool {
	t.silences.mu.Lock()
	defer t.silences.mu.Unlock()
	report, ok := t.silences.reports[id.Node]
	return ok && time.Since(report.received) <= reportLifetime && !slices.Contains(report.sessions, id)
}

// Suspects returns the ProducerIDs of the nsqds in v that may be down. An nsqd is a suspect if all its sessions
// are orphaned, or if one is silent and no member is known to receive its PINGs; see liveness.Listed.
//
// Only an nsqd with a silent or orphaned session can be a suspect. Suspects examines no others, so its cost is
// proportional to the number of those sessions.
func (t *Table) Suspects(v *fsm.View) map[string]bool {
	silent, reporting := t.silences.current()
	suspects := make(map[string]bool)
	decide := func(p *fsm.Producer) {
		facts := liveness.Facts{Stage: liveness.Listed, Orphaned: p.Orphaned()}
		for _, id := range p.Sessions() {
			s := v.Session(id)
			switch {
			case silent[id]:
				facts.HasSilentSession = true
			case s.Inactive || s.Orphaned: // such a session is no sign of life
			case reporting[id.Node] || t.LastPing(id) != 0:
				// The session's member sends reports, or is this member (LastPing is 0 for any other). A silence
				// would therefore be known. A session that matches no case is neither silent nor heard.
				facts.HasHeardSession = true
			}
		}
		if liveness.Decide(facts).Action == liveness.Suspect {
			suspects[p.ID] = true
		}
	}

	for id := range silent {
		if s := v.Session(id); s != nil { // a report may name a session that v lacks
			decide(v.Producer(s.Producer))
		}
	}
	for _, life := range v.Lives() { // the incarnations of the members
		if life.Orphaned {
			for s := range v.Sessions(life.Node, life.Epoch) {
				decide(v.Producer(s.Producer))
			}
		}
	}
	return suspects
}
