package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// maxUnknownAge is the longest time for which a member may report an unknown data age while no fault
// is active. It is also the highest data age that counts as fresh.
const maxUnknownAge = 3 * time.Second

// maxLookupGap is the longest gap between two lookups of one streak. After a longer gap, the
// whole machine may have been paused.
const maxLookupGap = time.Second

// checkAge checks that members report their data age. Otherwise a member could evade
// reads/honest-age by always reporting an unknown age.
func checkAge(e *evidence) []*finding {
	known := newFinding("reads/age-known", false,
		"While no fault is active, no member reports an unknown data age, a data age above 3 s "+
			"or a loss of leader contact for more than 3 s.")
	known.Bound = seconds(maxUnknownAge)
	if !e.ours {
		known.untested = "upstream NSQ does not report the age of its responses"
		return []*finding{known}
	}

	calm := e.faultFreeIntervals()
	byNode := make(map[string][]*Op)
	for i := range e.run.Ops {
		if op := &e.run.Ops[i]; op.Kind == Lookup && !op.Consistent && op.Outcome == Done && op.Answer != nil {
			byNode[op.Node] = append(byNode[op.Node], op)
		}
	}

	var counts []string
	longest := time.Duration(0)
	for _, node := range e.run.Header.Nodes {
		seen, most := e.checkAgeStreaks(node, byNode[node], calm, known)
		longest = max(longest, most)
		counts = append(counts, fmt.Sprintf("%d on %s", seen, node))
		known.seen += seen
		if seen == 0 {
			known.markInconclusive("no lookup at %s was made 3 s or more after a fault had healed", node)
		}
	}

	known.setEvidence("default lookups made 3 s or more after a fault had healed: %s", strings.Join(counts, ", "))
	known.Observed = "at most " + seconds(longest) + " with an unknown or excessive data age"
	return []*finding{known}
}

// faultFreeIntervals returns the intervals without an active fault or reconnect storm.
func (e *evidence) faultFreeIntervals() intervals {
	var broken []interval
	for i := range e.run.Faults {
		broken = append(broken, e.run.Faults[i].lasted())
	}
	var calm intervals
	from := time.Duration(0)
	for _, b := range merge(broken) {
		if from < b.from {
			calm = append(calm, interval{from, b.from})
		}
		from = b.to
	}
	if from < never {
		calm = append(calm, interval{from, never})
	}
	return calm
}

// checkAgeStreaks records a violation in f for each streak of node's responses without a fresh age that
// lasts longer than maxUnknownAge within one calm interval. seen counts the lookups that were late
// enough in their interval to reveal such a streak. most is the length of the longest streak.
func (e *evidence) checkAgeStreaks(node string, lookups []*Op, calm intervals, f *finding) (seen int, most time.Duration) {
	lookups = slices.SortedStableFunc(slices.Values(lookups), func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
	var row interval // the current streak; to is 0 if the last response had a fresh age
	told := false    // the current streak has been reported
	for _, l := range lookups {
		now, ok := calm.first(l.Call, l.Call)
		if !ok || l.Return > now.to {
			row = interval{}
			continue
		}
		late := l.Call-now.from > maxUnknownAge
		if late {
			seen++
		}

		if l.Answer.hasAge() {
			row, told = interval{}, false
			continue
		}

		if row.to == 0 || row.from < now.from || l.Call-row.to > maxLookupGap {
			row, told = interval{from: l.Call}, false
		}
		row.to = l.Call
		most = max(most, l.Call-row.from)
		if l.Call-row.from > maxUnknownAge && !told {
			f.miss(e.starvedTimeout(row), "unknown or excessive age: %s has not reported fresh data since %s: "+
				"at %s it reported a data age of %d ms and its last leader contact %d ms earlier (-1 means unknown)",
				node, seconds(row.from), seconds(l.Call), l.Answer.StaleMS, l.Answer.ContactMS)
			told = true
		}
	}
	return seen, most
}

// hasAge reports whether the response has a known leader, and a data age and last leader
// contact of at most maxUnknownAge.
func (a *Answer) hasAge() bool {
	young := func(ms int64) bool { return ms >= 0 && time.Duration(ms)*time.Millisecond <= maxUnknownAge }
	return a.KnownLeader && young(a.StaleMS) && young(a.ContactMS)
}
