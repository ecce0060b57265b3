package history

import (
	"slices"

	"nsqraft/internal/version"
)

// firstWithFences is the first version whose members guarantee overlay/stays-deleted.
const firstWithFences = "1.3.0+raft.0.6.0"

// checkFences checks that committing a PENDING registration never undoes a later deletion. The
// linearizability check cannot show this, because it lets a PENDING command apply at any later time.
func checkFences(e *evidence) []*finding {
	f := newFinding("overlay/stays-deleted", true,
		"A topic or channel that is deleted after a PENDING registration stays deleted until a client creates it again.")
	// A stored history may have an upgrade from an earlier version, or lack the members' versions.
	h := &e.run.Header
	lacksFences := func(member string) bool { return version.Compare(h.Versions[member], firstWithFences) < 0 }
	if slices.ContainsFunc(e.run.Faults, func(f Fault) bool { return f.Kind == "upgrade" }) && slices.ContainsFunc(h.Nodes, lacksFences) {
		f.untested = "a member of version 0.5.0 or earlier does not guarantee this, and the upgrade may have started from one"
		return []*finding{f}
	}
	for _, t := range e.topics {
		t = e.beforeRollback(t)
		for _, op := range t.ops {
			if op.Outcome == Done && (op.Kind == DeleteTopic || op.Kind == DeleteChannel) {
				t.checkStaysDeleted(op, f)
			}
		}
	}
	f.setEvidence("%s after the deletion of a pending name", numbered(f.seen, "consistent lookup"))
	if f.seen == 0 {
		f.untested = "no pending name was deleted"
	}
	return []*finding{f}
}

// checkStaysDeleted checks the consistent lookups from an acknowledged deletion until the first
// call that may create the name again.
func (t *topic) checkStaysDeleted(deletion *Op, f *finding) {
	var pending *Op
	until := never
	for _, op := range t.ops {
		creates := op.Kind == Register || op.Kind == CreateTopic || op.Kind == CreateChannel
		switch {
		case !creates || !deletion.deletes(op):
		case !op.accepted() || op.Return >= deletion.Call:
			until = min(until, op.Call)
		case op.Pending:
			pending = op
		}
	}
	if pending == nil {
		return
	}
	for _, l := range lookupsBetween(t.consistent, deletion.Return, until) {
		f.seen++
		if l.Answer.Known && (deletion.Kind == DeleteTopic || slices.Contains(l.Answer.Channels, deletion.Channel)) {
			f.violate("deletion undone at %s: consistent %s, although %s followed %s", seconds(l.Call), l, deletion, pending)
			return
		}
	}
}
