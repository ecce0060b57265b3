package report

import (
	"cmp"
	"slices"

	"nsqraft/internal/drill/history"
)

// ran reports whether the run injected a fault of the named drill.
func (j *JSON) ran(drill string) bool {
	return slices.ContainsFunc(j.Drills, func(d Drill) bool { return d.Name == drill })
}

// inCommonWith returns the measurements of r in the drills that other also made. Upstream NSQ can run
// only some of the drills, so the totals of two runs are not comparable. The result has only the fields
// that factParts reads. A call belongs to the last episode that began before it.
func (r *Report) inCommonWith(other *Report) *JSON {
	j := r.document()
	onlyHere := func(drill string) bool { return !other.document().ran(drill) }
	common := &JSON{Drills: slices.DeleteFunc(slices.Clone(j.Drills), func(d Drill) bool { return onlyHere(d.Name) })}
	for _, d := range common.Drills {
		common.Missing.Lookups += d.LookupsLacking
		common.Missing.Empty += d.LookupsEmpty
		common.Missing.Longest = max(common.Missing.Longest, d.LackingFor)
	}

	firstOpAt := func(seconds float64) int {
		i, _ := slices.BinarySearchFunc(r.Run.Ops, seconds, func(op history.Op, t float64) int { return cmp.Compare(sec(op.Call), t) })
		return i
	}
	var ops []history.Op
	for i, ep := range j.Episodes {
		if onlyHere(ep.Drill) {
			continue
		}
		end := max(ep.Begin, j.Run.Length)
		if i+1 < len(j.Episodes) {
			end = j.Episodes[i+1].Begin
		}
		common.Episodes = append(common.Episodes, ep)
		common.Run.Length += end - ep.Begin
		ops = append(ops, r.Run.Ops[firstOpAt(ep.Begin):firstOpAt(end)]...)
	}
	common.Calls = callsOf(&history.Run{Ops: ops}, newOutages(r.Run))
	return common
}
