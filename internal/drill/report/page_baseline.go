package report

import (
	"fmt"
	"slices"
	"strings"

	"nsqraft/internal/admin/format"
)

// A comparison holds the effects of one drill on clients of nsqraft and of upstream NSQ.
type comparison struct {
	Drill       string
	Targets     string // the targeted nodes; lists those of both runs if they differ
	Ours, Stock compared
}

// compared is one side of a comparison, formatted for display.
type compared struct {
	Lacking, LackingFor, Empty string
	Lookups, Writes            string
	Bad                        bool // some responses omitted a live nsqd
}

// comparisons returns a row for each drill that both runs made, sorted by name. j must have a
// baseline.
func comparisons(j *JSON) []comparison {
	stock := make(map[string]Drill)
	for _, d := range j.Baseline.Drills {
		stock[d.Name] = d
	}
	hit, stockHit := targetsOf(j), targetsOf(j.Baseline)
	var all []comparison
	for _, d := range j.Drills {
		s, ok := stock[d.Name]
		if !ok {
			continue
		}
		c := comparison{Drill: oneLine(d.Name), Targets: oneLine(hit[d.Name]), Ours: side(d), Stock: side(s)}
		if hit[d.Name] != stockHit[d.Name] {
			c.Targets += "; upstream: " + oneLine(stockHit[d.Name])
		}
		all = append(all, c)
	}
	return all
}

func side(d Drill) compared {
	return compared{
		Lacking: format.Integer(d.LookupsLacking), LackingFor: known(d.LackingFor), Empty: format.Integer(d.LookupsEmpty),
		Lookups: fmt.Sprintf("%s of %s", format.Integer(d.LookupsFailed), format.Integer(d.Lookups)),
		Writes:  short(d.WriteGap.Max), Bad: d.LookupsLacking > 0,
	}
}

// targetsOf returns the targets of each drill, keyed by drill name.
func targetsOf(j *JSON) map[string]string {
	seen := make(map[string][]string)
	for _, ep := range j.Episodes {
		if !slices.Contains(seen[ep.Drill], ep.Target) {
			seen[ep.Drill] = append(seen[ep.Drill], ep.Target)
		}
	}
	out := make(map[string]string)
	for drill, targets := range seen {
		out[drill] = listed(targets)
	}
	return out
}

// caveats returns the limitations of the comparison. j must have a baseline.
func caveats(j *JSON) []string {
	all := []string{
		"Both clusters had the same number of nsqlookupds and nsqds, the same load, and the same drills and targets. " +
			"Upstream NSQ has no leader, so a drill that targeted the nsqraft leader " +
			"targeted the upstream nsqlookupd of the same name.",
		"nsqraft acknowledges a write once a quorum has stored it. " +
			"Upstream NSQ acknowledges it on a single nsqlookupd, " +
			"so a successful upstream write shows only that one nsqlookupd was up.",
		"An upstream nsqlookupd is expected to list only the nsqds connected to it. " +
			"An nsqraft member is expected to list all nsqds. " +
			"In both runs, a connection that an nsqd closes because the nsqlookupd is paused or unreachable " +
			"does not count until the nsqd registers again, since it depends on when the nsqd sends its PING.",
		"After each drill, upstream NSQ gets up to a minute for its nsqds to reconnect, " +
			"so that one drill does not affect the results of the next. " +
			"nsqraft gets such time only after a rollback of the registry.",
		"Upstream NSQ has no consistent lookups, and its responses have no index or age, " +
			"so the invariants that depend on them were not tested. " +
			"Behaviour that upstream does not guarantee is measured here, but is not a violation.",
		"A waiting time counts as worse if it exceeds both its bound and upstream’s time. " +
			"The time without a committed write is not rated, because upstream NSQ commits nothing. " +
			"Lookups at a restarted member are not counted until the cluster is healthy: " +
			"without a quorum the member responds with 503 until --serve-stale-after, " +
			"while upstream responds immediately from an empty registry.",
		"Upstream nsqlookupds have no connections to each other and no data on disk. " +
			"In the upstream run, a partition or a slow disk has no effect, and the rest of the drill is the same.",
	}

	if n := len(j.Baseline.Run.Skipped); n > 0 {
		names := make([]string, 0, n)
		for _, p := range pairs(j.Baseline.Run.Skipped) {
			names = append(names, p.Name)
		}
		all = append(all, fmt.Sprintf("These drills were skipped for upstream NSQ, whose nsqlookupds have no peers and no storage: %s.",
			strings.Join(names, ", ")))
	}
	return all
}
