package history

import (
	"slices"
	"time"
)

// exitWatch is how long a member that has seen an nsqd exit ends that nsqd's sessions on failed members.
// Time without a leader does not count.
const exitWatch = 10 * time.Second

// mistakenExit returns the earliest time at which a member may have ended s, a session on a failed
// member, because it took a timeout of the same nsqd for an exit. It returns never if no member may have.
//
// A member tells a timeout from an exit by timing: an upstream nsqd behind a proxy closes within a second
// of the response, and an nsqraft nsqd reconnects at once. A stall of the proxy, the nsqd or the member
// defeats that, and the history does not show when the member saw the close. See "A member that sees an
// nsqd exit" in lookupd/DESIGN.md.
func (e *evidence) mistakenExit(s *session) time.Duration {
	earliest := never
	for _, other := range e.nsqds[s.producer] {
		call := other.timedOut
		if other == s || call == nil {
			continue
		}
		watched := interval{call.Return, e.afterStalls(call.Return, exitWatch)}
		for i := range e.run.Faults {
			f := &e.run.Faults[i]
			if span, ok := f.orphans(s); ok && span.from <= watched.to && watched.from <= span.to {
				earliest = min(earliest, max(span.from, watched.from))
			}
		}
	}
	return earliest
}

// orphans returns when s may have been the session of a failed member because of f. ok is false if f did
// not affect s.
func (f *Fault) orphans(s *session) (span interval, ok bool) {
	if f.kills(s.node) {
		return interval{f.Begin, never}, f.concerns(s)
	}
	return f.lasted(), f.hits(s.node) && f.stopsPart() && s.first <= f.lasted().to
}

// pausedWhileAnswering reports whether a pause may have stopped the member just after it had written its response to op.
// The member cannot know that the response had left, and so takes it for late. See "Sessions and leases" in
// lookupd/DESIGN.md.
func (e *evidence) pausedWhileAnswering(op *Op) bool {
	const preempted, transit = 10 * time.Millisecond, 50 * time.Millisecond // of the member, and of the response
	return slices.ContainsFunc(e.run.Faults, func(f Fault) bool {
		return f.Kind == "pause" && f.hits(op.Node) && f.Begin-preempted <= op.Return && op.Return <= max(f.Begin, f.Began)+transit
	})
}
