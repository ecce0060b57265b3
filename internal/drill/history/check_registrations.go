package history

import (
	"cmp"
	"slices"
	"time"
)

const (
	// maxRejectionTime is the longest time for which a member may reject nsqds continuously.
	maxRejectionTime = 5 * time.Second
	// minAttempts is the minimum number of consecutive failures for a violation. Two attempts
	// may both have coincided with an election.
	minAttempts = 3
	// maxAttemptGap is the longest gap between two failures of one streak on a member.
	maxAttemptGap = 2 * time.Second
)

// mild contains the fault kinds that at most slow a member down. It must still accept nsqds
// during them.
var mild = map[string]bool{"clock_jump": true, "delay": true, "reorder": true, "cramped": true}

// checkRegistrations checks that a member does not reject nsqds for long while it can take part
// in the cluster and the leader does not change. A streak that includes a timeout or a PENDING
// response is a missed bound rather than a violation.
func checkRegistrations(e *evidence) []*finding {
	in := newAvailabilityFinding("available/registrations",
		"While there is a quorum, a member that is up and not partitioned accepts connections and registrations from nsqds, "+
			"except during a reconnect storm.")
	in.Bound = seconds(maxRejectionTime) + " of consecutive failures"
	e.checkFailureStreaks(in, e.rejectionAllowed())
	return []*finding{in}
}

// rejectionAllowed returns, for each member, the intervals in which it may reject nsqds without
// limit.
func (e *evidence) rejectionAllowed() map[string]intervals {
	all := make(map[string][]interval)
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		if mild[f.Kind] {
			continue
		}
		if f.Kind == storm { // the storm's own drill checks how long registration takes
			for _, node := range f.Targets() {
				all[node] = append(all[node], interval{f.Begin, cmp.Or(f.End, never)})
			}
			continue
		}
		for _, node := range slices.Concat(f.Targets(), e.cutOff(f)) {
			all[node] = append(all[node], f.lasted())
		}
	}

	closed := make(map[string]intervals)
	for _, node := range e.run.Header.Nodes {
		if e.ours { // upstream nsqlookupds do not depend on each other
			all[node] = slices.Concat(all[node], e.noQuorum, e.loses)
		}
		closed[node] = merge(all[node])
	}
	return closed
}

// A failureStreak is a streak of failed connections or registrations.
type failureStreak struct {
	first, last *Op
	tries       int
	slow        bool // an attempt timed out or received PENDING
}

// continues reports whether the failed op continues the streak: since its start, the leader has
// not changed and no interval of closed has occurred. If all is set, the streak covers all
// nsqds of a member, and a gap above maxAttemptGap also ends it. Some nsqd always retries sooner,
// unless the whole machine was paused.
func (s *failureStreak) continues(e *evidence, op *Op, closed intervals, all bool) bool {
	from := s.first.Call
	return !closed.overlap(from, op.Return) && !e.changedLeader(from, op.Return) && (!all || op.Call-s.last.Return <= maxAttemptGap)
}

// checkFailureStreaks checks the streaks of failures on each member, both across all nsqds and for each
// nsqd.
func (e *evidence) checkFailureStreaks(f *finding, closed map[string]intervals) {
	var tries []*Op
	for i := range e.run.Ops {
		if op := &e.run.Ops[i]; op.Kind == Connect || op.Kind == Register {
			tries = append(tries, op)
		}
	}
	slices.SortStableFunc(tries, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })

	rows := make(map[[2]string]*failureStreak) // by member and producer; "": all producers
	failed := 0
	longest := time.Duration(0)
	for _, op := range tries {
		if closed[op.Node].overlap(op.Call, op.Return) {
			continue
		}
		f.seen++
		if op.Outcome != Done {
			failed++
		}
		for _, who := range []string{"", op.Producer} {
			key := [2]string{op.Node, who}
			row := rows[key]
			switch {
			case op.Outcome == Done && op.Kind == Connect && who != "":
				continue // connected, but not yet registered
			case op.Outcome == Done:
				delete(rows, key)
				continue
			case row == nil || !row.continues(e, op, closed[op.Node], who == ""):
				rows[key] = &failureStreak{first: op, last: op, tries: 1, slow: !op.failedFast()}
				continue
			}

			row.last = op
			row.tries++
			row.slow = row.slow || !op.failedFast()
			lasted := op.Return - row.first.Call
			longest = max(longest, lasted)
			if lasted <= maxRejectionTime || row.tries < minAttempts {
				continue
			}

			what := "registrations rejected: " + op.Node + " rejected"
			if row.slow {
				what = "slow: " + op.Node + " did not acknowledge"
			}
			streak := interval{row.first.Call, op.Return}
			f.exceed(row.slow || e.saturatedLive(streak) != nil, e.starvedTimeout(streak),
				"%s %s in %d consecutive attempts from %s to %s; the last was %s: %s%s",
				what, cmp.Or(who, "every nsqd"), row.tries, seconds(row.first.Call), seconds(op.Return),
				op, op.Error, during(e.run, row.first.Call, op.Return))
			delete(rows, key) // a streak that continues is reported again
		}
	}

	f.setEvidence("%d connections and registrations, of which %d failed", f.seen, failed)
	f.Observed = "at most " + seconds(longest) + " of consecutive failures"
}

// changedLeader reports whether a new leader or term was observed after a and no later than b.
func (e *evidence) changedLeader(a, b time.Duration) bool {
	return slices.ContainsFunc(e.leaders, func(c leaderChange) bool { return a < c.at && c.at <= b })
}
