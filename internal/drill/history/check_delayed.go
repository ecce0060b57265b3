package history

import (
	"net/http"
	"slices"
)

// checkDelayedWrites checks that a deletion which timed out undoes no later creation. The linearizability check cannot
// show this, because it lets a write with an unknown outcome apply at any later time.
func checkDelayedWrites(e *evidence) []*finding {
	f := newFinding("registry/no-late-deletion", true,
		"A deletion that returned 504 does not remove a topic or channel that a client has created afterwards.")
	if slices.ContainsFunc(e.run.Faults, func(f Fault) bool { return f.Kind == "upgrade" }) {
		f.untested = "a member of version 0.12.0 or earlier does not guarantee this, and the upgrade may have started from one"
		return []*finding{f}
	}
	for _, t := range e.topics {
		t = e.beforeRollback(t)
		for _, op := range t.ops {
			if op.timedOut() && (op.Kind == DeleteTopic || op.Kind == DeleteChannel) && !ephemeral(t.name) && !ephemeral(op.Channel) {
				t.checkStaysCreated(op, f)
			}
		}
	}
	f.setEvidence("%s after the creation of a name whose deletion had timed out", numbered(f.seen, "consistent lookup"))
	if f.seen == 0 {
		f.untested = "no name was created again after its deletion had timed out"
	}
	return []*finding{f}
}

// timedOut reports whether a member has given up on op. If only the client has, the member may still read the request.
func (op *Op) timedOut() bool { return op.Status == http.StatusGatewayTimeout }

// checkStaysCreated checks the consistent lookups from the first acknowledged creation after a deletion that timed out,
// until the first call that may rightly delete the name.
func (t *topic) checkStaysCreated(deletion *Op, f *finding) {
	i := slices.IndexFunc(t.ops, func(op *Op) bool {
		creates := op.Kind == CreateTopic || op.Kind == CreateChannel
		return creates && op.Outcome == Done && op.Call > deletion.Return && deletion.deletes(op)
	})
	if i < 0 {
		return
	}
	creation, until := t.ops[i], never
	for _, op := range t.ops {
		endedBefore := (op.Outcome == Done || op.timedOut()) && op.Return < creation.Call
		if op.deletes(deletion) && op.Outcome != Refused && !endedBefore {
			until = min(until, op.Call)
		}
	}
	for _, l := range lookupsBetween(t.consistent, creation.Return, until) {
		f.seen++
		if !l.Answer.Known || (deletion.Kind == DeleteChannel && !slices.Contains(l.Answer.Channels, deletion.Channel)) {
			f.violate("creation undone at %s: consistent %s, although %s followed %s", seconds(l.Call), l, creation, deletion)
			return
		}
	}
}
