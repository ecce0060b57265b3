package web

import (
	"cmp"
	"fmt"
	"html/template"
	"math"
	"net/http"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/chart"
	"nsqraft/nsqadmin/internal/series"
)

type overview struct {
	Cards    []card
	Needs    problemList
	Notes    problemList
	Silenced string   // see countSilenced
	Least    float64  // minimum growth per second of the topics in Top
	Top      []ranked // by growth
	Busy     []ranked // by messages published
	Plots    []*chart.Plot
	Events   []*audit.Event
	Empty    bool          // there is no topic yet
	First    string        // the nsqd to publish a first message to
	Over     time.Duration // period over which growth is measured
}

// A problemList is the list of the problems, or of the notes, on the overview.
type problemList struct {
	Listed []backend.Problem
	Total  int
	All    []problemLocation // links to the pages that cover them all; nil if all are listed
}

// A problemLocation is a link to a page that lists objects with problems.
type problemLocation struct {
	Text, Page, Query string
}

// locationTexts names the pages of problemLocation.
var locationTexts = map[string]string{"topics": "topics", "channels": "channels", "nodes": "nsqds", "cluster": "the cluster", "lookup": "nsqlookupds"}

func newProblemList(problems []backend.Problem) problemList {
	list := problemList{Listed: problems[:min(len(problems), maxProblemsListed)], Total: len(problems)}
	if list.Unlisted() == 0 {
		return list
	}
	for _, p := range problems {
		path, query := p.List()
		if place := (problemLocation{locationTexts[path[0]], path[0], query}); !slices.Contains(list.All, place) {
			list.All = append(list.All, place)
		}
	}
	return list
}

// Unlisted returns the number of problems that are not in Listed.
func (l problemList) Unlisted() int { return l.Total - len(l.Listed) }

// countSilenced returns a text such as "2 silenced problems and 1 silenced note".
func countSilenced(known []backend.SilencedProblem) string {
	notes := len(filter(known, func(k backend.SilencedProblem) bool { return k.Level == backend.Notice }))
	var counts []string
	if problems := len(known) - notes; problems > 0 {
		counts = append(counts, format.Count(problems, "silenced problem"))
	}
	if notes > 0 {
		counts = append(counts, format.Count(notes, "silenced note"))
	}
	return format.List(counts)
}

// leastGrowth is the minimum growth, in messages/s, for the list of fastest-growing topics.
const leastGrowth = 0.5

// A card is a headline number on the overview page.
type card struct {
	Label, Value, Unit string
	Note               string        // below it
	Level              backend.Level // "": no health level
	Path               []string
}

// A ranked is a topic in a top-N list.
type ranked struct {
	*backend.TopicHealth
	Growth, Pub, Fin float64
	Spark            template.HTML
}

func (p *Pages) overview(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.src.View()
	verdict := p.src.Verdict(v)
	o := &overview{
		Cards: p.cards(v, verdict.NSQDs), Events: p.src.Events(10, nil), Empty: len(v.Topics) == 0,
		Plots: p.plots(series.Key{}, 10*time.Minute), Over: p.recordedSpan(backend.GrowthSpan), Least: leastGrowth,
		Needs: newProblemList(verdict.Problems), Notes: newProblemList(verdict.Notes), Silenced: countSilenced(verdict.Known),
	}
	o.First = "127.0.0.1:4151"
	if i := slices.IndexFunc(v.Nodes, func(n *clusterinfo.Node) bool { return n.State == clusterinfo.Up }); i >= 0 {
		o.First = v.Nodes[i].Address
	}
	o.Top = p.rank(verdict, 10, leastGrowth, series.Depth, "depth", func(t *backend.TopicHealth) float64 { return t.GrowthRate })
	o.Busy = p.rank(verdict, 8, 0.005, series.Published, "pub", func(t *backend.TopicHealth) float64 { return t.PublishRate })
	return &page{Template: "overview", Title: "Overview", Nav: "overview", JSON: "/api/overview", Data: o}, nil
}

// State returns the topic's status, as in the topic list.
func (r ranked) State() backend.Status { return topicStatus(r.TopicHealth) }

// plots returns the charts of a topic, a channel, or the cluster-wide totals.
func (p *Pages) plots(k series.Key, span time.Duration) []*chart.Plot {
	to := p.now()
	from := to.Add(-span)
	plots := []*chart.Plot{
		chart.NewPlot("Published", "/s", "pub", p.src.Series(k, series.Published, span), from, to),
		chart.NewPlot("Finished", "/s", "fin", p.src.Series(k, series.Finished, span), from, to),
		chart.NewPlot("Depth", "", "depth", p.src.Series(k, series.Depth, span), from, to),
	}
	if k.Topic == "" {
		return plots
	}
	return append(plots,
		chart.NewPlot("Requeued", "/s", "failed", p.src.Series(k, series.Requeued, span), from, to),
		chart.NewPlot("Timed out", "/s", "failed", p.src.Series(k, series.TimedOut, span), from, to))
}

// rank returns up to n topics with the highest value, each with a sparkline of m. It omits
// topics whose value is below least.
func (p *Pages) rank(w *backend.Verdict, n int, least float64, m series.Metric, class string, value func(*backend.TopicHealth) float64) []ranked {
	var top []*backend.TopicHealth
	for i := range w.Topics {
		if t := &w.Topics[i]; value(t) >= least {
			top = append(top, t)
		}
	}
	slices.SortStableFunc(top, func(a, b *backend.TopicHealth) int { return cmp.Compare(value(b), value(a)) })
	top = top[:min(len(top), n)]
	out := make([]ranked, len(top))
	for i, t := range top {
		out[i] = ranked{t, t.GrowthRate, t.PublishRate, t.FinishRate, chart.Sparkline(class, p.src.Series(series.Key{Topic: t.Name}, m, 10*time.Minute))}
	}
	return out
}

// recordedSpan returns how much of the last length the history covers.
func (p *Pages) recordedSpan(length time.Duration) time.Duration {
	if points := chart.TrimLeadingUnknown(p.src.Series(series.Key{}, series.Depth, length)); len(points) > 0 {
		return min(length, p.now().Sub(points[0].At).Round(time.Second))
	}
	return length
}

func (p *Pages) cards(v *clusterinfo.View, nsqds []*clusterinfo.Node) []card {
	var deep, flying, consumers int64
	stale := 0
	by := map[clusterinfo.State]int{}
	for _, n := range nsqds {
		deep, flying, consumers = deep+n.Depth, flying+n.InFlight, consumers+n.Clients
		by[n.State]++
		if n.Stale() {
			stale++
		}
	}
	nodes := by[clusterinfo.Up] + by[clusterinfo.Suspect] + by[clusterinfo.Down] + by[clusterinfo.Draining] + by[clusterinfo.Unknown]
	of := ""
	if stale > 0 {
		of = fmt.Sprintf("%d of %d nsqds reporting", nodes-stale, nodes)
	}
	rateOf := func(m series.Metric) string {
		if x, ok := p.src.Latest(series.Key{}, m); ok {
			return format.Rate(x)
		}
		return format.Unknown
	}
	grown := ""
	if g, ok := p.src.Growth(series.Key{}, backend.GrowthSpan); ok && math.Abs(g) >= 0.005 {
		grown = format.SignedRate(g) + "/s over " + format.Span(p.recordedSpan(backend.GrowthSpan))
	}
	if of != "" {
		grown = of
	}
	cards := []card{
		{Label: "Published", Value: rateOf(series.Published), Unit: "/s", Note: of},
		{Label: "Finished", Value: rateOf(series.Finished), Unit: "/s", Note: of},
		{Label: "Depth", Value: format.Short(float64(deep)), Note: grown, Path: []string{"topics"}},
		{Label: "In flight", Value: format.Short(float64(flying)), Note: of},
		{Label: "Consumers", Value: format.Short(float64(consumers)), Note: of},
		nodeCard(by, nodes),
	}
	return append(cards, lookupCard(v))
}

func nodeCard(by map[clusterinfo.State]int, nodes int) card {
	c := card{Label: "nsqds up", Value: format.Integer(by[clusterinfo.Up]), Unit: " of " + format.Integer(nodes), Level: backend.Good, Path: []string{"nodes"}}
	var notes []string
	for _, s := range []clusterinfo.State{clusterinfo.Down, clusterinfo.Suspect, clusterinfo.Draining, clusterinfo.Unknown} {
		if by[s] > 0 {
			notes = append(notes, fmt.Sprintf("%d %s", by[s], s))
		}
	}
	c.Note = format.List(notes)
	switch {
	case by[clusterinfo.Down] > 0:
		c.Level = backend.Bad
	case by[clusterinfo.Suspect] > 0:
		c.Level = backend.Caution
	case nodes == 0:
		c.Level = backend.Neutral
	}
	return c
}

func lookupCard(v *clusterinfo.View) card {
	if c, _ := v.Cluster(); c != nil && c.Role != "alone" {
		out := card{Label: "Can lose", Value: format.Integer(max(0, c.FailureTolerance)), Unit: " more", Level: backend.Good, Path: []string{"cluster"}}
		healthy := 0
		for _, m := range c.Members {
			if m.Voter && m.Healthy {
				healthy++
			}
		}
		out.Note = fmt.Sprintf("%d of %d voters healthy", healthy, c.Voters)
		switch {
		case c.Leader == "":
			out.Level, out.Note = backend.Bad, "no leader"
		case c.FailureTolerance < 0:
			out.Level = backend.Bad
		case c.FailureTolerance == 0 && c.Voters > 2:
			out.Level = backend.Caution
		}
		return out
	}
	up := 0
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			up++
		}
	}
	out := card{Label: "nsqlookupds up", Value: format.Integer(up), Unit: " of " + format.Integer(len(v.Lookupds)), Level: backend.Good, Path: []string{"lookup"}}
	switch {
	case len(v.Lookupds) == 0:
		out.Level, out.Note = backend.Neutral, "none configured"
	case up == 0:
		out.Level = backend.Bad
	case up < len(v.Lookupds):
		out.Level = backend.Caution
	}
	return out
}
