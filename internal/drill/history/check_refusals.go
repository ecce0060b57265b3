package history

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	// A busy machine can close an idle connection just as the client uses it. Connection
	// failures therefore count as refusals only if minDrops of them occur on one daemon
	// within dropWindow.
	minDrops   = 3
	dropWindow = 10 * time.Second

	// currentFor is how long a member cannot be lagging after it was known to be up to date. A
	// member returns 503 for an unknown topic only after it has lagged for 2 s.
	currentFor = time.Second

	// replicationOption appears in nsqd's response if a message was queued but not replicated,
	// for example because the replica was too slow. The response has no error code of its own.
	replicationOption = "--copies-required"
)

// A cause classifies the result of a call.
type cause int

const (
	tolerated cause = iota // the call succeeded, or a fault or slowness explains its failure
	rejected               // the daemon returned an error response
	dropped                // the connection was refused or closed before any timeout
)

// failedFast reports whether op failed sooner than any timeout of a client or daemon expires.
// A PENDING response is not such a failure.
func (op *Op) failedFast() bool { return !op.accepted() && op.Return-op.Call < closesAfter }

// checkRefusals checks that daemons without a fault do not refuse requests. Unlike the other
// invariants about failed requests, it tolerates everything that a correct but slow daemon
// does, so a failure is Violated rather than Missed.
func checkRefusals(e *evidence) []*finding {
	f := newAvailabilityFinding("available/no-refusals",
		"A daemon that no fault affects never refuses a request: "+
			"only timeouts are tolerated, and failed writes and consistent lookups while the quorum is not healthy.")
	f.Bound = "0 refusals"

	exempt := e.rejectionAllowed()
	storms := e.storms()
	h := &e.run.Header
	drops := make(map[string][]*Op) // by daemon
	refuse := func(op *Op) {
		busy := e.saturatedLive(interval{op.Call, op.Return})
		f.exceed(busy != nil, busy, "refused: %s: %s%s", op, op.Error, during(e.run, op.Call, op.Return))
	}

	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		if storms.overlap(op.Call, op.Return) || (h.Interrupted && op.Return >= h.Length-reconnected) {
			continue
		}
		c, checked := e.classify(op, exempt[op.Node])
		if !checked {
			continue
		}
		f.seen++
		switch {
		case c == rejected:
			refuse(op)
		case c == dropped && !h.Interrupted && h.Ended == "": // otherwise nsqdrill may have cancelled the call
			drops[op.Node] = append(drops[op.Node], op)
		}
	}

	for _, node := range slices.Concat(h.Nodes, h.NSQDs) {
		for _, op := range repeatedDrops(drops[node]) {
			refuse(op)
		}
	}

	if f.seen == 0 {
		f.untested = "no request was sent to a daemon without a fault"
	}
	f.setEvidence("%d requests to daemons without a fault", f.seen)
	f.Observed = numbered(f.violations, "refusal")
	return []*finding{f}
}

// classify returns the cause of op's result. checked is false if the drill does not promise
// that op is served. exempt contains the intervals in which op's member may reject nsqds.
func (e *evidence) classify(op *Op, exempt intervals) (c cause, checked bool) {
	switch op.Kind {
	case Publish:
		return publishCause(op), !e.publishExempt(op)
	case Lookup, CreateTopic, CreateChannel, DeleteTopic, DeleteChannel, Tombstone:
		reachable := e.reachable(op.Node, op.Call, op.Return)
		if op.Kind == Lookup && !op.Consistent {
			return e.lookupCause(op), reachable
		}
		return e.quorumCause(op), reachable && slices.Contains(e.run.Header.Nodes, op.Node) && !exempt.overlap(op.Call, op.Return)
	case Connect, Ping, Register, Unregister:
		// A slow member responds with PENDING or closes the connection, but never with an error.
		if op.Outcome == Refused && (op.Kind != Connect || op.Dialed > 0) {
			c = rejected
		}
		return c, !exempt.overlap(op.Call, op.Return)
	case Lost:
		s := e.sessions[op.Session]
		return e.lossCause(s, op.Return), !exempt.overlap(s.first, op.Return) && !e.sessionLossTolerated(s, op.Return)
	}
	return tolerated, false
}

// publishCause classifies the result of a publish by TCP or HTTP.
func publishCause(op *Op) cause {
	switch {
	case op.Outcome == Done, strings.Contains(op.Error, replicationOption):
		return tolerated
	case op.Status > http.StatusOK, strings.HasPrefix(op.Error, "E_"): // an error frame starts with its code
		return rejected
	case op.failedFast():
		return dropped
	}
	return tolerated
}

// lookupCause classifies the result of a default lookup. A 503 is tolerated unless the member
// was up to date just before and has not restarted since, because a member that is starting or
// lagging must return it.
func (e *evidence) lookupCause(op *Op) cause {
	switch {
	case op.Outcome == Done:
		return tolerated
	case op.Status == http.StatusServiceUnavailable:
		if e.wasCurrent(op) {
			return rejected
		}
	case op.Status > http.StatusOK:
		return rejected
	case op.failedFast():
		return dropped
	}
	return tolerated
}

// wasCurrent reports whether op's member was up to date during all of op, and has not restarted
// just before. A member may catch up while its response is delayed.
func (e *evidence) wasCurrent(op *Op) bool {
	current, ok := e.current[op.Node].first(op.Return, op.Return)
	return ok && current.from <= op.Call && e.reachable(op.Node, op.Call-currentFor, op.Return)
}

// quorumCause classifies the result of an HTTP write or a consistent lookup. A member returns 503
// or 504 if it does not reach a quorum in time. These statuses are refusals only if they come
// before any timeout, from an up-to-date member, and not near an election or in a write outage.
func (e *evidence) quorumCause(op *Op) cause {
	switch {
	case op.Outcome == Done:
		return tolerated
	case op.Status == http.StatusServiceUnavailable, op.Status == http.StatusGatewayTimeout:
		election := e.changedLeader(op.Call-electedWithin, op.Return+electedWithin)
		if op.failedFast() && e.wasCurrent(op) && !election && !e.standstill.overlap(op.Call, op.Return) {
			return rejected
		}
	case op.Status > http.StatusOK:
		return rejected
	case op.failedFast():
		return dropped
	}
	return tolerated
}

// lossCause classifies the loss of s at t. The loss is tolerated if a command was delayed or
// discarded, writes had stopped or the leader changed.
func (e *evidence) lossCause(s *session, t time.Duration) cause {
	from := min(s.lastDone, max(0, t-2*deadline))
	delayed := s.late || s.waited >= closesAfter
	discarded := s.rejected <= t
	if delayed || discarded || e.standstill.overlap(from, t) || e.changedLeader(t-electedWithin, t+electedWithin) {
		return tolerated
	}
	return dropped
}

// currentMembers returns, for each member, the intervals in which the data age of an earlier
// default lookup proves that the member was ready and not lagging.
func currentMembers(run *Run) map[string]intervals {
	current := make(map[string][]interval)
	for i := range run.Ops {
		op := &run.Ops[i]
		if op.Kind != Lookup || op.Consistent || op.Answer == nil || op.Answer.StaleMS < 0 {
			continue
		}
		if until := op.Call - time.Duration(op.Answer.StaleMS)*time.Millisecond + currentFor; op.Return < until {
			current[op.Node] = append(current[op.Node], interval{op.Return, until})
		}
	}
	return mergeEach(current)
}

// repeatedDrops returns the connection failures of one daemon that complete a series of
// minDrops within dropWindow. The messages of a batch count as one failure. It modifies drops.
func repeatedDrops(drops []*Op) (repeated []*Op) {
	slices.SortStableFunc(drops, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
	drops = slices.CompactFunc(drops, func(a, b *Op) bool { return a.Kind == Publish && a.Call == b.Call })
	for i := minDrops - 1; i < len(drops); i++ {
		if drops[i].Return-drops[i-(minDrops-1)].Return <= dropWindow {
			repeated = append(repeated, drops[i])
		}
	}
	return repeated
}
