package overlay

import (
	"context"
	"slices"
	"sync/atomic"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/replica"
)

// A Session is the Overlay's record of one identified nsqd connection. One goroutine at a
// time may call its methods.
type Session struct {
	overlay  *Overlay
	id       fsm.SessionID
	info     *fsmpb.Producer
	producer string
	hangUp   func()

	backlogged  atomic.Bool
	unconfirmed atomic.Bool // see Unconfirmed
	rejected    atomic.Bool // see Rejected
	dropped     atomic.Bool // see Dropped

	// Guarded by overlay.mu.
	unopened bool                // the registry is not known to have the session
	doubted  bool                // the nsqd has been asked to confirm this opening; see doubt
	local    bool                // no mutation of the session was ever submitted
	sent     []*fsmpb.Mutation   // possibly committed, so they cannot cancel out
	attempts []*replica.Proposal // the direct proposals of a prefix of sent
	unsent   changes             // these follow sent
	size     int                 // its share of overlay.deferred
	restores int                 // invalidates the commit pass in progress
	drained  chan struct{}       // closed when the backlog is committed
	waitFrom uint64              // the value of overlay.commits from which Direct waits

	sentNames nameIndex // of sent; guarded by overlay.mu
}

// Track starts the record of a connection. hangUp closes the connection. It is called if the
// registry has dropped the session and the Overlay cannot restore it, and after a fence has rejected a registration.
func (o *Overlay) Track(id fsm.SessionID, info *fsmpb.Producer, hangUp func()) *Session {
	s := &Session{overlay: o, id: id, info: info, producer: fsm.ProducerID(info), hangUp: hangUp}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sessions[s] = true
	return s
}

// Backlogged reports whether the session has deferred changes.
func (s *Session) Backlogged() bool { return s.backlogged.Load() }

// Rejected reports whether the nsqd must reconnect and register the names that it has now. That is necessary if the
// fence of a deferred registration has rejected it, because the deletion may have been earlier than the command. It is
// also necessary if the session was restored from incomplete records.
func (s *Session) Rejected() bool { return s.rejected.Load() }

// Dropped reports whether the Overlay has closed the connection because the registry had ended the session, and the
// Overlay could not restore it.
func (s *Session) Dropped() bool { return s.dropped.Load() }

// Deferring reports whether the next mutation of the session must go to Defer.
func (s *Session) Deferring() bool { return s.backlogged.Load() || s.overlay.Leaderless() }

// Direct reports whether the next mutation may be proposed directly. While the member is
// committing, Direct waits for the session's backlog until ctx ends. Without that wait, a
// busy connection would never catch up.
func (s *Session) Direct(ctx context.Context) bool {
	o := s.overlay
	if !s.backlogged.Load() || o.Leaderless() {
		return !s.Deferring()
	}
	o.mu.Lock()
	drained := s.drained
	progress := o.commits >= s.waitFrom
	s.waitFrom = o.commits + 1
	o.mu.Unlock()
	if progress {
		select {
		case <-drained:
		case <-ctx.Done():
		}
	}
	return !s.Deferring()
}

// Defer appends the mutation m to the session's backlog, and shows it in merged views. attempt is the direct proposal
// of m that gave no result in time, or nil if m was not proposed. The only error is ErrFull.
//
// The backlog has two parts. s.sent lists the mutations that may be committed already, in order. s.unsent holds only
// the net effect of the later ones, in which a registration and its removal can cancel out.
func (s *Session) Defer(m *fsmpb.Mutation, attempt *replica.Proposal) error {
	o := s.overlay
	o.mu.Lock()
	defer o.mu.Unlock()
	submitted := attempt != nil     // m may be committed already
	n, registers := registration(m) // n is zero unless m registers or unregisters a name
	opens := m.GetOpenSession() != nil || m.GetOpenBeside() != nil

	// The limit applies only to new sessions and registrations, because other mutations cannot grow the backlog without
	// bound. The removal of a name is stored only if that name may be registered. For every other kind of mutation,
	// s.unsent stores only the latest one.
	if (opens || registers) && o.size() >= o.config.Limit {
		if opens && !submitted {
			s.local = true // the registry never gets this session, so End has nothing to commit
		}
		return ErrFull
	}

	// A submitted mutation joins s.sent only under two conditions. First, s.unsent must have no names, because s.sent is
	// committed before s.unsent and m must not overtake them. Second, every mutation in s.sent must have an attempt,
	// because s.attempts[i] is the proposal of s.sent[i]. A pass appends mutations to s.sent without attempts.
	onlyAttemptsPrecede := s.unsent.names == 0 && len(s.attempts) == len(s.sent)
	switch {
	case opens: // m is not stored, because a pass and a merge build it from s.info
		s.unopened = true
		s.local = !submitted
	case submitted && onlyAttemptsPrecede: // a pass skips m if its attempt succeeds late
		s.sent = append(s.sent, m)
		s.attempts = append(s.attempts, attempt)
	case submitted:
		// m cannot join s.sent, so it goes to s.unsent and is submitted again. A removal is recorded without asking
		// s.mayHold, because an earlier attempt may have registered its name.
		s.unsent.add(m, func(name) bool { return true })
	default: // a removal is dropped if mayHold rules out a registration of its name
		s.unsent.add(m, s.mayHold)
	}
	s.account()
	if n.topic != "" { // only a registration or a removal can be merged incrementally
		o.increment(m)
	} else {
		o.invalidate()
	}
	return nil
}

// mayHold reports whether the nsqd may have n registered, apart from the changes in s.unsent. If mayHold returns
// false, a removal of n is dropped. mayHold must therefore examine every place from which the registration could
// return.
func (s *Session) mayHold(n name) bool {
	o := s.overlay
	if s.sentNames.contains(n, len(s.sent), func(i int) *fsmpb.Mutation { return s.sent[i] }) {
		return true // the registration is committed, or will be
	}
	// The submissions of all sessions count, because a removal also applies to the nsqd's other sessions.
	if o.submittedNames.contains(n, len(o.submissions), func(i int) *fsmpb.Mutation { return o.submissions[i].mutation }) {
		return true // the registration may be committed, but the local registry or the checkpoint lacks it
	}
	view := o.member.View()
	if c := o.checkpoint; c != nil && (c.Holds(s.id, n.topic, n.channel) || c.HasSetAside(s.id, n.topic, n.channel)) {
		return true // if the session is lost, restoreLost registers the name again
	}
	if view.HasSetAside(s.id, n.topic, n.channel) {
		// The registry has only hidden the registration, because the nsqd may no longer have the name. Without the
		// removal, a later PING would restore the registration.
		return true
	}
	// A removal applies to all sessions of the nsqd, including those on other members. p is nil if the nsqd has none.
	p := view.Producer(s.producer)
	return p != nil && slices.ContainsFunc(p.Sessions(), func(id fsm.SessionID) bool { return view.Holds(id, n.topic, n.channel) })
}

// setSent replaces s.sent. Only an append may bypass it.
func (s *Session) setSent(list []*fsmpb.Mutation) { s.sent, s.sentNames = list, nameIndex{} }

// backlog appends the deferred mutations of the session to list, in order.
func (s *Session) backlog(list []*fsmpb.Mutation) []*fsmpb.Mutation {
	return slices.AppendSeq(append(list, s.sent...), s.unsent.mutations(s.id.Serial))
}

// account updates the Overlay after a change of the session's backlog.
func (s *Session) account() {
	o := s.overlay
	size := 0
	if s.unopened || len(s.sent) > 0 || !s.unsent.empty() {
		size = 1 + len(s.sent) + s.unsent.names
	}
	switch {
	case size > 0 && s.size == 0:
		o.backlogged[s] = true
		s.drained = make(chan struct{})
		s.waitFrom = o.commits + 1
	case size == 0 && s.size > 0:
		delete(o.backlogged, s)
		s.setSent(nil)
		s.attempts = nil
		defer close(s.drained)
	}
	o.deferred += size - s.size
	s.size = size
	s.backlogged.Store(size > 0)
}
