package history

import (
	"slices"
	"time"
)

// ConnectedWithin is the time within which each member of a connected majority must commit writes
// and serve consistent reads again, whatever happens to the other links.
const ConnectedWithin = 5 * time.Second

// breaksLinks contains the fault kinds that break some of a member's connections, but let its
// heartbeats through.
var breaksLinks = map[string]bool{"inbound": true, "one_way": true, "black_hole": true}

// connected returns the members that belong to a fully connected majority during ep. If only the
// link between two members is broken, each of them forms a majority with the others.
func (e *evidence) connected(ep *episode) []string {
	return slices.DeleteFunc(slices.Clone(e.run.Header.Nodes), func(node string) bool {
		return slices.ContainsFunc(ep.faults, func(f *Fault) bool { return f.hits(node) && f.stopsPart() })
	})
}

// eachMember checks that no member of a connected majority goes longer than limit without an
// acknowledged write, or without a consistent read. The write outage of a drill does not show
// this, because a write on any surviving member ends it.
func (e *evidence) eachMember(name string, limit time.Duration, episodes []measuredEpisode) *finding {
	each := newFinding("drill/"+name+"/members", false, "Each member of a connected majority commits writes and serves consistent reads.")
	services := []struct {
		name string
		is   func(*Op) bool
	}{
		{"write", (*Op).Writes},
		{"consistent read", func(op *Op) bool { return op.Kind == Lookup && op.Consistent }},
	}

	var outages spread
	for _, ep := range episodes {
		if !ep.verified || ep.end == 0 {
			each.markInconclusive("%s had no observable effect, or was not undone", ep)
			continue
		}
		for _, node := range e.connected(ep.episode) {
			for _, service := range services {
				gaps, tried := e.withoutSuccess(interval{ep.begin, ep.end}, func(op *Op) bool { return op.Node == node && service.is(op) })
				if tried == 0 {
					each.markInconclusive("%s: no %s was attempted on %s", ep, service.name, node)
					continue
				}

				each.seen++
				outage := e.longest(gaps)
				outages.add(outage)
				if outage > limit {
					starved := e.starvedOutages(gaps, limit)
					if e.longest(gaps[len(gaps)-1:]) > limit {
						starved = nil // the member never recovered during the fault
					}
					each.miss(starved, "slow: %s: no %s succeeded on %s for %s", ep, service.name, node, seconds(outage))
				}
			}
		}
	}

	each.Observed = outages.String()
	each.setEvidence("ran %s%s", numbered(len(episodes), "time"), e.pauseNote())
	e.setBound(each, true, bound(limit))
	return each
}

// withoutSuccess divides span at each success of a selected call. It also returns
// the number of selected calls that started in span.
func (e *evidence) withoutSuccess(span interval, selected func(*Op) bool) (gaps []interval, tried int) {
	successes := []time.Duration{span.from, span.to}
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		if op.Call < span.from || op.Call > span.to || !selected(op) {
			continue
		}
		tried++
		if op.Outcome == Done && op.Return < span.to {
			successes = append(successes, op.Return)
		}
	}
	slices.Sort(successes)
	for i := 1; i < len(successes); i++ {
		gaps = append(gaps, interval{successes[i-1], successes[i]})
	}
	return gaps, tried
}

// longest returns the length of the longest of spans, excluding machine pauses.
func (e *evidence) longest(spans []interval) (d time.Duration) {
	for _, span := range spans {
		d = max(d, e.elapsedWithoutPauses(span.from, span.to))
	}
	return d
}
