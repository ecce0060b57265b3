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
var locationTexts = map[string]string{
	"topics": "topics", "channels": "channels", "nodes": "nsqds", "cluster": "the cluster", "lookup": "nsqlookupds",
}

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
	now := readings{
		published: backend.RateOf(p.src, series.Key{}, series.Published),
		finished:  backend.RateOf(p.src, series.Key{}, series.Finished),
	}
	for _, n := range verdict.NSQDs {
		now.depth += n.Depth
	}
	o := &overview{
		Cards: p.cards(v, verdict.NSQDs, now), Events: p.src.Events(10, backend.VisibleEvents(r)), Empty: len(v.Topics) == 0,
		Plots: p.plots(series.Key{}, 10*time.Minute, now), Over: p.recordedSpan(backend.GrowthSpan), Least: leastGrowth,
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

// readings are the current values that a page shows both in its tiles and above its charts.
type readings struct {
	published, finished float64 // messages/s; NaN: unknown
	depth               int64
}

// plots returns the charts of a topic, a channel, or the cluster-wide totals.
func (p *Pages) plots(k series.Key, span time.Duration, now readings) []*chart.Plot {
	to := p.now()
	plot := func(title, unit, class string, m series.Metric, current float64) *chart.Plot {
		points := p.src.Series(k, m, span)
		if len(points) > 0 {
			points[len(points)-1].Value = current // replaces the mean of an incomplete step
		}
		return chart.NewPlot(title, unit, class, points, to.Add(-span), to)
	}
	plots := []*chart.Plot{
		plot("Published", "/s", "pub", series.Published, now.published),
		plot("Finished", "/s", "fin", series.Finished, now.finished),
		plot("Depth", "", "depth", series.Depth, float64(now.depth)),
	}
	if k.Topic == "" {
		return plots
	}
	return append(plots,
		plot("Requeued", "/s", "failed", series.Requeued, backend.RateOf(p.src, k, series.Requeued)),
		plot("Timed out", "/s", "failed", series.TimedOut, backend.RateOf(p.src, k, series.TimedOut)))
}

// rank returns up to n topics with the highest value, each with a sparkline of m. It omits
// topics whose value is below least.
func (p *Pages) rank(
	w *backend.Verdict, n int, least float64, m series.Metric, class string, value func(*backend.TopicHealth) float64,
) []ranked {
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
		line := chart.Sparkline(class, p.src.Series(series.Key{Topic: t.Name}, m, 10*time.Minute))
		out[i] = ranked{t, t.GrowthRate, t.PublishRate, t.FinishRate, line}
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

func (p *Pages) cards(v *clusterinfo.View, nsqds []*clusterinfo.Node, now readings) []card {
	var flying, consumers int64
	stale := 0
	by := map[clusterinfo.State]int{}
	for _, n := range nsqds {
		flying += n.InFlight
		consumers += n.Clients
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
	grown := ""
	if g, ok := p.src.Growth(series.Key{}, backend.GrowthSpan); ok && math.Abs(g) >= 0.005 {
		grown = format.SignedRate(g) + "/s over " + format.Span(p.recordedSpan(backend.GrowthSpan))
	}
	if of != "" {
		grown = of
	}

	cards := []card{
		{Label: "Published", Value: format.Rate(now.published), Unit: "/s", Note: of},
		{Label: "Finished", Value: format.Rate(now.finished), Unit: "/s", Note: of},
		{Label: "Depth", Value: format.Short(float64(now.depth)), Note: grown, Path: []string{"topics"}},
		{Label: "In flight", Value: format.Short(float64(flying)), Note: of},
		{Label: "Consumers", Value: format.Short(float64(consumers)), Note: of},
		nodeCard(by, nodes),
	}
	return append(cards, lookupCard(v))
}

func nodeCard(by map[clusterinfo.State]int, nodes int) card {
	c := card{
		Label: "nsqds up", Value: format.Integer(by[clusterinfo.Up]), Unit: " of " + format.Integer(nodes),
		Level: backend.Good, Path: []string{"nodes"},
	}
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
	c, _ := v.Cluster()
	clustered := c != nil && c.Role != "alone"
	if clustered && c.Leader != "" { // only a leader knows the health of all members
		healthy := 0
		for _, m := range c.Members {
			if m.Voter && m.Healthy {
				healthy++
			}
		}
		out := card{
			Label: "nsqlookupds up", Value: format.Integer(healthy), Unit: " of " + format.Integer(c.Voters),
			Level: backend.Good, Path: []string{"cluster"},
			Note: "can lose " + format.Count(max(0, c.FailureTolerance), "member"),
		}
		switch {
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
	out := card{
		Label: "nsqlookupds up", Value: format.Integer(up), Unit: " of " + format.Integer(len(v.Lookupds)),
		Level: backend.Good, Path: []string{"lookup"},
	}
	switch {
	case clustered:
		out.Level, out.Note = backend.Bad, "no leader"
	case len(v.Lookupds) == 0:
		out.Level, out.Note = backend.Neutral, "none configured"
	case up == 0:
		out.Level = backend.Bad
	case up < len(v.Lookupds):
		out.Level = backend.Caution
	}
	return out
}
