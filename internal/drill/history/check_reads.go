package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

const (
	// tolerance is how much a member may understate its data age. Clock skew needs no
	// allowance: ages are compared on one clock, and X-Nsq-Stale-Ms is rounded up.
	tolerance = time.Millisecond

	// A member that has heard from the leader within contact must be no staler than
	// replication. There are two exceptions, in which only X-Nsq-Stale-Ms counts. A member that
	// has just had a fault may be in contact while it is still catching up. And when the
	// leader's packets are lost, heartbeats can arrive while an entry waits for TCP
	// retransmission, which takes at least 200 ms each time.
	contact     = 500 * time.Millisecond
	replication = 250 * time.Millisecond
)

// checkReads checks lookups in the default mode.
func checkReads(e *evidence) []*finding {
	honest := newFinding("reads/honest-age", true, "A default lookup is never staler than its X-Nsq-Stale-Ms header reports.")
	fresh := newFinding("reads/bounded-age", false,
		"A default lookup includes every registration acknowledged at least 250 ms earlier, "+
			"provided that the member is in contact with the leader and no fault affects the member or the leader's packets.")
	fresh.Bound = seconds(replication)
	monotonic := newFinding("reads/monotonic", true, "The index in a member's responses never decreases, even across restarts.")
	equal := newFinding("reads/equal-index", true, "Responses with the same index have the same content.")
	all := []*finding{honest, fresh, monotonic, equal}

	if !e.ours {
		for _, f := range all {
			f.untested = "upstream NSQ responses have no age or index"
		}
		return all
	}

	var oldest spread
	reads := 0
	for _, t := range e.topics {
		reads += len(t.local)
		present := t.present
		for producer, ps := range present {
			for _, p := range ps {
				if p.from < never {
					e.age(t, producer, p, honest, fresh, &oldest)
				}
			}
		}
		e.checkProducerAges(t, honest)
		e.sameIndex(t, equal)
	}

	honest.setEvidence("%d default lookups", reads)
	fresh.setEvidence("%d default lookups", reads)
	fresh.Observed = "age of omitted registrations: " + oldest.String()
	if len(oldest.values) == 0 {
		fresh.Observed = "no response was too stale"
	}
	e.monotonic(monotonic)
	return all
}

// age checks that every default lookup during p lists the producer if the response claims to be
// newer than the registration (honest), or if the member is in contact with the leader and has
// had time to replicate it (fresh). A tombstone may expire late, so its expiry counts from the first
// consistent lookup that shows it on the same member.
func (e *evidence) age(t *topic, producer string, p *presence, honest, fresh *finding, oldest *spread) {
	expired := make(map[string]time.Duration) // by member
	if p.again {
		for _, l := range slices.Backward(after(t.consistent, p.from)) {
			if l.Answer.shows(producer) {
				expired[l.Node] = l.Return
			}
		}
	}

	for _, l := range after(t.local, p.from) {
		if l.Call >= p.until {
			break
		}
		from := p.from
		if p.again {
			from = cmp.Or(expired[l.Node], never)
		}
		if l.Call <= from || l.Return >= p.until || e.leftMember(t, producer, l) {
			continue
		}

		shown := l.Answer.shows(producer)
		since := l.Call - from
		stale := time.Duration(l.Answer.StaleMS) * time.Millisecond
		// The age covers only acknowledged writes. A follower can apply and show another one before the
		// leader has applied it.
		if p.register.Outcome == Done && stale >= 0 && since > stale+tolerance {
			honest.seen++
			if !shown {
				honest.violate("staler than reported: %s reported an age of %v at %s, "+
					"but omitted %s from topic %s, acknowledged %s earlier",
					l.Node, stale, seconds(l.Call), producer, t.name, seconds(since))
			}
		}

		heard := time.Duration(l.Answer.ContactMS) * time.Millisecond
		inContact := heard >= 0 && heard <= contact && l.Answer.KnownLeader
		if !inContact || since <= replication+tolerance {
			continue
		}
		mayCatchUp := e.hit[l.Node].overlap(l.Call-2*Aftermath, l.Return)
		mayAwaitRetransmission := e.loses.overlap(l.Call-2*Aftermath, l.Return)
		if mayCatchUp || mayAwaitRetransmission {
			continue
		}
		if shown || !e.leaderOut(interval{l.Call - heard, l.Return}) {
			fresh.seen++
			if !shown {
				oldest.add(since)
				fresh.miss(e.starvedPast(interval{from, l.Call}, replication),
					"too stale: %s had leader contact %v earlier, but omitted %s from topic %s at %s, acknowledged %s earlier",
					l.Node, heard, producer, t.name, seconds(l.Call), seconds(since))
			}
		}
	}
}

// leaderOut reports whether a member that led during span could not take part in the cluster at that
// time. Its followers then lack its last commits, although they have not yet noticed the failure.
func (e *evidence) leaderOut(span interval) bool {
	for node, out := range e.out {
		if out.overlap(span.from, span.to) && e.led(node, span) {
			return true
		}
	}
	return false
}

// checkProducerAges checks that every producer in a default lookup of t could have been present at
// some time within the data age that the lookup reports. A removal may be late, so it counts only
// from the first consistent lookup that shows it. registry/no-phantom checks its deadline.
func (e *evidence) checkProducerAges(t *topic, honest *finding) {
	removalOf := e.removals(t)
	for _, l := range t.local {
		oldest := time.Duration(0)
		if l.Answer.StaleMS >= 0 {
			oldest = max(0, l.Call-time.Duration(l.Answer.StaleMS)*time.Millisecond-tolerance)
		}
		for _, producer := range l.Answer.Producers {
			honest.seen++
			ps := t.present[producer]
			if ps.allowed(oldest, l.Return) {
				continue
			}
			if p := ps.awaitingRemoval(oldest, l.Return); p == nil || removalOf(p).seen < oldest {
				honest.violate("staler than reported: the reported age was %d ms, but %s",
					l.Answer.StaleMS, phantomMessage(t, l, producer, ps))
			}
		}
	}
}

// sameIndex checks that responses with the same index are equal. It skips topics with
// tombstones, which expire without changing the index. It also skips responses with uncommitted
// state, which their index does not describe.
func (e *evidence) sameIndex(t *topic, equal *finding) {
	if t.tombstoned {
		return
	}
	first := make(map[epochNumber]*Op)
	for _, lookups := range [][]*Op{t.consistent, t.local} {
		for _, l := range lookups {
			if l.Answer.Index == 0 || l.Answer.Uncommitted {
				continue
			}
			now := asOf(e.rollbacks, l.Call, l.Answer.Index)
			other := first[now]
			if other == nil {
				first[now] = l
				continue
			}
			equal.seen++
			if !l.Answer.same(other.Answer) {
				equal.violate("diverged: %s and %s differ for topic %s at index %d", other, l, t.name, l.Answer.Index)
			}
		}
	}
	equal.setEvidence("%d pairs of responses", equal.seen)
}

func (a *Answer) same(b *Answer) bool {
	return a.Known == b.Known && slices.Equal(a.Channels, b.Channels) && slices.Equal(a.Producers, b.Producers)
}

// answeredBeforeReady reports whether the member lost its data after the lookup before, and answered l
// before it was ready again: without any committed state, or with the part that it had fetched. The
// description of X-Nsq-Index in docs/reference/nsqlookupd.md allows a lower index then.
func (e *evidence) answeredBeforeReady(l, before *Op) bool {
	if l.Answer.StaleMS >= 0 || !e.wiped(l.Node, Sample{At: before.Call}, Sample{At: l.Return}) {
		return false
	}
	if l.Answer.Index == 0 {
		return true
	}
	for _, s := range slices.Backward(e.run.Samples) {
		if s.Node == l.Node && s.Answered && s.At <= l.Call {
			return !s.Ready && s.At > before.Return
		}
	}
	return false
}

// monotonic checks that no response has a lower index than a response from the same member that
// returned before the lookup started.
func (e *evidence) monotonic(f *finding) {
	byNode := make(map[string][]*Op)
	for i := range e.run.Ops {
		if op := &e.run.Ops[i]; op.Kind == Lookup && op.Answer != nil { // index 0 is the empty registry
			byNode[op.Node] = append(byNode[op.Node], op)
		}
	}

	total := 0
	for _, node := range e.run.Header.Nodes {
		calls := byNode[node]
		returns := slices.Clone(calls)
		slices.SortStableFunc(returns, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
		var newest *Op
		over := 0
		for _, l := range calls {
			for ; returns[over].Return < l.Call; over++ {
				if newest == nil || returns[over].Answer.Index > newest.Answer.Index || e.nextRollback(newest.Call) <= returns[over].Call {
					newest = returns[over]
				}
			}

			f.seen++
			if newest != nil && l.Answer.Index < newest.Answer.Index &&
				e.nextRollback(newest.Call) > l.Return && !e.answeredBeforeReady(l, newest) {
				f.violate("index decreased: %s responded with index %d at %s, after index %d at %s",
					node, l.Answer.Index, seconds(l.Call), newest.Answer.Index, seconds(newest.Call))
			}
		}
		total += len(calls)
	}

	f.setEvidence("%s", fmt.Sprintf("%d responses from %d members", total, len(byNode)))
}
