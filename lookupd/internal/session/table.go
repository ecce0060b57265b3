package session

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/overlay"
)

// A Table holds the identified nsqd connections of this member. The zero value is
// ready to use.
type Table struct {
	mu         sync.Mutex
	live       map[fsm.SessionID]*session
	byProducer map[string][]*session // the same sessions, by ProducerID
	leaving    bool

	interrupted interruptions
	silences    silences
	// uncommitted is set after the member has started, which already uses the table.
	uncommitted atomic.Pointer[overlay.Overlay]
}

// Overlay returns the member's overlay. It is nil with --committed-reads-only.
func (t *Table) Overlay() *overlay.Overlay { return t.uncommitted.Load() }

// Uncommitted reports whether a command that was answered with PENDING awaits its commit.
func (t *Table) Uncommitted() bool {
	o := t.Overlay()
	return o != nil && o.Uncommitted()
}

// connected reports whether this member has a connection of the nsqd with that ProducerID.
func (t *Table) connected(producer string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byProducer[producer]) > 0
}

// left reports whether Leave was called.
func (t *Table) left() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.leaving
}

// add adds s and returns the older sessions with the same ProducerID.
func (t *Table) add(s *session) (older []*session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.live == nil {
		t.live = make(map[fsm.SessionID]*session)
		t.byProducer = make(map[string][]*session)
	}
	t.live[s.id] = s
	name := fsm.ProducerID(s.info)
	older = t.byProducer[name]
	t.byProducer[name] = append(slices.Clip(older), s)
	return older
}

// remove removes a session whose connection has closed. It reports whether the caller should end
// the session in the registry, which is false after Leave.
func (t *Table) remove(id fsm.SessionID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.live[id]; s != nil {
		delete(t.live, id)
		name := fsm.ProducerID(s.info)
		others := slices.DeleteFunc(slices.Clone(t.byProducer[name]), func(other *session) bool { return other == s })
		t.byProducer[name] = others
		if len(others) == 0 {
			delete(t.byProducer, name)
		}
	}
	return !t.leaving
}

// Has reports whether session id is connected, interrupted, or about to be ended by the
// overlay. The member ends its other sessions in the registry.
func (t *Table) Has(id fsm.SessionID) bool {
	t.mu.Lock()
	live := t.live[id] != nil
	t.mu.Unlock()
	o := t.Overlay()
	return live || t.interrupted.has(id) || (o != nil && o.Ending(id))
}

// IDs returns the IDs of the live sessions in unspecified order.
func (t *Table) IDs() []fsm.SessionID { return t.matching(func(*session) bool { return true }) }

// matching is IDs for the sessions that match. It calls match under the lock.
func (t *Table) matching(match func(*session) bool) (ids []fsm.SessionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, s := range t.live {
		if match(s) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Len returns the number of live sessions.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.live)
}

// Close closes the connection of session id without a response, so that its nsqd reconnects and
// registers again. It does not wait, and ignores an unknown id.
func (t *Table) Close(id fsm.SessionID) {
	t.mu.Lock()
	s := t.live[id]
	t.mu.Unlock()
	if s != nil {
		s.conn.Close()
	}
}

// CloseRefused closes the connections of nsqds that are no longer authorized to register.
func (t *Table) CloseRefused() {
	t.mu.Lock()
	live := slices.Collect(maps.Values(t.live))
	t.mu.Unlock()
	for _, s := range live {
		if err := s.mayRegister(s.token); err != nil {
			s.logger.Warn("closing the connection of an nsqd that is no longer authorized to register",
				"nsqd", fsm.ProducerID(s.info), "remote", s.remote, "reason", err)
			s.conn.Close()
		}
	}
}

// CloseAll calls Close for every live session.
func (t *Table) CloseAll() {
	for _, id := range t.IDs() {
		t.Close(id)
	}
}

// Leave keeps the sessions that close from now on in the registry. It is called at a graceful
// shutdown, so that the nsqds stay listed until they reconnect.
func (t *Table) Leave() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leaving = true
}

// LastPing returns when the session last sent PING or IDENTIFY, in Unix
// nanoseconds; 0 if its connection is not one of this member's.
func (t *Table) LastPing(id fsm.SessionID) int64 {
	t.mu.Lock()
	s := t.live[id]
	t.mu.Unlock()
	if s == nil {
		return 0
	}
	return s.lastUpdate.Load()
}
