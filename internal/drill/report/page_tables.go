package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/drill/history"
)

// A drillRow summarizes all repetitions of a drill: measurements, bounds and statuses.
type drillRow struct {
	Name                                       string
	Times                                      int
	Writes, Recovery, Leaders, Lookups         cell
	NoLeader, Healing                          Spread
	StaleLookups, LookupsLacking, SessionsLost string
}

// A cell is a measurement with the status and bound of its invariant.
type cell struct {
	mark
	Value string
	More  string // secondary text, such as p99 and maximum
	Bound string
}

// drillRows returns a row for each drill.
func drillRows(j *JSON) []drillRow {
	status := make(map[string]history.Claim)
	for _, c := range j.Claims {
		status[c.ID] = c
	}

	var rows []drillRow
	for _, d := range j.Drills {
		of := func(claim string) (mark, string) {
			c, ok := status["drill/"+d.Name+"/"+claim]
			if !ok {
				return statusMark(history.NotTested), ""
			}
			return statusMark(c.Status), formatMeasurement(c.Bound)
		}

		row := drillRow{
			Name: oneLine(d.Name), Times: d.Times, NoLeader: d.NoLeader, Healing: d.Healing,
			StaleLookups: format.Integer(d.StaleLookups), LookupsLacking: format.Integer(d.LookupsLacking),
			SessionsLost: format.Integer(d.SessionsLost),
		}
		row.Writes = durations(d.WriteGap)
		row.Writes.mark, row.Writes.Bound = of("writes")
		row.Recovery = durations(d.Recovery)
		row.Recovery.mark, row.Recovery.Bound = of("recovery")
		row.Leaders = cell{Value: format.Integer(d.LeaderChanges)}
		row.Leaders.mark, row.Leaders.Bound = of("leaders")
		if b, _ := history.BoundOf(d.Name); row.Leaders.mark == statusMark(history.Holds) && d.LeaderChanges > b.LeaderChanges {
			row.Leaders.More = "explained by the machine"
		}
		row.Lookups = cell{Value: format.Integer(d.LookupsFailed), More: "of " + format.Integer(d.Lookups)}
		row.Lookups.mark, _ = of("lookups")
		rows = append(rows, row)
	}
	return rows
}

// durations returns a cell with the median and the maximum of s, and its p99 if that is lower
// than the maximum.
func durations(s Spread) cell {
	switch s.Count {
	case 0:
		return cell{Value: noValue}
	case 1:
		return cell{Value: short(s.Max)}
	}
	more := "max " + short(s.Max)
	if s.P99 < s.Max {
		more = "p99 " + short(s.P99) + ", " + more
	}
	return cell{Value: short(s.P50), More: more}
}

// Text formats the spread as a short phrase.
func (s Spread) Text() string {
	c := durations(s)
	if c.More != "" {
		return c.Value + ", " + c.More
	}
	return c.Value
}

// A group is a titled set of related invariants.
type group struct {
	Name string
	Rows []claimRow
}

type claimRow struct {
	mark
	ID, Title, Bound, Observed, Evidence, Picture string
	Safety                                        bool
	Stock                                         *mark  // of the baseline
	StockNote                                     string // the baseline's observation
}

// groupNames maps the first part of an invariant's ID to the title of its group.
var groupNames = map[string]string{
	"record": "Validity of the run", "faults": "Validity of the run",
	"registry": "Registrations", "linear": "Linearizability", "reads": "Default lookups", "overlay": "Uncommitted state",
	"available": "Availability", "deadline": "Upstream nsqd timeouts", "cluster": "Cluster", "messages": "Messages",
}

// groups returns all invariants by group, except the bounds of single drills, which appear in
// the table of drills.
func groups(j *JSON) []group {
	stock := make(map[string]history.Claim)
	if j.Baseline != nil {
		for _, c := range j.Baseline.Claims {
			stock[c.ID] = c
		}
	}

	var all []group
	for _, c := range j.Claims {
		first, _, _ := strings.Cut(c.ID, "/")
		if first == "drill" {
			continue
		}

		name := cmp.Or(groupNames[first], oneLine(first))
		i := slices.IndexFunc(all, func(g group) bool { return g.Name == name })
		if i < 0 {
			i = len(all)
			all = append(all, group{Name: name})
		}

		row := claimRow{mark: statusMark(c.Status), ID: oneLine(c.ID), Title: oneLine(c.Title), Bound: formatMeasurement(c.Bound),
			Observed: formatMeasurement(c.Observed), Evidence: formatCounts(c.Evidence), Picture: c.Picture, Safety: c.Safety}
		if s, ok := stock[c.ID]; ok {
			m := statusMark(s.Status)
			row.Stock, row.StockNote = &m, formatMeasurement(s.Observed)
			if n := len(s.Violations); n > 0 && s.Observed == "" {
				row.StockNote = counted(n, "violation listed", "violations listed")
			}
		}
		all[i].Rows = append(all[i].Rows, row)
	}
	return all
}

// An episodeRow is an episode formatted for display.
type episodeRow struct {
	Fault                                                  int
	Drill, What, Begin, Lasted, Detected, NoLeader         string
	NewLeader, WriteGap, Writes, Lookups, Recovery, Healed string
	Stale, Lacking, Sessions                               int
	Verified                                               bool
	Note                                                   string
}

// episodeRows returns up to maxEpisodes rows in time order. It omits the least disruptive
// episodes, and returns their number.
func episodeRows(all []Episode) (rows []episodeRow, leftOut int) {
	if len(all) > maxEpisodes {
		leftOut = len(all) - maxEpisodes
		all = slices.Clone(all)
		slices.SortStableFunc(all, func(a, b Episode) int { return cmp.Compare(cost(b), cost(a)) })
		all = all[:maxEpisodes]
		slices.SortStableFunc(all, func(a, b Episode) int { return cmp.Compare(a.Begin, b.Begin) })
	}

	for _, ep := range all {
		row := episodeRow{
			Fault: ep.Fault, Drill: oneLine(ep.Drill), What: oneLine(ep.Kind + " " + ep.Target),
			Begin: at(ep.Begin), Lasted: "until the run ended",
			Detected: known(ep.Detected), NoLeader: known(ep.NoLeader), NewLeader: known(ep.NewLeader), WriteGap: short(ep.WriteGap),
			Writes:   fmt.Sprintf("%s of %s", format.Integer(ep.WritesFailed), format.Integer(ep.Writes)),
			Lookups:  fmt.Sprintf("%s of %s", format.Integer(ep.LookupsFailed), format.Integer(ep.Lookups)),
			Recovery: known(ep.Recovery), Healed: "did not recover",
			Stale: ep.StaleLookups, Lacking: ep.LookupsLacking, Sessions: ep.SessionsLost, Verified: ep.Verified, Note: oneLine(ep.Note),
		}

		if n := len(ep.Faults); n > 1 {
			row.What = fmt.Sprintf("%s, %d times", row.What, n)
		}
		if ep.NewLeaderName != "" && ep.NewLeader > 0 {
			row.NewLeader = fmt.Sprintf("%s, %s", oneLine(ep.NewLeaderName), row.NewLeader)
		}
		if ep.End > 0 {
			row.Lasted = short(ep.End - ep.Begin)
		}
		if ep.Healed > 0 {
			row.Healed = short(max(0, ep.Healed-ep.End))
		}
		rows = append(rows, row)
	}
	return rows, leftOut
}

// A callRow is a Calls formatted for display.
type callRow struct {
	Node, Class, Count, OK, Refused, Unknown, Failed, P50, P99, Max string
}

func callRows(j *JSON) []callRow {
	var rows []callRow
	for _, c := range j.Calls {
		rows = append(rows, callRow{
			Node: oneLine(c.Node), Class: oneLine(c.Class),
			Count: format.Integer(c.Count), OK: format.Integer(c.OK), Refused: format.Integer(c.Refused), Unknown: format.Integer(c.Unknown),
			Failed: format.Integer(c.Reachable), P50: known(c.Took.P50), P99: known(c.Took.P99), Max: known(c.Took.Max),
		})
	}
	return rows
}
