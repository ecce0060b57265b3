package overlay

import (
	"context"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/replica"
)

// A disconnectKey identifies a closed session. Sessions that were never submitted are keyed by
// their producer instead, so an nsqd in a restart loop uses one entry.
type disconnectKey struct {
	session  fsm.SessionID
	producer string
}

// A disconnect is a closed session that the local registry may still list.
type disconnect struct {
	producer  string
	at        time.Time
	proposal  *replica.Proposal  // the direct attempt to end the session, or nil
	abandon   context.CancelFunc // of proposal
	shown     bool               // merged views omit the session, and the Overlay commits its end
	overdue   bool               // merged views also omit the nsqd's sessions on other members, unless running is set
	running   bool               // only this connection has closed
	committed bool
}

// End ends the session in the registry, now or when the member can commit. It does not wait.
// running is true if the nsqd is probably still connected to other members.
func (s *Session) End(running bool) {
	o := s.overlay
	d := &disconnect{producer: s.producer, at: time.Now(), running: running}
	if !s.Deferring() {
		ctx, cancel := context.WithCancel(context.Background())
		d.proposal = o.member.Submit(ctx, fsm.EndSession(s.id.Serial))
		d.abandon = cancel
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.sessions, s)
	backlogged := s.size > 0
	if s.local && !backlogged {
		return // it was refused with ErrFull
	}
	s.keepDurableNames()
	s.unopened = false
	s.setSent(nil)
	s.unsent = changes{}
	s.account()

	key := disconnectKey{session: s.id}
	if s.local {
		key = disconnectKey{producer: s.producer}
	}
	if earlier := o.disconnects[key]; earlier != nil {
		earlier.running = running
		o.invalidate()
		return
	}
	o.disconnects[key] = d
	if d.proposal == nil || backlogged {
		o.show(d)
	}
}

// A keptName is a durable name that a closed session of one nsqd has registered.
type keptName struct {
	name
	nsqd string // see fsm.HolderID
}

// keepDurableNames keeps the uncommitted topics and channels of a session that ends. As in
// upstream NSQ, they stay known without a producer. A channel that the registry already has is
// kept too, because it must not expire while this nsqd has it.
func (s *Session) keepDurableNames() {
	o := s.overlay
	view := o.member.View()
	var net changes
	for _, m := range s.backlog(nil) {
		net.add(m, func(name) bool { return false })
	}
	for m := range net.mutations(s.id.Serial) {
		n, registers := registration(m)
		durable := !ephemeral(n.topic) && !ephemeral(n.channel)
		if registers && durable && (n.channel != "" || view.Topic(n.topic) == nil) {
			kept := keptName{n, fsm.HolderID(s.info)}
			o.names[kept] = max(o.names[kept], m.GetRegister().Fence)
		}
	}
}

// show makes merged views omit the session of d. The Overlay takes over the commit from the direct proposal.
func (o *Overlay) show(d *disconnect) {
	if d.proposal != nil {
		d.abandon()
		d.proposal = nil
	}
	if !d.shown {
		d.shown = true
		o.shown++
	}
	o.invalidate()
}

// reviewDisconnects drops each disconnect that is committed and has reached view, the local registry. Any other
// disconnect becomes overdue after overdueAfter, so that lookups stop listing the nsqd; see disconnect.overdue. The
// caller holds o.mu.
func (o *Overlay) reviewDisconnects(view *fsm.View) {
	for key, d := range o.disconnects {
		// A disconnect without a direct proposal is committed by a pass, and finishPass then sets the field.
		if d.proposal != nil && d.proposal.Settled() && !d.proposal.Failed() {
			d.committed = true
		}
		switch {
		case d.committed && view.Session(key.session) == nil:
			// The commit alone does not suffice, because a lagging view still lists the session. If the session was
			// never submitted, key.session is zero, and no view has it.
			delete(o.disconnects, key)
			if d.shown {
				o.shown--
				o.invalidate()
			}
		case !d.overdue && time.Since(d.at) >= overdueAfter:
			d.overdue = true
			o.show(d) // d may be shown already, but merged views must be rebuilt for d.overdue
		}
	}
}

// Ending reports whether the Overlay is going to commit the end of a session.
func (o *Overlay) Ending(id fsm.SessionID) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	d := o.disconnects[disconnectKey{session: id}]
	return d != nil && !d.committed
}
