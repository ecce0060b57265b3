package overlay

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/replica"
)

// isolatedAfter is the staleness at which a member prepares for the loss of its sessions. It
// is shorter than the member's lease.
const isolatedAfter = 2 * time.Second

// updateCheckpoint keeps a checkpoint for as long as a leader may end this member's sessions.
func (o *Overlay) updateCheckpoint(view *fsm.View, fresh replica.Freshness) {
	if fresh.Stale >= isolatedAfter {
		o.checkpoint = view
	} else if o.checkpoint != nil && !o.orphaned(view) {
		o.checkpoint = nil
	}
}

func (o *Overlay) orphaned(view *fsm.View) bool {
	node, epoch := o.member.Life()
	return slices.ContainsFunc(view.Lives(), func(l fsm.Life) bool { return l.Node == node && l.Epoch == epoch && l.Orphaned })
}

// restoreLost defers the registrations of open sessions that the checkpoint has and view lacks.
//
// A majority ends the sessions of a partitioned member after --session-grace. Their nsqds are
// still connected and do not register again, so they would vanish when the partition heals.
func (o *Overlay) restoreLost(view *fsm.View) {
	if o.checkpoint == nil || o.checkpoint == view {
		return
	}
	var later map[uint64][]submission
	for s := range o.sessions {
		if view.Session(s.id) != nil || o.checkpoint.Session(s.id) == nil {
			continue
		}
		if later == nil {
			later = o.submissionsAfter(o.checkpoint)
		}
		s.restore(o.checkpoint, view, later[s.id.Serial])
		if o.discarded > o.checkpoint.Index() { // only the nsqd knows whether a registration is missing
			s.rejected.Store(true)
		}
	}
	o.checkpoint = view
}

// lostNames returns the registrations that the session had when it ended between the views before and now. later holds
// the submissions of the session that before lacks. Names that were deleted meanwhile stay deleted.
func (s *Session) lostNames(before, now *fsm.View, later []submission) (net changes) {
	// A name that is set aside still belongs to the session, because the nsqd has not unregistered it on this
	// connection and does not send it again.
	for _, names := range []iter.Seq2[string, string]{before.Registered(s.id), before.SetAside(s.id)} {
		for topic, channel := range names {
			if !lacksDurable(now, name{topic, channel}) {
				net.add(fsm.Fenced(fsm.Register(s.id.Serial, topic, channel), before.Fence()), nil)
			}
		}
	}
	for _, sub := range later {
		n, registers := registration(sub.mutation)
		if deleted := registers && sub.includedIn(now) && lacksDurable(now, n); !deleted {
			// A removal needs no entry of its own. It is either committed already, or its session defers it.
			net.add(sub.mutation, func(name) bool { return false })
		}
	}
	return net
}

// restore puts the last state of the session ahead of its backlog; see lostNames for the parameters.
func (s *Session) restore(before, now *fsm.View, later []submission) {
	net := s.lostNames(before, now, later)
	old := before.Session(s.id)
	if old.Replayed {
		net.finishReplay = fsm.FinishReplay(s.id.Serial) // without a fence, because the nsqd has not replayed anything since
	}
	if old.Inactive {
		net.setActive = fsm.SetActive(s.id.Serial, false)
	}
	if state := before.Producer(s.producer).State; state != "" {
		net.setState = fsm.SetState(s.id.Serial, state)
	}
	for _, m := range s.backlog(nil) {
		net.add(m, func(name) bool { return true })
	}
	s.unopened = true
	s.setSent(nil)
	s.attempts = nil
	s.unsent = net
	s.restores++
	s.doubt()
	s.account()
	s.overlay.invalidate()
}

// doubt keeps the session out of the registry until its nsqd sends a command. The connection may be
// half-open, and opening the session would list a dead nsqd on every member and end its absence.
func (s *Session) doubt() {
	s.doubted = true
	s.unconfirmed.Store(true)
}

// Confirm records that the nsqd has sent a command.
func (s *Session) Confirm() { s.unconfirmed.Store(false) }

// Unconfirmed reports whether the Overlay waits for Confirm before it opens the session in the
// registry. Merged views include the session meanwhile.
func (s *Session) Unconfirmed() bool { return s.unconfirmed.Load() }

// connectedElsewhere reports whether view shows the session's process with an active session on
// another live member. If view is current, that is a sign of life too.
func (s *Session) connectedElsewhere(view *fsm.View) bool {
	p := view.Producer(s.producer)
	return p != nil && slices.ContainsFunc(p.Sessions(), func(id fsm.SessionID) bool {
		other := view.Session(id)
		live := !other.Orphaned && !other.Inactive
		return id.Node != s.id.Node && live && fsm.SameProcess(other.Info, s.info)
	})
}

// absent reports whether view records an absence of the session's nsqd.
func (s *Session) absent(view *fsm.View) bool {
	return slices.ContainsFunc(view.Incidents(), func(i *fsmpb.Incident) bool {
		return i.GetKind() == fsmpb.Incident_ABSENCE && fsm.Concerns(i, s.info)
	})
}

// lacksDurable reports whether view lacks a name that does not expire with its last registration.
func lacksDurable(view *fsm.View, n name) bool {
	topic := view.Topic(n.topic)
	switch {
	case ephemeral(n.topic):
		return false
	case topic == nil:
		return true
	case n.channel == "" || ephemeral(n.channel):
		return false
	}
	_, found := slices.BinarySearch(topic.Channels(), n.channel)
	return !found
}

// Restorable reports whether the Overlay reopens the session if the registry has dropped it.
func (s *Session) Restorable() bool {
	o := s.overlay
	o.mu.Lock()
	defer o.mu.Unlock()
	return s.unopened || (o.checkpoint != nil && o.checkpoint.Session(s.id) != nil)
}

// expected is an nsqd that was connected to this member before the member restarted.
type expected struct {
	producer string
	within   time.Duration // from the start of the member
}

// expectReconnects lists the nsqds of the member's earlier incarnations, by deadline.
func (o *Overlay) expectReconnects() {
	node, _ := o.member.Life()
	view := o.member.View()
	for _, l := range view.Lives() {
		if l.Node != node {
			continue
		}
		for s := range view.Sessions(node, l.Epoch) {
			o.expected = append(o.expected, expected{s.Producer, o.config.ReconnectTime(s.Info)})
		}
	}
	slices.SortFunc(o.expected, func(a, b expected) int { return cmp.Compare(a.within, b.within) })
}

// expireExpected hides the nsqds that did not reconnect after a restart without a quorum. Their
// disconnects were lost with the process. This is never committed: once there is a leader,
// --session-grace applies.
func (o *Overlay) expireExpected(fresh replica.Freshness) {
	before := len(o.missing)
	if fresh.Stale >= 0 {
		o.expected, o.missing = nil, nil
	}
	for len(o.expected) > 0 && !fresh.LeaderKnown && time.Since(o.started) >= o.expected[0].within {
		o.missing = append(o.missing, o.expected[0].producer)
		o.expected = o.expected[1:]
	}
	if len(o.missing) != before {
		o.invalidate()
	}
}
