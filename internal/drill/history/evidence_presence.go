package history

import (
	"cmp"
	"slices"
	"time"
)

const (
	// sessionEndDeadline is the time within which the end of a session must be visible on all members
	// while no fault is active.
	sessionEndDeadline = 2 * time.Second

	// earlyGrace and lateGrace are how much earlier or later than the session grace period the
	// sessions of a lost member may expire.
	earlyGrace, lateGrace = time.Second, 2 * time.Second
)

// A presence describes when one registration requires, and when it allows, a producer to be
// listed for a topic. A lookup must list the producer if it starts after from and returns
// before until. A lookup may list it if it returns after begin and starts before gone.
type presence struct {
	register    *Op
	session     *session
	begin, from time.Duration // from is never if the registration may not have taken effect
	until, gone time.Duration
	again       bool // this presence starts when a tombstone expires

	// removed is when an acknowledged call removed the registration, or never. A lookup that
	// lists the producer after gone, but not after removed, may only show a late removal.
	removed time.Duration

	// held is until when the connection certainly stayed open and nothing removed the
	// registration. Unlike until, it ignores the session grace and other sessions.
	held time.Duration
}

// presences are the presences of one producer in one topic, sorted by begin.
type presences []*presence

// allowed reports whether the producer may have been present at some time from a to b.
func (ps presences) allowed(a, b time.Duration) bool {
	return slices.ContainsFunc(ps, func(p *presence) bool { return p.begin <= b && a <= p.gone })
}

// lookedForGone counts the lookups that were made while the producer had to be absent, and so
// could have revealed a phantom. lookups must be sorted by Call.
func (ps presences) lookedForGone(lookups []*Op) (n int) {
	for i, p := range ps {
		if i+1 < len(ps) && ps[i+1].begin <= p.gone {
			continue // the next presence overlaps this one
		}
		for _, l := range after(lookups, p.gone) {
			if !ps.allowed(l.Call, l.Return) {
				n++
			} else if l.Call > p.gone {
				break // the producer has registered again
			}
		}
	}
	return n
}

// presences returns the presences of each producer in t.
func (e *evidence) presences(t *topic) map[string]presences {
	all := make(map[string]presences)
	for _, op := range t.ops {
		if op.Kind != Register {
			continue
		}
		p := &presence{
			register: op, session: e.sessions[op.Session], begin: op.Call,
			from: e.listedFrom(t, op), until: never, gone: never, removed: never,
		}
		all[p.session.producer] = append(all[p.session.producer], p)
	}

	for _, op := range t.ops {
		switch op.Kind {
		case Unregister:
			if op.Channel == "" {
				e.unregistered(all[e.sessions[op.Session].producer], op)
			}
		case DeleteTopic:
			for _, ps := range all {
				ps.endedBy(op)
			}
		case Tombstone:
			all[op.Producer] = e.tombstoned(all[op.Producer], op)
		}
	}

	ends := make(map[int64]interval)
	for _, ps := range all {
		slices.SortStableFunc(ps, func(a, b *presence) int { return cmp.Compare(a.begin, b.begin) })
		for _, p := range ps {
			end, known := ends[p.session.id]
			if !known {
				end = e.end(p.session)
				ends[p.session.id] = end
			}
			p.held = min(p.until, e.openUntil(p.session), e.nextRollback(p.begin))
			p.until = min(p.until, end.from)
			p.gone = min(p.gone, end.to)
			if left := p.session.end; left != nil && left.Kind == Disconnect && left.Outcome == Done {
				p.removed = min(p.removed, left.Return)
			}
			p.until = min(p.until, e.replaced(p, ps))
			e.adjustForRollbacks(p)
		}
	}

	for producer, ps := range all {
		if len(ps) == 1 && ps[0].register.Outcome != Done {
			ps[0].from = min(ps[0].from, firstSeen(t.consistent, producer))
		}
	}
	return all
}

// listedFrom returns the time after which consistent lookups must list the producer of the
// REGISTER op, or never. PENDING is not an acknowledgement, so such a registration counts only
// after a lookup has listed it. overlay/committed checks its deadline.
func (e *evidence) listedFrom(t *topic, op *Op) time.Duration {
	if op.Outcome == Done {
		return op.Return
	}
	return firstSeen(after(t.consistent, e.committedBy(op)), e.sessions[op.Session].producer)
}

// tombstoned ends the requirement to list the presences that the tombstone op may hide, and
// adds presences for the time after it expires. A registration during the tombstone need not be
// listed either, because its producer is usually registered already.
func (e *evidence) tombstoned(ps presences, op *Op) presences {
	over := never
	if op.Outcome == Done {
		over = op.Return + e.run.Header.Tombstone + time.Second
	}
	var back presences
	for _, p := range ps {
		if p.begin > over {
			continue
		}
		if p.from < op.Call && op.Call < p.until && over < e.run.Header.Quiet {
			later := *p
			later.from = over
			later.again = true
			back = append(back, &later)
		}
		p.until = min(p.until, op.Call)
	}
	return append(ps, back...)
}

// firstSeen returns the earliest return time of a consistent lookup that lists producer, or
// never. All later lookups must list it too. lookups must be sorted by Call.
func firstSeen(lookups []*Op, producer string) time.Duration {
	first := never
	for _, l := range lookups {
		if l.Call >= first {
			break
		}
		if l.Return < first && l.Answer.shows(producer) {
			first = l.Return
		}
	}
	return first
}

// unregistered ends the presences in ps that the UNREGISTER op removes. It may also end those
// of other sessions whose member had a fault, because that member may have been declared lost.
func (e *evidence) unregistered(ps presences, op *Op) {
	for _, p := range ps {
		switch {
		case p.session.id == op.Session && p.begin <= op.Call:
			p.endBy(op)
			p.gone = min(p.gone, e.committedBy(op))
		case p.session.id != op.Session && e.hit[p.session.node].overlap(p.begin, op.Return):
			p.until = min(p.until, op.Call)
		}
	}
}

// endBy ends p because of op, which must have started after the registration.
func (p *presence) endBy(op *Op) {
	p.until = min(p.until, op.Call)
	if op.Outcome == Done {
		p.gone = min(p.gone, op.Return)
		p.removed = min(p.removed, op.Return)
	}
}

// endedBy ends the presences in ps that op, a call of another client, removes or may remove.
func (ps presences) endedBy(op *Op) {
	for _, p := range ps {
		switch {
		case p.register.Outcome == Done && p.register.Return < op.Call:
			p.endBy(op)
		case op.Outcome == Unknown || p.begin <= op.Return:
			p.until = min(p.until, op.Call) // concurrent: either order is valid
		}
	}
}

// replaced returns the earliest time at which a later session of p's producer may have replaced
// p's session, because the nsqd reconnected. Once the later session has registered, sessions on
// members that were declared lost are obsolete. Also, a producer has only one session with each
// process of a member.
func (e *evidence) replaced(p *presence, ps presences) time.Duration {
	until := never
	for _, s := range e.nsqds[p.session.producer] {
		if s.first >= until { // it cannot improve on the time already found
			continue
		}
		if s.first <= p.begin || s == p.session || (!e.hit[p.session.node].overlap(p.begin, s.first) && s.node != p.session.node) {
			continue
		}
		from := s.first
		if s.node != p.session.node || e.died(s.node, p.begin, s.first) {
			for _, again := range ps {
				if again.session == s && again.register.Outcome == Done {
					from = max(from, again.register.Return) // from then on, the new session keeps the producer listed
					break
				}
			}
		}
		until = min(until, from)
	}
	return until
}

// died reports whether the process of node ended between a and b.
func (e *evidence) died(node string, a, b time.Duration) bool {
	i, _ := slices.BinarySearch(e.deaths[node], a)
	return i < len(e.deaths[node]) && e.deaths[node][i] <= b
}

// diesWith contains the fault kinds that end a member's process, so that it cannot notice
// closed connections.
var diesWith = map[string]bool{
	"kill": true, "stop": true, "torn_log": true, "flip_bit": true, "wipe": true, "power_cut": true, "late_clock": true,
	"drain": true, "replace": true, "remove": true, "copy": true, "restore": true, "recover": true, "rebuild": true, "upgrade": true,
}

// concerns reports whether s belonged to the process that f ended, rather than to its
// successor. A removed member keeps running until f ends, and is unaffected if the removal
// failed.
func (f *Fault) concerns(s *session) bool {
	over := max(f.Begin, f.Began)
	if f.Kind == "remove" {
		if !f.Verified {
			return false
		}
		over = max(over, f.End)
	}
	return s.first <= over
}

// end returns the interval from the earliest time at which s may have ended to the time by
// which it must have ended.
func (e *evidence) end(s *session) interval {
	over := interval{e.mistakenExit(s), never}
	grace := e.run.Header.Grace
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		hits := f.hits(s.node) && (s.end == nil || f.Begin <= s.end.Return)
		if hits && grace > 0 && f.lasted().to >= s.lastDone && f.lasted().to-f.Begin > grace-earlyGrace {
			over.from = min(over.from, f.Begin+grace-earlyGrace) // its member may have been declared lost
		}
	}
	if s.rejected < never {
		over.from = min(over.from, s.rejected+max(0, grace-earlyGrace))
	}

	if s.end == nil {
		return over
	}

	wait := time.Duration(0)
	if s.waited > 0 || s.late || s.seemedLate || s.rejected <= s.end.Return {
		wait = grace // a member that answered too late or discarded a registration lets the nsqd reconnect
	}
	switch s.end.Kind {
	case Disconnect:
		over.from = min(over.from, s.end.Call)
		if s.end.Outcome == Done {
			over.to = s.end.Return
		} else {
			over.to = e.goneAfter(s, s.end.Return, wait)
		}
	case Vanish:
		over.from = min(over.from, s.end.Call)
		over.to = e.goneAfter(s, s.end.Call, e.run.Header.Inactive)
	case Lost:
		over.from = min(over.from, e.lostFrom(s))
		if e.hidden[s.node].overlap(s.lastDone, s.end.Return) {
			wait = max(wait, e.run.Header.Inactive) // the member may not know that the client has disconnected
		}
		over.to = e.goneAfter(s, s.end.Return, wait)
	}
	return over
}

// lostFrom returns the earliest time at which the registry may have ended a session that the
// client lost.
func (e *evidence) lostFrom(s *session) time.Duration {
	from := s.lastDone
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		if !f.Down(s.node, s.end.Return) && !(f.lasted().from >= s.lastDone && f.Down(s.node, f.Begin) && f.Begin <= s.end.Return) {
			continue
		}
		if diesWith[f.Kind] && !f.concerns(s) {
			continue // the session belonged to the restarted process
		}
		if diesWith[f.Kind] && s.waited > 0 && s.end.Return <= f.Began {
			continue // the client gave up first, and the member may still have seen the close
		}
		switch {
		case diesWith[f.Kind] && e.run.Header.Grace > 0:
			from = max(from, f.Begin+e.run.Header.Grace-earlyGrace)
		case diesWith[f.Kind]:
			from = never // upstream NSQ has no grace period, and the nsqd stays live
		case f.Kind == "pause" && f.End > 0:
			from = max(from, f.End)
		}
	}
	return from
}

// succession is the extra time that deadlines allow after the loss of the leader.
const succession = 3 * time.Second

// goneAfter returns the deadline for removing s, given that its client left at time left and
// its member may need wait to notice. Faults of the session's member or of the leader extend
// the deadline, and faults of other members do not. Time without a quorum or during a write
// outage does not count.
func (e *evidence) goneAfter(s *session, left, wait time.Duration) time.Duration {
	by := e.afterStalls(left, wait+sessionEndDeadline)
	died := false
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		span := f.lasted()
		if f.Kind == storm || span.from > by || span.to < s.lastDone {
			continue
		}

		switch {
		case f.mayDisrupt(s): // the member may have died, or may never see the close
			by = max(by, e.afterStalls(span.to, max(e.run.Header.Grace, e.run.Header.Inactive)+lateGrace))
		case f.kills(s.node) && f.concerns(s):
			// The grace period runs once, however often the member dies. It restarts only if
			// the cluster goes down as a whole.
			if again := e.noQuorum.overlap(span.from, span.to); again || !died {
				by = max(by, e.afterGrace(f, again))
			}
			died = true
		case f.hits(s.node) && hides[f.Kind] && !died:
			// The client's kernel retransmits the close with exponential backoff. After the
			// fault heals, the next attempt can take as long again as the close went unheard.
			again := sessionEndDeadline
			if left < span.to && span.to < never {
				again += span.to - left
			}
			by = max(by, e.afterStalls(span.to, again))
		case f.hits(s.node) && !died:
			by = max(by, e.afterStalls(span.to, sessionEndDeadline))
		case e.hitsLeader(f) && f.stopsPart() && breaksLinks[f.Kind]:
			by = max(by, e.afterStalls(f.Begin, sessionEndDeadline+ConnectedWithin))
		case e.hitsLeader(f) && f.stopsPart() && f.Kind != custom:
			by = max(by, e.afterStalls(max(f.Begin, f.Began), sessionEndDeadline+succession))
		case e.hitsLeader(f):
			by = max(by, e.afterStalls(span.to, sessionEndDeadline)) // it remains leader, but is slow
		}
	}
	return by
}

// afterGrace returns the deadline for removing the sessions of a member that f killed. If again
// is set, the grace period may have restarted when f healed.
func (e *evidence) afterGrace(f *Fault, again bool) time.Duration {
	lost := f.Begin
	switch {
	case again:
		lost = f.lasted().to
	case f.Ended != "":
		lost = max(f.Begin, f.End) // it exited at some time during the fault
	}
	return e.afterStalls(lost, e.run.Header.Grace+lateGrace)
}

// hitsLeader reports whether f targeted a member that was the leader when f started or became
// the leader during f.
func (e *evidence) hitsLeader(f *Fault) bool {
	return f.OldLeader != "" || slices.ContainsFunc(f.Targets(), func(n string) bool { return e.led(n, f.lasted()) })
}
