package history

import (
	"fmt"
	"slices"
	"time"
)

// checkRegistry compares consistent lookups with the times at which each producer had to be
// listed and was allowed to be listed. This is Jepsen's set-full checker, extended to sets
// whose elements can leave and return. It finds three anomalies:
//
//	lost     acknowledged and never removed, but missing from the final reads
//	stale    omitted by a consistent lookup that started after it was acknowledged or observed
//	phantom  listed after its removal was acknowledged or due, or although its
//	         registration was refused or never sent
//
// A removal or a tombstone expiry that is only late is a missed bound; see arrival.
func checkRegistry(e *evidence) []*finding {
	lost := newFinding("registry/no-lost-registration", true, "No acknowledged registration is lost.")
	stale := newFinding("registry/no-stale-consistent-read", true,
		"A consistent lookup includes every registration that was acknowledged before the lookup started.")
	phantom := newFinding("registry/no-phantom", true,
		"An nsqd that has left is no longer listed: immediately after an acknowledged UNREGISTER, "+
			"within 2 s after it disconnects, and within the session grace period plus 2 s after its member is lost.")
	hidden := newFinding("registry/tombstone", true,
		"A tombstoned producer is hidden from the acknowledgement until 1 s before the tombstone expires, "+
			"or until the producer registers again.")
	back := newFinding("registry/tombstone-ends", true, "A live producer is listed again within 1 s after its tombstone expires.")
	all := []*finding{lost, stale, phantom, hidden, back}

	if !e.ours {
		for _, f := range all {
			f.untested = "upstream NSQ has no consistent reads"
		}
		return all
	}

	registrations, unread, reads, shown := 0, 0, 0, 0
	for _, t := range e.topics {
		reads += len(t.consistent)
		present := t.present
		for producer, ps := range present {
			for _, p := range ps {
				if p.from == never {
					continue
				}
				if p.again {
					e.checkListedAgain(t, producer, p, back)
					continue
				}
				registrations++
				e.checkListed(t, producer, p, lost, stale, &unread)
			}
		}

		for _, l := range t.consistent {
			shown += len(l.Answer.Producers)
		}
		e.checkPhantoms(t, phantom)
		for _, ps := range present {
			phantom.seen += ps.lookedForGone(t.consistent)
		}
		hideTombstoned(e, t, present, hidden)
	}

	for _, f := range []*finding{lost, stale} {
		f.setEvidence("%d acknowledged registrations, %d consistent lookups, %s that ended before any lookup",
			registrations, reads, numbered(unread, "registration"))
	}
	phantom.setEvidence("%d producers in %d consistent lookups; %s after a producer's removal deadline",
		shown, reads, numbered(phantom.seen, "lookup"))
	if phantom.seen == 0 {
		phantom.markInconclusive("no lookup was made after a producer's removal deadline")
	}
	hidden.setEvidence("%s while a tombstone was active", numbered(hidden.seen, "consistent lookup"))
	if hidden.seen == 0 {
		hidden.untested = "no lookup was made while a tombstone was active"
	}
	back.setEvidence("%s after a tombstone expired", numbered(back.seen, "consistent lookup"))
	if back.seen == 0 {
		back.untested = "no lookup was made for a live producer after its tombstone expired"
	}
	return all
}

// after returns the lookups that started after t. lookups must be sorted by Call.
func after(lookups []*Op, t time.Duration) []*Op {
	i, _ := slices.BinarySearchFunc(lookups, t, func(l *Op, t time.Duration) int {
		if l.Call <= t {
			return -1
		}
		return 1
	})
	return lookups[i:]
}

// checkListed checks that every consistent lookup during p lists the producer. It increments unread
// if p ended before any lookup.
func (e *evidence) checkListed(t *topic, producer string, p *presence, lost, stale *finding, unread *int) {
	quiet := e.run.Header.Quiet
	read, last := false, false
	for _, l := range after(t.consistent, p.from) {
		if l.Call >= p.until {
			break
		}
		if l.Return >= p.until {
			continue
		}

		read = true
		ended := quiet > 0 && l.Call >= quiet
		last = last || ended
		switch {
		case l.Answer.shows(producer):
		case ended:
			lost.violate("lost: %s of topic %s, registered at %s through %s, is missing from the final lookup at %s",
				producer, t.name, seconds(p.begin), p.register.Node, l.Node)
		default:
			stale.violate("stale: a "+ConsistentLookupTerm+" of %s at %s, started at %s, omitted %s, registered since %s",
				t.name, l.Node, seconds(l.Call), producer, seconds(p.from))
		}
		stale.seen++
	}

	if last {
		lost.seen++
	}
	switch {
	case p.until == never && !last && p.register.Outcome == Done:
		lost.markInconclusive("no final lookup checked %s of topic %s", producer, t.name)
	case !read:
		*unread++
	}
}

// checkPhantoms checks that every producer that a consistent lookup of t lists could have been
// present during that lookup.
func (e *evidence) checkPhantoms(t *topic, phantom *finding) {
	removalOf := e.removals(t)
	for _, l := range t.consistent {
		for _, producer := range l.Answer.Producers {
			ps := t.present[producer]
			if ps.allowed(l.Call, l.Return) {
				continue
			}
			if p := ps.awaitingRemoval(l.Call, l.Return); p != nil && removalOf(p).late(l) {
				phantom.miss(e.starvedChange(p.gone, l.Call), "late removal: %s", phantomMessage(t, l, producer, ps))
			} else {
				phantom.violate("phantom: %s", phantomMessage(t, l, producer, ps))
			}
		}
	}
}

// awaitingRemoval returns the presence with the latest removal deadline among those that began
// by time b and had no acknowledged removal before time a. It returns nil if there is none.
func (ps presences) awaitingRemoval(a, b time.Duration) (latest *presence) {
	for _, p := range ps {
		if p.begin <= b && a <= p.removed && (latest == nil || p.gone > latest.gone) {
			latest = p
		}
	}
	return latest
}

// removals returns removalOf for the presences of t, with a cache of its results.
func (e *evidence) removals(t *topic) func(*presence) arrival {
	cache := make(map[*presence]arrival)
	return func(p *presence) arrival {
		if _, ok := cache[p]; !ok {
			cache[p] = e.removalOf(t, p)
		}
		return cache[p]
	}
}

// removalOf returns when the removal of p became visible. It ignores the lookups that list the
// producer because of another presence.
func (e *evidence) removalOf(t *topic, p *presence) arrival {
	producer := p.session.producer
	omits := func(l *Op) bool { return !l.Answer.shows(producer) }
	lookups := slices.DeleteFunc(slices.Clone(after(t.consistent, p.gone)), func(l *Op) bool {
		return !omits(l) && t.present[producer].allowed(l.Call, l.Return)
	})
	return e.arrivalOf(lookups, p.gone, omits)
}

// phantomMessage returns a message that explains why l must not list producer.
func phantomMessage(t *topic, l *Op, producer string, ps presences) string {
	where := l.Node + " listed " + producer + " for topic " + t.name + " at " + seconds(l.Call) + ", "
	var gone *presence
	for _, p := range ps {
		if p.gone < l.Call {
			gone = p
		}
	}
	switch {
	case gone != nil:
		return where + "after its removal deadline at " + seconds(gone.gone)
	case len(ps) > 0:
		return where + "before it was registered at " + seconds(ps[0].begin)
	case t.refused[producer]:
		return where + "although its registration was refused"
	}
	return where + "although it never registered"
}

// hideTombstoned checks that consistent lookups omit tombstoned producers. A producer that
// registers again during its tombstone may be listed or omitted.
func hideTombstoned(e *evidence, t *topic, present map[string]presences, hidden *finding) {
	if !t.tombstoned || e.run.Header.Tombstone == 0 {
		return
	}
	for _, op := range t.ops {
		if op.Kind != Tombstone || op.Outcome != Done || op.Status >= 400 {
			continue
		}

		ps := present[op.Producer]
		until := min(op.Call+e.run.Header.Tombstone-time.Second, e.nextRollback(op.Call))
		for _, p := range ps {
			if !p.again && (p.begin > op.Call || p.from > op.Call) {
				until = min(until, max(p.begin, op.Call))
			}
		}

		for _, l := range after(t.consistent, op.Return) {
			if l.Return >= until {
				break
			}
			hidden.seen++
			if l.Answer.shows(op.Producer) {
				hidden.violate("tombstone ignored: %s listed %s for topic %s at %s, although it was tombstoned at %s",
					l.Node, op.Producer, t.name, seconds(l.Call), seconds(op.Return))
			}
		}
	}
}

// checkListedAgain checks that every consistent lookup during p lists the producer, whose
// tombstone has expired. Each member measures the lifetime of a tombstone on its own clock.
func (e *evidence) checkListedAgain(t *topic, producer string, p *presence, back *finding) {
	lists := func(l *Op) bool { return l.Answer.shows(producer) }
	e.expectOnEachMember(back, lookupsBetween(t.consistent, p.from, p.until), p.from, lists, func(l *Op) string {
		return fmt.Sprintf("hidden for too long: %s omitted %s from topic %s at %s, although its tombstone should have expired by %s",
			l.Node, producer, t.name, seconds(l.Call), seconds(p.from))
	})
}
