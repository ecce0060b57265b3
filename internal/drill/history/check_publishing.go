package history

import (
	"slices"
	"time"
)

// reconnected is the time after a fault of an nsqd within which its publishers have detected
// their broken connections.
const reconnected = 3 * time.Second

// checkPublishing checks that publishing depends only on the nsqd: faults of nsqlookupds must
// not affect publishers. Reconnect storms are exempt, because they can starve the whole machine
// of CPU.
func checkPublishing(e *evidence) []*finding {
	goes := newFinding("messages/publishing-goes-on", false,
		"Publishing to an nsqd never fails, "+
			"except during a fault of that nsqd or of a possible replica, or during a reconnect storm.")
	goes.Bound = "0 failures"

	storms := e.storms()
	published := 0
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		if op.Kind != Publish {
			continue
		}
		published++
		if e.publishExempt(op) || storms.overlap(op.Call, op.Return) {
			continue
		}

		goes.seen++
		if op.Outcome == Done {
			continue
		}
		if e.run.Header.Interrupted && op.Return >= e.run.Header.Length-reconnected {
			goes.markInconclusive("publishes failed when the run was interrupted")
			continue
		}
		goes.miss(e.starvedCall(op), "failed: %s: %s%s", op, op.Error, during(e.run, op.Call, op.Return))
	}

	if published == 0 {
		goes.untested = "nothing was published"
	}
	goes.setEvidence("%d messages published to nsqds without an active fault", goes.seen)
	goes.Observed = numbered(goes.violations+goes.starved, "failure")
	return []*finding{goes}
}

// storms returns the intervals of the reconnect storms.
func (e *evidence) storms() intervals {
	var all []interval
	for i := range e.run.Faults {
		if f := &e.run.Faults[i]; f.Kind == storm {
			all = append(all, f.lasted())
		}
	}
	return merge(all)
}

// publishExempt reports whether the publish op may fail because of a fault of its nsqd or of a
// possible replica.
func (e *evidence) publishExempt(op *Op) bool {
	needed := []string{op.Node}
	if h := &e.run.Header; h.Copies || h.Durability[op.Node].Replicated {
		needed = e.run.Header.NSQDs
	}
	return slices.ContainsFunc(needed, func(nsqd string) bool { return e.hit[nsqd].overlap(op.Call-reconnected, op.Return) })
}
