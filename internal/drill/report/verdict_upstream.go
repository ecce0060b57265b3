package report

import (
	"fmt"
	"slices"
	"strings"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/drill/history"
)

// A Result is one measure of availability or delivery, for nsqraft and for upstream NSQ.
type Result struct {
	Drill   string `json:"drill"` // "all drills" for a measure of the whole run
	Measure string `json:"measure"`
	Ours    string `json:"ours"`
	Stock   string `json:"stock"`
	Worse   bool   `json:"worse"`
}

// comparedClaims are the claims on delivery that apply to both systems.
var comparedClaims = []string{"messages/delivered", "messages/nothing-from-nowhere", "messages/publishing-goes-on"}

// versus compares the drills that both runs made. j is r's document and must have a baseline.
func versus(r *Report, j *JSON) (all []Result) {
	for _, d := range j.Drills {
		i := slices.IndexFunc(j.Baseline.Drills, func(s Drill) bool { return s.Name == d.Name })
		if i < 0 {
			continue
		}

		s := j.Baseline.Drills[i]
		name := oneLine(d.Name)
		stockProbes := worstProbes(r.Baseline.Run, d.Name)
		for _, p := range worstProbes(r.Run, d.Name) {
			if k := indexOfProbe(stockProbes, p.Name); k >= 0 {
				q := stockProbes[k]
				missed := p.Error != "" || p.End-p.Begin > p.Bound
				all = append(all, Result{name, oneLine(p.Name), probeText(p), probeText(q), missed && slower(p, q)})
			}
		}

		counts := func(measure string, ours, stock int) Result {
			return Result{name, measure, format.Integer(ours), format.Integer(stock), ours > stock}
		}
		all = append(all,
			counts("failed lookups", d.LookupsFailed, s.LookupsFailed),
			counts("answers without a live nsqd", d.LookupsLacking, s.LookupsLacking))
	}

	for _, c := range j.Claims {
		i := slices.IndexFunc(j.Baseline.Claims, func(s history.Claim) bool { return s.ID == c.ID })
		if i >= 0 && slices.Contains(comparedClaims, c.ID) {
			stock := j.Baseline.Claims[i].Status
			worse := severity(c.Status) >= severity(history.Missed) && severity(c.Status) > severity(stock)
			all = append(all, Result{"all drills", c.ID, string(c.Status), string(stock), worse})
		}
	}
	return all
}

// worstProbes returns the worst repetition of each probe of a drill.
func worstProbes(run *history.Run, drill string) (worst []history.Probe) {
	for _, f := range run.Faults {
		for _, p := range f.Probes {
			switch i := indexOfProbe(worst, p.Name); {
			case f.Drill != drill:
			case i < 0:
				worst = append(worst, p)
			case slower(p, worst[i]):
				worst[i] = p
			}
		}
	}
	return worst
}

func indexOfProbe(probes []history.Probe, name string) int {
	return slices.IndexFunc(probes, func(p history.Probe) bool { return p.Name == name })
}

// slower reports whether p waited longer than q. A probe without a result waited for ever.
func slower(p, q history.Probe) bool {
	return q.Error == "" && (p.Error != "" || p.End-p.Begin > q.End-q.Begin)
}

func probeText(p history.Probe) string {
	took := short(sec(p.End - p.Begin))
	if p.Error != "" {
		return "gave up after " + took
	}
	return took
}

// versusSentence states whether any result is worse than the baseline's. r must have one.
func (r *Report) versusSentence() string {
	results := r.document().Versus
	var worse []string
	for _, x := range results {
		if x.Worse {
			worse = append(worse, fmt.Sprintf("%s (%s)", x.Measure, x.Drill))
		}
	}
	incomplete := func(r *Report) bool { return r.Broken != "" || len(r.Run.Header.Failed) > 0 }
	switch {
	case len(worse) > 0:
		return fmt.Sprintf("WORSE than upstream NSQ in %d of %d availability and delivery results: %s.",
			len(worse), len(results), strings.Join(worse, "; "))
	case len(results) == 0 || incomplete(r) || incomplete(r.Baseline):
		return "The comparison with upstream NSQ is incomplete: a drill or a run did not finish."
	}
	return fmt.Sprintf("None of %d availability and delivery results is worse than upstream NSQ’s. "+
		"A waiting time within its bound counts as equal.", len(results))
}
