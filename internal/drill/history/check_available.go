package history

import (
	"fmt"
	"time"
)

// reachable reports whether node could be expected to answer a call made from a to b.
func (e *evidence) reachable(node string, a, b time.Duration) bool {
	return !e.down[node].overlap(a, b)
}

// checkAvailable checks that members that are up serve default lookups and list every live
// nsqd, regardless of faults on other members.
func checkAvailable(e *evidence) []*finding {
	answered := newFinding("available/lookups", false,
		"Lookups on surviving, reachable members never fail, "+
			"except that a lagging member returns 503 for a topic that it does not know.")
	answered.Bound = "0 failures"
	serves := newAvailabilityFinding("available/serves", "No surviving, reachable member fails all lookups for more than 1 s.")
	serves.Bound = "≤ " + seconds(maxLookupOutage)

	var longest lookupStreaks
	lastSlow := make(map[string]*Op) // by member: the last failed lookup that slowness explains
	failed := 0
	outages := 0
	unknown := 0
	lag := newLagEvidence(e.run)
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		if op.Kind != Lookup || op.Consistent || !e.reachable(op.Node, op.Call, op.Return) {
			continue
		}

		answered.seen++
		serves.seen++
		if op.Outcome == Done {
			longest.addSuccess(op)
			continue
		}
		if lag.explains(op) {
			unknown++
			continue
		}

		failed++
		if e.lookupCause(op) == tolerated {
			lastSlow[op.Node] = op
		}
		if since, out := longest.addFailure(op); out {
			outages++
			slow := lastSlow[op.Node] != nil && lastSlow[op.Node].Call >= since
			outage := interval{since, op.Return}
			serves.exceed(slow || e.saturatedLive(outage) != nil, e.starvedTimeout(outage),
				"outage: all lookups at %s failed from %s on, for more than %s: %s%s",
				op.Node, seconds(since), seconds(maxLookupOutage), op.Error, during(e.run, since, op.Return))
		}
		answered.miss(e.starvedCall(op), "failed: a lookup of %s at %s, started at %s, failed at %s: %s%s",
			op.Topic, op.Node, seconds(op.Call), seconds(op.Return), op.Error, during(e.run, op.Call, op.Return))
	}

	answered.setEvidence("%d default lookups on members that were up", answered.seen)
	if unknown > 0 {
		answered.Evidence += fmt.Sprintf("; a lagging member returned 503 for an unknown topic %s", numbered(unknown, "time"))
	}
	answered.Observed = numbered(failed, "failure")
	if failed > 0 {
		answered.Observed += fmt.Sprintf(", longest outage %s at %s", seconds(longest.gap), longest.node)
	}
	if len(e.forcing) > 0 {
		answered.Observed += ", apart from the restart by nsqctl cluster recover"
	}

	serves.setEvidence("%d default lookups on members that were up", serves.seen)
	serves.Observed = fmt.Sprintf("%s of more than %s", numbered(outages, "outage"), seconds(maxLookupOutage))
	return []*finding{answered, serves, e.checkLiveNSQDsListed()}
}

// maxLookupOutage is how long all of a member's lookups may fail. A longer streak is a violation if every
// lookup was refused, and otherwise a missed bound.
const maxLookupOutage = time.Second

// lookupStreaks tracks streaks of failed lookups on each member, and the longest streak.
type lookupStreaks struct {
	since    map[string]time.Duration // by member: start of the first failed lookup of the current streak
	reported map[string]bool          // members whose current streak has been reported as an outage
	gap      time.Duration
	node     string
}

// addFailure records a failed lookup and returns the start of its member's streak. out is true once for
// each streak, when the streak first exceeds maxLookupOutage.
func (s *lookupStreaks) addFailure(op *Op) (since time.Duration, out bool) {
	if s.since == nil {
		s.since = make(map[string]time.Duration)
		s.reported = make(map[string]bool)
	}
	since, ok := s.since[op.Node]
	if !ok {
		since = op.Call
		s.since[op.Node] = since
	}
	if gap := op.Return - since; gap > s.gap {
		s.gap, s.node = gap, op.Node
	}
	out = op.Call-since > maxLookupOutage && !s.reported[op.Node]
	s.reported[op.Node] = s.reported[op.Node] || out
	return since, out
}

// addSuccess records a successful lookup, which ends its member's streak unless the lookup started
// before the streak.
func (s *lookupStreaks) addSuccess(op *Op) {
	if since, ok := s.since[op.Node]; ok && op.Call >= since {
		if gap := op.Return - since; gap > s.gap {
			s.gap, s.node = gap, op.Node
		}
		delete(s.since, op.Node)
		delete(s.reported, op.Node)
	}
}

// during returns a message suffix that names the faults active at any time from a to b.
func during(run *Run, a, b time.Duration) string {
	s := ""
	for i := range run.Faults {
		f := &run.Faults[i]
		if l := f.lasted(); l.from <= b && a <= l.to {
			s += fmt.Sprintf(", during fault %d (%s of %s)", f.ID, f.Kind, f.Target)
		}
	}
	return s
}

// checkLiveNSQDsListed checks that a member that has listed an nsqd keeps listing it while the nsqd is
// live. An upstream nsqlookupd knows only its own sessions and forgets them when it stops, so
// its omissions are only counted, for comparison.
func (e *evidence) checkLiveNSQDsListed() *finding {
	kept := newFinding("available/never-loses-live-nsqd", true,
		"Once a surviving, reachable member has listed an nsqd, it keeps listing that nsqd until the session ends.")

	for _, t := range e.topics {
		present := t.present
		byNode := make(map[string][]*Op)
		for _, l := range t.local {
			byNode[l.Node] = append(byNode[l.Node], l)
		}
		for producer, ps := range present {
			for _, p := range ps {
				if p.from == never {
					continue
				}
				for node, lookups := range byNode {
					if !e.ours && node != p.session.node {
						continue
					}
					e.checkStaysListed(t, producer, p, p == ps[0], node, lookups, kept)
				}
			}
		}
	}

	kept.Observed = numbered(kept.violations, "lookup") + " omitted a live, previously listed nsqd"
	if len(e.rollbacks) > 0 {
		kept.Observed += ", apart from rollbacks of the registry"
	}
	kept.setEvidence("%d lookups checked for a live, previously listed nsqd", kept.seen)
	if !e.ours {
		kept.Observed = fmt.Sprintf("%d of %d lookups omitted a live, previously listed nsqd", kept.violations, kept.seen)
		e.setBound(kept, true, "")
	}
	return kept
}

// checkStaysListed checks that once a lookup on node has listed p's producer, all later lookups during p
// list it too. If p is not the producer's first presence, a stale response may list the
// producer because of an earlier one, and such a response does not count.
func (e *evidence) checkStaysListed(t *topic, producer string, p *presence, first bool, node string, lookups []*Op, kept *finding) {
	shownBy := never // return time of the first lookup that listed the producer
	for _, l := range after(lookups, p.from) {
		if l.Call >= p.until {
			return
		}
		if l.Return >= p.until || e.leftMember(t, producer, l) {
			continue
		}
		switch {
		case l.Answer.shows(producer):
			stale := time.Duration(l.Answer.StaleMS) * time.Millisecond
			newerThanRegistration := stale >= 0 && l.Call-stale > p.from
			if !e.ours || first || newerThanRegistration {
				shownBy = min(shownBy, l.Return)
			}
			kept.seen++
		case shownBy < l.Call && e.reachable(node, l.Call, l.Return):
			kept.seen++
			kept.violate("live nsqd omitted: %s omitted %s from topic %s at %s, but listed it at %s%s",
				node, producer, t.name, seconds(l.Call), seconds(shownBy), during(e.run, l.Call, l.Return))
		}
	}
}
