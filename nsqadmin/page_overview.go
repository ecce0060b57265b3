package nsqadmin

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
	"nsqraft/nsqadmin/internal/chart"
	"nsqraft/nsqadmin/internal/series"
)

type overview struct {
	Cards  []card
	Needs  []problem
	Hidden int               // number of problems that are not listed
	All    []problemLocation // links to the pages that cover Needs and Hidden
	Least  float64           // minimum growth per second of the topics in Top
	Top    []ranked          // by growth
	Busy   []ranked          // by messages published
	Plots  []*chart.Plot
	Events []*audit.Event
	Empty  bool          // there is no topic yet
	First  string        // the nsqd to publish a first message to
	Over   time.Duration // period over which growth is measured
}

// A problemLocation is a link to a page that lists objects with problems.
type problemLocation struct {
	Text, Page, Query string
}

// problemLocations returns links to the pages that list the subjects of problems.
func problemLocations(problems []problem) (out []problemLocation) {
	for _, place := range []problemLocation{{"topics", "topics", "?f=attention"}, {"nsqds", "nodes", "?sort=state"}, {"the cluster", "cluster", ""}, {"nsqlookupds", "lookup", ""}} {
		if slices.ContainsFunc(problems, func(p problem) bool { return len(p.Path) > 0 && p.Path[0] == place.Page }) {
			out = append(out, place)
		}
	}
	return out
}

// leastGrowth is the minimum growth, in messages/s, for the list of fastest-growing topics.
const leastGrowth = 0.5

// A card is a headline number on the overview page.
type card struct {
	Label, Value, Unit string
	Note               string // below it
	Level              level  // "": no health level
	Path               []string
}

// A ranked is a topic in a top-N list.
type ranked struct {
	*topicHealth
	Growth, Pub, Fin float64
	Spark            template.HTML
}

func (p *pages) overview(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.src.view()
	verdict := p.verdicts.evaluate(p.src, v)
	o := &overview{
		Cards: p.cards(v, verdict.NSQDs), Events: p.src.events(10, nil), Empty: len(v.Topics) == 0,
		Plots: p.plots(series.Key{}, 10*time.Minute), Needs: verdict.Problems, Over: p.recordedSpan(growthSpan), Least: leastGrowth,
	}
	o.First = "127.0.0.1:4151"
	if i := slices.IndexFunc(v.Nodes, func(n *clusterinfo.Node) bool { return n.State == clusterinfo.Up }); i >= 0 {
		o.First = v.Nodes[i].Address
	}
	const most = 8
	if len(o.Needs) > most {
		o.All = problemLocations(o.Needs)
		o.Needs, o.Hidden = o.Needs[:most], len(o.Needs)-most
	}
	o.Top = p.rank(verdict, 10, leastGrowth, series.Depth, "depth", func(t *topicHealth) float64 { return t.growth })
	o.Busy = p.rank(verdict, 8, 0.005, series.Published, "pub", func(t *topicHealth) float64 { return t.pub })
	return &page{Template: "overview", Title: "Overview", Nav: "overview", JSON: "/api/overview", Data: o}, nil
}

// State returns the topic's status, as in the topic list.
func (r ranked) State() status { return topicStatus(r.topicHealth) }

// plots returns the charts of a topic, a channel, or the cluster-wide totals.
func (p *pages) plots(k series.Key, span time.Duration) []*chart.Plot {
	to := p.now()
	from := to.Add(-span)
	plots := []*chart.Plot{
		chart.NewPlot("Published", "/s", "pub", p.src.series(k, series.Published, span), from, to),
		chart.NewPlot("Finished", "/s", "fin", p.src.series(k, series.Finished, span), from, to),
		chart.NewPlot("Depth", "", "depth", p.src.series(k, series.Depth, span), from, to),
	}
	if k.Topic == "" {
		return plots
	}
	return append(plots,
		chart.NewPlot("Requeued", "/s", "failed", p.src.series(k, series.Requeued, span), from, to),
		chart.NewPlot("Timed out", "/s", "failed", p.src.series(k, series.TimedOut, span), from, to))
}

// rank returns up to n topics with the highest value, each with a sparkline of m. It omits
// topics whose value is below least.
func (p *pages) rank(w *verdict, n int, least float64, m series.Metric, class string, value func(*topicHealth) float64) []ranked {
	var top []*topicHealth
	for i := range w.topics {
		if t := &w.topics[i]; value(t) >= least {
			top = append(top, t)
		}
	}
	slices.SortStableFunc(top, func(a, b *topicHealth) int { return cmp.Compare(value(b), value(a)) })
	top = top[:min(len(top), n)]
	out := make([]ranked, len(top))
	for i, t := range top {
		out[i] = ranked{t, t.growth, t.pub, t.fin, chart.Sparkline(class, p.src.series(series.Key{Topic: t.Name}, m, 10*time.Minute))}
	}
	return out
}

// recordedSpan returns how much of the last length the history covers.
func (p *pages) recordedSpan(length time.Duration) time.Duration {
	if points := chart.TrimLeadingUnknown(p.src.series(series.Key{}, series.Depth, length)); len(points) > 0 {
		return min(length, p.now().Sub(points[0].At).Round(time.Second))
	}
	return length
}

func (p *pages) cards(v *clusterinfo.View, nsqds []*clusterinfo.Node) []card {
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
		if x, ok := p.src.latest(series.Key{}, m); ok {
			return format.Rate(x)
		}
		return format.Unknown
	}
	grown := ""
	if g, ok := p.src.growth(series.Key{}, growthSpan); ok && math.Abs(g) >= 0.005 {
		grown = format.SignedRate(g) + "/s over " + format.Span(p.recordedSpan(growthSpan))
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
	c := card{Label: "nsqds up", Value: format.Integer(by[clusterinfo.Up]), Unit: " of " + format.Integer(nodes), Level: good, Path: []string{"nodes"}}
	var notes []string
	for _, s := range []clusterinfo.State{clusterinfo.Down, clusterinfo.Suspect, clusterinfo.Draining, clusterinfo.Unknown} {
		if by[s] > 0 {
			notes = append(notes, fmt.Sprintf("%d %s", by[s], s))
		}
	}
	c.Note = format.List(notes)
	switch {
	case by[clusterinfo.Down] > 0:
		c.Level = bad
	case by[clusterinfo.Suspect] > 0:
		c.Level = caution
	case nodes == 0:
		c.Level = neutral
	}
	return c
}

func lookupCard(v *clusterinfo.View) card {
	if c, _ := v.Cluster(); c != nil && c.Role != "alone" {
		out := card{Label: "Can lose", Value: format.Integer(max(0, c.FailureTolerance)), Unit: " more", Level: good, Path: []string{"cluster"}}
		healthy := 0
		for _, m := range c.Members {
			if m.Voter && m.Healthy {
				healthy++
			}
		}
		out.Note = fmt.Sprintf("%d of %d voters healthy", healthy, c.Voters)
		switch {
		case c.Leader == "":
			out.Level, out.Note = bad, "no leader"
		case c.FailureTolerance < 0:
			out.Level = bad
		case c.FailureTolerance == 0 && c.Voters > 2:
			out.Level = caution
		}
		return out
	}
	up := 0
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			up++
		}
	}
	out := card{Label: "nsqlookupds up", Value: format.Integer(up), Unit: " of " + format.Integer(len(v.Lookupds)), Level: good, Path: []string{"lookup"}}
	switch {
	case len(v.Lookupds) == 0:
		out.Level, out.Note = neutral, "none configured"
	case up == 0:
		out.Level = bad
	case up < len(v.Lookupds):
		out.Level = caution
	}
	return out
}
