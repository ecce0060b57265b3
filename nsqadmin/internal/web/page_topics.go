package web

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"html/template"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/chart"
	"nsqraft/nsqadmin/internal/series"
)

type topics struct {
	Filter  string
	Invalid string // why Filter is not a valid expression
	Kind    string
	Kinds   []kindCount
	Heads   []heading
	Rows    []topicLine
	Total   int // topics that match the filter
	All     int
	Pages   []pageLink
	Confirm *confirmation
}

type kindCount struct {
	Key, Title string
	Count      int
}

type topicLine struct {
	*backend.TopicHealth
	Pub, Fin, P99      float64
	DepthLine, PubLine template.HTML
}

const topicsPerPage = 50

// topicFilters lists the topic filters of /topics.
var topicFilters = []struct {
	Key, Title string
	is         func(*backend.TopicHealth) bool
}{
	{"", "All", func(*backend.TopicHealth) bool { return true }},
	{"attention", "Needs attention", func(t *backend.TopicHealth) bool { return t.HasProblem || t.Level.Rank() >= backend.Caution.Rank() }},
	{"backlog", "Backlog", func(t *backend.TopicHealth) bool { return t.HasBacklog }},
	{"noconsumer", "No consumer", func(t *backend.TopicHealth) bool { return t.NoConsumer }},
	{"paused", "Paused", func(t *backend.TopicHealth) bool { return t.SomePaused }},
	{"inactive", "Inactive", func(t *backend.TopicHealth) bool { return t.Inactive() }},
	{"ephemeral", "Ephemeral", func(t *backend.TopicHealth) bool { return wire.Ephemeral(t.Name) }},
}

var topicColumns = []column[*backend.TopicHealth]{
	{Key: "name", Title: "Topic", compare: func(a, b *backend.TopicHealth) int { return strings.Compare(a.Name, b.Name) }},
	{Key: "state", Title: "State", compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(b.Level.Rank(), a.Level.Rank()) }},
	{Key: "depth", Title: "Depth", Line: "10 min", Number: true, Help: "queued messages, in memory and on disk", compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(a.Total(), b.Total()) }},
	{Key: "pub", Title: "Pub/s", Line: "10 min", Number: true, compare: func(a, b *backend.TopicHealth) int { return byFloat(a.PublishRate, b.PublishRate) }},
	{Key: "fin", Title: "Fin/s", Number: true, compare: func(a, b *backend.TopicHealth) int { return byFloat(a.FinishRate, b.FinishRate) }},
	{Key: "inflight", Title: "In flight", Number: true, compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(a.InFlight, b.InFlight) }},
	{Key: "p99", Title: "p99", Number: true, Help: "99th percentile of the time from publish to finish; maximum across nsqds", compare: func(a, b *backend.TopicHealth) int { return byFloat(p99(a.E2ELatency), p99(b.E2ELatency)) }},
	{Key: "channels", Title: "Channels", Number: true, compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(len(a.Channels), len(b.Channels)) }},
	{Key: "consumers", Title: "Consumers", Number: true, compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(a.Clients, b.Clients) }},
}

// State returns the worst status of the topic and its channels. If only a channel is paused,
// the status is "channel paused".
func (t topicLine) State() backend.Status { return topicStatus(t.TopicHealth) }

func topicStatus(t *backend.TopicHealth) backend.Status {
	st := t.Status
	if st.Word == "paused" && !t.Topic.Paused {
		st.Word = "channel paused"
	}
	return st
}

func p99(l *clusterinfo.LatencyStats) float64 {
	if l == nil {
		return math.NaN()
	}
	for _, p := range l.Percentiles {
		if math.Abs(p["quantile"]-0.99) < 1e-9 {
			return p["value"]
		}
	}
	return math.NaN()
}

// matcher returns a predicate for the text of a filter box: a case-insensitive substring, or a
// regular expression between slashes.
func matcher(filter string) (func(name string) bool, error) {
	if len(filter) > 1 && filter[0] == '/' && filter[len(filter)-1] == '/' {
		re, err := regexp.Compile(filter[1 : len(filter)-1])
		if err != nil {
			return nil, err
		}
		return re.MatchString, nil
	}
	want := strings.ToLower(filter)
	return func(name string) bool { return strings.Contains(strings.ToLower(name), want) }, nil
}

// filterTopics returns the topics that match the name filter and the kind in q, and the number of
// name matches for each kind. invalid is the error of an invalid filter.
func filterTopics(w *backend.Verdict, q url.Values) (rows []*backend.TopicHealth, counts []kindCount, invalid string) {
	counts = make([]kindCount, len(topicFilters))
	current := 0
	for i, k := range topicFilters {
		counts[i] = kindCount{Key: k.Key, Title: k.Title}
		if k.Key == q.Get("f") {
			current = i
		}
	}
	match, err := matcher(cutText(200, q.Get("q")))
	if err != nil {
		return nil, counts, err.Error()
	}
	for i := range w.Topics {
		t := &w.Topics[i]
		if !match(t.Name) {
			continue
		}
		for j, k := range topicFilters {
			if k.is(t) {
				counts[j].Count++
				if j == current {
					rows = append(rows, t)
				}
			}
		}
	}
	return rows, counts, ""
}

func (p *Pages) topics(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.src.View()
	verdict := p.src.Verdict(v)
	q := r.URL.Query()
	rows, counts, invalid := filterTopics(verdict, q)
	data := &topics{Filter: q.Get("q"), Invalid: invalid, Kind: q.Get("f"), Kinds: counts, Total: len(rows), All: len(v.Topics)}
	data.Heads = sortTable(q, "sort", "name", topicColumns, rows)
	switch q.Get("format") {
	case "csv":
		return nil, sendCSV(w, rows)
	case "json":
		return nil, sendJSON(w, rows)
	}
	if name := q.Get("confirm"); name != "" {
		return p.confirmBulk(r, name, rows)
	}
	rows, data.Pages = onPage(rows, topicsPerPage, q.Get("page"))
	for _, t := range rows {
		k := series.Key{Topic: t.Name}
		data.Rows = append(data.Rows, topicLine{
			TopicHealth: t, Pub: t.PublishRate, Fin: t.FinishRate, P99: p99(t.E2ELatency),
			DepthLine: chart.Sparkline("depth", p.src.Series(k, series.Depth, 10*time.Minute)),
			PubLine:   chart.Sparkline("pub", p.src.Series(k, series.Published, 10*time.Minute)),
		})
	}
	api := url.Values{"detail": {"1"}}
	if data.Filter != "" {
		api.Set("q", data.Filter)
	}
	return &page{Template: "topics", Title: "Topics", Nav: "topics", JSON: "/api/topics?" + api.Encode(), Data: data}, nil
}

// exported is a topic in an export.
type exported struct {
	Topic     string   `json:"topic"`
	State     string   `json:"state"`
	Reason    string   `json:"reason"`
	Depth     int64    `json:"depth"` // of the topic and its channels
	Published *float64 `json:"published_per_second"`
	Finished  *float64 `json:"finished_per_second"`
	InFlight  int64    `json:"in_flight"`
	P99       *float64 `json:"p99_ns"`
	Channels  int      `json:"channels"`
	Consumers int64    `json:"consumers"`
	Paused    bool     `json:"paused"`
	Nodes     int      `json:"nodes"`
	Stale     int      `json:"stale_nodes"`
}

func export(t *backend.TopicHealth) exported {
	known := func(v float64) *float64 {
		if math.IsNaN(v) {
			return nil
		}
		return &v
	}
	return exported{t.Name, t.Word, t.Why, t.Total(), known(t.PublishRate), known(t.FinishRate), t.InFlight, known(p99(t.E2ELatency)),
		len(t.Channels), t.Clients, t.SomePaused, len(t.Nodes), t.StaleNodes}
}

// errSent reports that a handler has written the response itself.
var errSent = errors.New("the response was sent")

func sendJSON(w http.ResponseWriter, rows []*backend.TopicHealth) error {
	out := make([]exported, len(rows))
	for i, t := range rows {
		out[i] = export(t)
	}
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.Header().Set("Content-Disposition", `attachment; filename="topics.json"`)
	json.NewEncoder(w).Encode(map[string]any{"topics": out}) // an error means that the client has gone
	return errSent
}

// cell escapes a name so that spreadsheets treat it as text: -2-3 would be a formula. Only
// names that start like a formula get the apostrophe, so programs read all others unchanged.
func cell(name string) string {
	if strings.IndexAny(name, "=+-@") == 0 {
		return "'" + name
	}
	return name
}

func sendCSV(w http.ResponseWriter, rows []*backend.TopicHealth) error {
	w.Header().Set("Content-Type", "text/csv; charset=utf-8")
	w.Header().Set("Content-Disposition", `attachment; filename="topics.csv"`)
	c := csv.NewWriter(w)
	c.Write([]string{"topic", "state", "reason", "depth", "published_per_second", "finished_per_second", "in_flight",
		"p99_ns", "channels", "consumers", "paused", "nodes", "stale_nodes"})
	float := func(v *float64) string {
		if v == nil {
			return ""
		}
		return strconv.FormatFloat(*v, 'f', -1, 64)
	}
	for _, t := range rows {
		e := export(t)
		c.Write([]string{cell(e.Topic), e.State, e.Reason, strconv.FormatInt(e.Depth, 10), float(e.Published), float(e.Finished),
			strconv.FormatInt(e.InFlight, 10), float(e.P99), strconv.Itoa(e.Channels), strconv.FormatInt(e.Consumers, 10),
			strconv.FormatBool(e.Paused), strconv.Itoa(e.Nodes), strconv.Itoa(e.Stale)})
	}
	c.Flush()
	return errSent
}
