package report

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"time"

	"nsqraft/internal/drill/history"
)

// An episodeEffects computes the effects of episodes that package history does not measure.
type episodeEffects struct {
	run     *history.Run
	none    []window // without a leader
	samples []history.Sample
	lacking []time.Duration
}

// episode builds an Episode from fig, its faults and further measurements.
func (e *episodeEffects) episode(fig history.Figure) Episode {
	ep := Episode{
		Fault: fig.Fault, Faults: fig.Faults, Drill: fig.Drill, Verified: true,
		NewLeader: sec(fig.NewLeader), LeaderChanges: fig.LeaderChanges,
		Writes: fig.Writes, WriteGap: sec(fig.WriteGap), Recovery: sec(fig.Recovery),
		Lookups: fig.Lookups, LookupsFailed: fig.LookupsFailed, LookupGap: sec(fig.LookupGap), SessionsLost: fig.SessionsLost,
	}

	var targets []string
	lasted := window{from: -1}
	ended := time.Duration(0)
	healed := true
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		if !slices.Contains(fig.Faults, f.ID) {
			continue
		}
		for _, node := range f.Targets() {
			if !slices.Contains(targets, node) {
				targets = append(targets, node)
			}
		}
		if lasted.from < 0 {
			lasted.from = f.Begin
			ep.Kind = f.Kind
			ep.OldLeader = f.OldLeader
		}
		ep.Verified = ep.Verified && f.Verified
		ep.Note = cmp.Or(ep.Note, f.DisplayNote())
		ep.NewLeaderName = cmp.Or(f.NewLeader, ep.NewLeaderName)
		ended = max(ended, f.End)
		lasted.to = max(lasted.to, f.Healed)
		healed = healed && f.Healed > 0
	}

	slices.Sort(targets)
	ep.Target = strings.Join(targets, ",")
	ep.Begin = sec(lasted.from)
	ep.End = sec(ended)
	if healed {
		ep.Healed = sec(lasted.to)
		lasted.to += history.Aftermath
	} else {
		lasted.to = e.run.Header.Length
	}

	hit := func(node string) bool { return slices.Contains(targets, node) }
	someLeft := slices.ContainsFunc(e.run.Header.Nodes, func(node string) bool { return !hit(node) })
	survives := func(node string) bool { return !someLeft || !hit(node) }
	ep.NoLeader = sec(longestWithin(e.none, lasted))
	ep.Detected = sec(e.detected(ep.OldLeader, lasted, survives))
	if ep.NewLeader > 0 { // the sample may have waited for the old leader
		ep.Detected = min(ep.Detected, ep.NewLeader)
	}
	e.count(&ep, lasted, survives)
	return ep
}

// attributeOmissions attributes each lookup that omitted a live nsqd to the latest episode that
// started before its streak of omissions did. A member that has lost registrations may omit them
// long after it is otherwise healthy, even during later drills.
func (e *episodeEffects) attributeOmissions(episodes []Episode) {
	for i, d := range e.lacking {
		if d == 0 {
			continue
		}
		op := &e.run.Ops[i]
		since := min(op.Call, op.Return-d)
		next := sort.Search(len(episodes), func(k int) bool { return dur(episodes[k].Begin) > since })
		if next == 0 {
			continue
		}
		ep := &episodes[next-1]
		ep.LookupsLacking++
		if len(op.Answer.Producers) == 0 {
			ep.LookupsEmpty++
		}
		ep.LackingFor = max(ep.LackingFor, sec(d))
	}
}

// rollbackDrills returns the drills of j that rolled the registry back and have omissions.
func rollbackDrills(j *JSON) []Drill {
	return slices.DeleteFunc(slices.Clone(j.Drills), func(d Drill) bool {
		rollsBack := func(f Fault) bool { return f.Drill == d.Name && history.RollsBack(f.Kind) }
		return d.LookupsLacking == 0 || !slices.ContainsFunc(j.Faults, rollsBack)
	})
}

// detected returns the time from the start of lasted until a surviving member stopped reporting
// old as its leader. It returns 0 if none did.
func (e *episodeEffects) detected(old string, lasted window, survives func(string) bool) time.Duration {
	if old == "" {
		return 0
	}
	i, _ := slices.BinarySearchFunc(e.samples, lasted.from, func(s history.Sample, t time.Duration) int { return cmp.Compare(s.At, t) })
	for _, s := range e.samples[i:] {
		if s.At > lasted.to {
			return 0
		}
		if s.Answered && s.Node != old && survives(s.Node) && s.Leader != old {
			return s.At - lasted.from
		}
	}
	return 0
}

// count counts the failed writes and stale lookups on surviving members.
func (e *episodeEffects) count(ep *Episode, lasted window, survives func(string) bool) {
	i, _ := slices.BinarySearchFunc(e.run.Ops, lasted.from, byCall)
	for ; i < len(e.run.Ops) && e.run.Ops[i].Call <= lasted.to; i++ {
		op := &e.run.Ops[i]
		if !survives(op.Node) || !slices.Contains(e.run.Header.Nodes, op.Node) {
			continue
		}
		switch {
		case op.Outcome != history.Done && op.Writes():
			ep.WritesFailed++
		case op.Kind == history.Lookup && !op.Consistent && op.Outcome == history.Done && isStale(op):
			ep.StaleLookups++
		}
	}
}

func byCall(op history.Op, t time.Duration) int { return cmp.Compare(op.Call, t) }

// drillsOf aggregates the episodes of each drill.
func drillsOf(episodes []Episode) []Drill {
	byName := make(map[string][]Episode)
	for _, ep := range episodes {
		byName[ep.Drill] = append(byName[ep.Drill], ep)
	}

	drills := []Drill{}
	for name, all := range byName {
		d := Drill{Name: name, Times: len(all)}
		var gaps, none, leaders, recoveries, healing []time.Duration
		for _, ep := range all {
			gaps = append(gaps, dur(ep.WriteGap))
			none = addKnown(none, ep.NoLeader)
			leaders = addKnown(leaders, ep.NewLeader)
			recoveries = addKnown(recoveries, ep.Recovery)
			if ep.Healed > 0 && ep.End > 0 {
				healing = append(healing, max(0, dur(ep.Healed-ep.End)))
			}
			d.LeaderChanges = max(d.LeaderChanges, ep.LeaderChanges)
			d.LookupGap = max(d.LookupGap, ep.LookupGap)
			d.Writes += ep.Writes
			d.WritesFailed += ep.WritesFailed
			d.Lookups += ep.Lookups
			d.LookupsFailed += ep.LookupsFailed
			d.StaleLookups += ep.StaleLookups
			d.LookupsLacking += ep.LookupsLacking
			d.LookupsEmpty += ep.LookupsEmpty
			d.LackingFor = max(d.LackingFor, ep.LackingFor)
			d.SessionsLost += ep.SessionsLost
		}

		d.WriteGap = spread(gaps)
		d.NoLeader = spread(none)
		d.NewLeader = spread(leaders)
		d.Recovery = spread(recoveries)
		d.Healing = spread(healing)
		drills = append(drills, d)
	}
	slices.SortFunc(drills, func(a, b Drill) int { return strings.Compare(a.Name, b.Name) })
	return drills
}

func addKnown(all []time.Duration, seconds float64) []time.Duration {
	if seconds > 0 {
		all = append(all, dur(seconds))
	}
	return all
}
