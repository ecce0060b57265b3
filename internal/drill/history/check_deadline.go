package history

import (
	"slices"
	"time"
)

// deadline is how long an upstream nsqd waits for a connection or for the response to a command
// before it gives up the connection. late is the allowance for scheduling delays in the client.
const (
	deadline            = time.Second
	schedulingAllowance = 50 * time.Millisecond

	// closesAfter is the shortest write outage that can make a member close connections. A
	// member lets a command wait for 800 ms, but part of that wait may be spent behind other
	// commands, before or after the outage.
	closesAfter = 600 * time.Millisecond
)

// checkDeadline checks that surviving members respond to each nsqd command, or close the connection,
// within deadline, and that no nsqd loses its session unless a fault explains the loss.
func checkDeadline(e *evidence) []*finding {
	inTime := newFinding("deadline/commands", false,
		"A surviving member responds to every nsqd command, or closes the connection, within 1 s.")
	inTime.Bound = seconds(deadline)
	stays := newFinding("deadline/sessions", false,
		"No nsqd loses its session on a surviving member that is in contact with the leader, "+
			"unless its command was delayed by a write outage, a slow link or a slow disk.")
	stays.Bound = "0 sessions"

	var took spread
	excused := 0
	sessions := make(map[int64]bool)
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		switch op.Kind {
		case Connect, Ping, Register, Unregister:
			if !e.reachable(op.Node, op.Call, op.Return) {
				continue
			}
			if op.accepted() {
				sessions[op.Session] = true // count only sessions that were established
			}
			inTime.seen++
			d := e.waited(op)
			took.add(d)
			if d > deadline+schedulingAllowance {
				inTime.miss(e.starvedFor(interval{op.Call, op.Return}, d-deadline),
					"late: %s took %s%s", op, seconds(d), during(e.run, op.Call, op.Return))
			}
		case Lost:
			if e.sessionLossTolerated(e.sessions[op.Session], op.Return) {
				excused++
				continue
			}
			stays.miss(e.starvedSession(e.sessions[op.Session], op.Return),
				"lost: session %d of %s at %s closed unexpectedly at %s: %s%s",
				op.Session, op.Producer, op.Node, seconds(op.Return), op.Error, during(e.run, op.Call-deadline, op.Return))
		}
	}

	stays.seen = len(sessions)
	inTime.setEvidence("%d commands%s", inTime.seen, e.pauseNote())
	inTime.Observed = took.String() + "; " + seconds(schedulingAllowance) + " more is allowed for scheduling"
	stays.setEvidence("%d sessions; the loss of %s was tolerated "+
		"because the member was down, partitioned from the leader or without a quorum, "+
		"or because a write outage, slow link or slow disk delayed a command%s", len(sessions), numbered(excused, "session"), e.pauseNote())
	stays.Observed = numbered(stays.violations+stays.starved, "session") + " lost"
	return []*finding{inTime, stays}
}

// waited returns the longer of op's waits for the connection and for the response, excluding
// machine pauses. An upstream nsqd applies its deadline to each wait separately.
func (e *evidence) waited(op *Op) time.Duration {
	if op.Dialed == 0 {
		return e.elapsedWithoutPauses(op.Call, op.Return)
	}
	return max(e.elapsedWithoutPauses(op.Call, op.Dialed), e.elapsedWithoutPauses(op.Dialed, op.Return))
}

// sessionLossTolerated reports whether the loss of s by time b is tolerated. It is tolerated if the member
// could not commit, because it was down, isolated, partitioned from the leader or without a
// quorum, or if a fault delayed a command (see delays). Like an upstream nsqd, a client may
// ping only every 15 s, so the loss may have happened at any time since the last response.
func (e *evidence) sessionLossTolerated(s *session, b time.Duration) bool {
	a := min(s.lastDone, max(0, b-2*deadline))
	if e.out[s.node].overlap(a, b) || e.apart[s.node].overlap(a, b) || e.down[s.node].overlap(a, b) || e.noQuorum.overlap(a, b) {
		return true
	}
	// A member closes the connection if a deletion has rejected a delayed registration.
	delayed := func(op *Op) bool {
		return e.delays(s.node, op.Call-deadline, op.Return) || e.leaderHasSlowDisk(interval{op.Call, op.Return})
	}
	if s.rejected <= b && slices.ContainsFunc(s.uncommitted, delayed) {
		return true
	}
	return s.waited >= closesAfter && e.delays(s.node, b-2*deadline, b)
}

// delays reports whether, at some time from a to b, a fault could have delayed a command for so
// long that node closed the connection rather than respond late. The length of write outages is
// checked separately, by each drill's bound. These conditions count:
//
// A link loses one packet in three, as in the drill, so TCP may deliver a response too late. On
// the leader's link, this affects the commands forwarded by every member.
//
// A member's packets are delayed by 50 ms. It needs six trips before a change is visible, and
// may have to finish the previous command first.
//
// A member's disk takes 200 ms for each write, and a command waits for two writes. Like delayed
// packets, this affects the member's own nsqds. On the leader it affects all nsqds until
// leadership is transferred.
//
// The machine was paused, or writes had stopped (see stopped). Packet reordering and clock
// jumps do not count.
func (e *evidence) delays(node string, a, b time.Duration) bool {
	memberIsSlow := e.hampered[node].overlap(a, b)
	leaderIsSlow := e.loses.overlap(a, b) || e.slowed.overlap(a, b)
	return memberIsSlow || leaderIsSlow || e.elections(a, b) > 0 || e.writesStopped(a, b)
}

// leaderHasSlowDisk reports whether a fault slowed the disk of a member that led during span. A leader
// keeps its role with writes of up to 150 ms, which can make a follower answer PENDING. See "A leader
// with a slow disk" in lookupd/DESIGN.md.
func (e *evidence) leaderHasSlowDisk(span interval) bool {
	return slices.ContainsFunc(e.run.Faults, func(f Fault) bool {
		slow := f.Kind == "slow_fsync" && intervals{f.lasted()}.overlap(span.from, span.to)
		return slow && slices.ContainsFunc(f.Targets(), func(n string) bool { return e.led(n, span) })
	})
}

// writesStopped reports whether the time from a to b overlaps a write outage that lasted at least
// closesAfter and occurred during a fault or its Aftermath.
func (e *evidence) writesStopped(a, b time.Duration) bool {
	broken := func(i interval) bool {
		return slices.ContainsFunc(e.run.Faults, func(f Fault) bool {
			l := f.lasted()
			return l.from <= i.to && (l.to == never || i.from <= l.to+Aftermath)
		})
	}
	return slices.ContainsFunc(e.standstill, func(i interval) bool {
		return i.from <= b && a <= i.to && i.to-i.from >= closesAfter && broken(i)
	})
}
