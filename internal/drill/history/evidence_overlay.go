package history

import (
	"slices"
	"time"
)

// rejectedFrom returns the earliest time at which a deletion may have made the member discard the
// PENDING registration op, or never. The member then closes the connection, and keeps the session for
// the grace period. The deletion may precede op, unless the member had already applied it.
func (e *evidence) rejectedFrom(t *topic, op *Op) time.Duration {
	from, applied := never, e.appliedBefore(op)
	for _, d := range t.ops {
		if d.deletes(op) && (d.Outcome != Done || d.Return >= applied) {
			from = min(from, max(d.Call, op.Call))
		}
	}
	return from
}

// deletes reports whether op deletes a name that other, a write to the same topic, creates.
func (op *Op) deletes(other *Op) bool {
	return op.Kind == DeleteTopic || (op.Kind == DeleteChannel && op.Channel == other.Channel)
}

// appliedBefore returns a time such that op's member had applied all writes acknowledged before it
// when op was called. It is derived from the member's last data age, and is 0 if that is unknown.
func (e *evidence) appliedBefore(op *Op) time.Duration {
	for _, l := range slices.Backward(within(e.aged[op.Node], 0, op.Call)) {
		if !e.reachable(op.Node, l.Call, op.Call) {
			break // it may have restarted with an older registry
		}
		if l.Return < op.Call {
			return l.Call - time.Duration(l.Answer.StaleMS)*time.Millisecond - tolerance
		}
	}
	return 0
}

// openUntil returns until when the connection of s was certainly open. An idle client can
// notice the death of its member much later.
func (e *evidence) openUntil(s *session) time.Duration {
	until := s.rejected
	if s.end != nil {
		until = min(until, s.end.Call)
	}
	for _, f := range e.customs {
		if f.mayDisrupt(s) {
			until = min(until, max(f.Begin, s.first))
		}
	}
	deaths := e.deaths[s.node]
	if i, _ := slices.BinarySearch(deaths, s.first); i < len(deaths) {
		until = min(until, deaths[i])
	}
	return until
}

// committedBy returns the time by which the net effect of an nsqd's command must be
// committed, or never. A PENDING command has the same deadline as a disconnect at that
// moment, provided that its connection outlasts the deadline: the overlay is in memory only.
func (e *evidence) committedBy(op *Op) time.Duration {
	if op.Outcome == Done {
		return op.Return
	}
	if !op.Pending {
		return never
	}
	then := *e.sessions[op.Session]
	then.lastDone = op.Call
	if by := e.goneAfter(&then, op.Return, 0); by < e.openUntil(&then) {
		return by
	}
	return never
}

// appliedBy returns the latest linearization point of a write to t. A member commits only
// the net effect of PENDING commands, so one that its session reverses may never be applied.
// With e.lateCommits, a PENDING command may be applied until it is overdue, or until the last
// consistent lookup of t if that is later.
func (e *evidence) appliedBy(t *topic, op *Op) time.Duration {
	if !op.Pending {
		return returned(op)
	}
	by := e.committedBy(op)
	if e.starvedCommits && by < never {
		by += e.starvationIn(interval{by - sessionEndDeadline, by}).lost
	}
	if e.lateCommits && by < never {
		by = e.overdueAt(by)
		if n := len(t.consistent); n > 0 {
			by = max(by, t.consistent[n-1].Call-1)
		}
		if by >= e.openUntil(e.sessions[op.Session]) {
			return never
		}
	}
	reverses := func(later *Op) bool { return later.Session == op.Session && later.Kind != op.Kind }
	if slices.ContainsFunc(within(t.ops, op.Call, by), reverses) {
		return never
	}
	return by
}

// leftMember reports whether l contains uncommitted state of a member that the producer
// has left. That member cannot verify the producer's sessions with other members, and may
// omit the producer as an upstream nsqlookupd does.
func (e *evidence) leftMember(t *topic, producer string, l *Op) bool {
	if !l.Answer.Uncommitted {
		return false
	}
	left := slices.ContainsFunc(e.nsqds[producer], func(s *session) bool {
		return s.node == l.Node && s.waited > 0 && s.first <= l.Return // it gave up, possibly at IDENTIFY
	})
	for _, p := range t.present[producer] {
		switch {
		case p.session.node != l.Node || p.begin > l.Return:
		case max(p.until, p.held) <= l.Return:
			left = true
		case p.register.accepted() && p.register.Return < l.Call:
			return false
		}
	}
	return left
}
