package history

import (
	"slices"
	"time"
)

// checkOverlay checks the overlay: the changes that a member has accepted from its own
// nsqds, and shows in default reads, while it cannot commit them.
func checkOverlay(e *evidence) []*finding {
	visible := newFinding("overlay/visible", true,
		"A REGISTER or UNREGISTER that was answered with PENDING is visible in that member's default lookups.")
	kept := newFinding("overlay/keeps-connected", true,
		"A member keeps listing an nsqd that is connected to it, also while the quorum is lost and while it returns.")
	genuine := newFinding("overlay/nothing-invented", true,
		"A response with uncommitted state contains only topics, channels and nsqds that a client has registered.")
	committed := newFinding("overlay/committed", true,
		"A PENDING change of a connected nsqd is committed within 2 s after its member has rejoined a quorum, and the overlay empties.")
	unmarked := newFinding("overlay/consistent-unmarked", true, "A consistent lookup never contains uncommitted state.")
	all := []*finding{visible, kept, genuine, committed, unmarked}

	if !slices.ContainsFunc(e.run.Ops, func(op Op) bool { return op.Pending || (op.Answer != nil && op.Answer.Uncommitted) }) {
		for _, f := range all {
			f.untested = "no member answered with PENDING or with uncommitted state"
		}
		return all
	}

	for _, t := range e.topics {
		for _, ps := range t.present {
			for i, p := range ps {
				// After an OK, a lagging member may still show an earlier registration and its removal.
				first := !slices.ContainsFunc(ps[:i], func(q *presence) bool { return q.session.node == p.session.node })
				if !p.again && (p.register.Pending || (first && p.register.Outcome == Done)) {
					e.listedWhileConnected(t, p, visible, kept)
				}
				if !p.again && p.register.Pending {
					e.expectCommit(committed, t, p.register, min(p.until, p.held))
				}
			}
		}
		for _, op := range t.ops {
			if op.Pending && op.Kind == Unregister && op.Channel == "" {
				e.pendingRemoval(t, op, visible, committed)
			}
		}
		nothingInvented(t, genuine)
	}
	e.marks(unmarked, committed)

	for _, f := range all {
		f.Evidence = numbered(f.seen, "lookup")
		if f.seen == 0 {
			f.untested = "no lookup involved an uncommitted change"
		}
	}
	return all
}

// lookupsBetween returns the lookups that began after from and returned before to.
func lookupsBetween(lookups []*Op, from, to time.Duration) (between []*Op) {
	for _, l := range after(lookups, from) {
		if l.Call >= to {
			break
		}
		if l.Return < to {
			between = append(between, l)
		}
	}
	return between
}

// lookupsAfter returns the default lookups at op's member between op's answer and to.
func (t *topic) lookupsAfter(op *Op, to time.Duration) []*Op {
	return slices.DeleteFunc(lookupsBetween(t.local, op.Return, to), func(l *Op) bool { return l.Node != op.Node })
}

// expectListing requires each lookup to reflect op, a Register or Unregister.
func expectListing(f *finding, op *Op, lookups []*Op) {
	for _, l := range lookups {
		f.seen++
		if !op.reflectedIn(l) {
			f.violate("not reflected: %s ignores %s", l, op)
		}
	}
}

// reflectedIn reports whether the response to l shows the effect of op, a Register or Unregister.
func (op *Op) reflectedIn(l *Op) bool { return l.Answer.shows(op.Producer) == (op.Kind == Register) }

// expectCommit requires the consistent lookups of t to reflect the PENDING command op from its
// deadline to until. A late commit is a missed bound. The commit is not merely late if the member
// has emptied its overlay without it.
func (e *evidence) expectCommit(f *finding, t *topic, op *Op, until time.Duration) {
	deadline := e.committedBy(op)
	lookups := lookupsBetween(t.consistent, deadline, until)
	commit := e.arrivalOf(lookups, deadline, op.reflectedIn)
	omitsChange := func(l *Op) bool { return !l.Answer.Uncommitted && !op.reflectedIn(l) }
	if commit.seen == never && slices.ContainsFunc(t.lookupsAfter(op, until), omitsChange) {
		commit.lost = true
	}
	for _, l := range lookups {
		f.seen++
		switch {
		case op.reflectedIn(l):
		case commit.late(l):
			f.miss(e.starvedChange(deadline, l.Call), "late commit: %s does not yet reflect %s", l, op)
		default:
			f.violate("not reflected: %s ignores %s", l, op)
		}
	}
}

// listedWhileConnected checks the default lookups at the member that accepted p.
func (e *evidence) listedWhileConnected(t *topic, p *presence, visible, kept *finding) {
	producer := p.session.producer
	shown := never
	for _, l := range t.lookupsAfter(p.register, p.held) {
		listed := l.Answer.shows(producer)
		if shown < l.Call {
			kept.seen++
			if !listed {
				kept.violate("omitted: %s omitted the connected nsqd %s from topic %s at %s, but listed it at %s%s",
					l.Node, producer, t.name, seconds(l.Call), seconds(shown), during(e.run, l.Call, l.Return))
			}
		} else if p.register.Pending {
			expectListing(visible, p.register, []*Op{l})
		}
		if listed {
			shown = min(shown, l.Return)
		}
	}
}

// pendingRemoval checks a PENDING UNREGISTER of a topic until the producer registers again.
func (e *evidence) pendingRemoval(t *topic, op *Op, visible, committed *finding) {
	until := min(e.openUntil(e.sessions[op.Session]), e.nextRollback(op.Call))
	for _, p := range t.present[op.Producer] {
		if p.begin > op.Call || p.session.id != op.Session {
			until = min(until, p.begin)
		}
	}
	expectListing(visible, op, t.lookupsAfter(op, until))
	e.expectCommit(committed, t, op, until)
}

// nothingInvented checks the content of t's answers with uncommitted state.
func nothingInvented(t *topic, f *finding) {
	created := make(map[string]time.Duration) // by channel; "" is the topic
	for _, op := range slices.Backward(t.ops) {
		if op.Kind == Register || op.Kind == CreateTopic || op.Kind == CreateChannel {
			created[""], created[op.Channel] = op.Call, op.Call
		}
	}

	for _, l := range t.local {
		if !l.Answer.Uncommitted || !l.Answer.Known {
			continue
		}
		f.seen++
		unknown := func(channel string) bool {
			at, ok := created[channel]
			return !ok || at > l.Return
		}
		if unknown("") || slices.ContainsFunc(l.Answer.Channels, unknown) {
			f.violate("invented: %s has a topic or channel that no client has created", l)
		}
		for _, producer := range l.Answer.Producers {
			if ps := t.present[producer]; !ps.allowed(0, l.Return) {
				f.violate("invented: %s", phantomMessage(t, l, producer, ps))
			}
		}
	}
}

// marks checks which answers carry X-Nsq-Uncommitted. No consistent answer may. A member that marked
// all its default answers would escape reads/equal-index, so each must stop after the last fault.
func (e *evidence) marks(unmarked, committed *finding) {
	healed := time.Duration(0) // never if a fault did not heal; no default lookup is checked then
	for i := range e.run.Faults {
		healed = max(healed, e.run.Faults[i].lasted().to)
	}

	// By member, for the default lookups after healed. One unmarked answer shows that the overlay emptied.
	last := make(map[string]time.Duration)
	emptied := make(map[string]bool)
	for i := range e.run.Ops {
		switch l := &e.run.Ops[i]; {
		case l.Answer == nil: // not an answered lookup
		case l.Consistent:
			unmarked.seen++
			if l.Answer.Uncommitted {
				unmarked.violate("marked as uncommitted: consistent %s", l)
			}
		case l.Call > healed:
			last[l.Node] = l.Call
			emptied[l.Node] = emptied[l.Node] || !l.Answer.Uncommitted
		}
	}

	for _, node := range e.run.Header.Nodes {
		// The overlay may keep a session until its nsqd's next command, and cannot commit during a write outage.
		deadline := e.afterStalls(max(healed, e.confirmedBy(node)), sessionEndDeadline)
		observedAfterDeadline := last[node] > deadline
		if observedAfterDeadline && !emptied[node] {
			committed.exceed(!e.overdue(deadline, last[node]), e.starvedChange(deadline, last[node]),
				"overlay never emptied: all default lookups at %s from %s to %s contain uncommitted state",
				node, seconds(healed), seconds(last[node]))
		}
	}
}

// pingInterval is the longest time between two commands of a connected nsqd.
const pingInterval = 15 * time.Second

// confirmedBy returns the time by which every nsqd has sent a command to node after the registry
// may have dropped its session there, or 0. The registry drops the session of a partitioned member
// when its nsqd pings another member, or after the grace period. The member then keeps the session
// in its overlay until the nsqd shows that it is alive.
func (e *evidence) confirmedBy(node string) (by time.Duration) {
	connected := func(op *Op) bool {
		return slices.ContainsFunc(e.nsqds[op.Producer], func(s *session) bool {
			return s.node == node && s.first <= op.Return && op.Call < e.openUntil(s)
		})
	}
	for _, away := range merge(slices.Concat(e.out[node], e.apart[node])) {
		dropped := away.to-away.from > e.run.Header.Grace-earlyGrace
		for i := 0; i < len(e.run.Ops) && !dropped; i++ {
			op := &e.run.Ops[i]
			pingsAnotherMember := op.Kind == Ping && op.Node != node
			whileAway := op.Call <= away.to && op.Return >= away.from
			dropped = pingsAnotherMember && whileAway && connected(op)
		}
		if dropped {
			by = min(away.to, never-pingInterval) + pingInterval
		}
	}
	return by
}
