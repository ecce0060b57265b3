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
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/chart"
	"nsqraft/nsqadmin/internal/series"
)

type topics struct {
	filteredList
	Rows []topicLine
}

type topicLine struct {
	*backend.TopicHealth
	Pub, Fin, P99      float64
	DepthLine, PubLine template.HTML
}

const topicsPerPage = 50

// topicFilters lists the topic filters of /topics.
var topicFilters = []listFilter[*backend.TopicHealth]{
	{"", "All", func(*backend.TopicHealth) bool { return true }},
	{"attention", "Needs attention", func(t *backend.TopicHealth) bool { return t.HasProblem || t.Level.Rank() >= backend.Caution.Rank() }},
	{"notes", "Notes", func(t *backend.TopicHealth) bool { return t.HasNote }},
	{"backlog", "Backlog", func(t *backend.TopicHealth) bool { return t.HasBacklog }},
	{"noconsumer", "No consumer", func(t *backend.TopicHealth) bool { return t.NoConsumer }},
	{"paused", "Paused", func(t *backend.TopicHealth) bool { return t.SomePaused }},
	{"inactive", "Inactive", func(t *backend.TopicHealth) bool { return t.Inactive() }},
	{"ephemeral", "Ephemeral", func(t *backend.TopicHealth) bool { return wire.Ephemeral(t.Name) }},
}

var topicColumns = []column[*backend.TopicHealth]{
	{Key: "name", Title: "Topic", compare: func(a, b *backend.TopicHealth) int { return strings.Compare(a.Name, b.Name) }},
	{Key: "state", Title: "State", compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(b.Level.Rank(), a.Level.Rank()) }},
	{Key: "depth", Title: "Depth", Line: "10 min", Number: true, Help: "queued messages, in memory and on disk",
		compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(a.Total(), b.Total()) }},
	{Key: "delay", Title: "Delay", Number: true, Help: delayHelp,
		compare: func(a, b *backend.TopicHealth) int { return a.Delay.Compare(b.Delay) }},
	{Key: "pub", Title: "Pub/s", Line: "10 min", Number: true,
		compare: func(a, b *backend.TopicHealth) int { return byFloat(a.PublishRate, b.PublishRate) }},
	{Key: "fin", Title: "Fin/s", Number: true, compare: func(a, b *backend.TopicHealth) int { return byFloat(a.FinishRate, b.FinishRate) }},
	{Key: "inflight", Title: "In flight", Number: true, Minor: true,
		compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(a.InFlight, b.InFlight) }},
	{Key: "p99", Title: "p99", Number: true, Minor: true, Help: "99th percentile of the time from publish to finish; maximum across nsqds",
		compare: func(a, b *backend.TopicHealth) int { return byFloat(p99(a.E2ELatency), p99(b.E2ELatency)) }},
	{Key: "channels", Title: "Channels", Number: true, Minor: true,
		compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(len(a.Channels), len(b.Channels)) }},
	{Key: "consumers", Title: "Consumers", Number: true,
		compare: func(a, b *backend.TopicHealth) int { return cmp.Compare(a.Clients, b.Clients) }},
}

// State returns the worst status of the topic and its channels. If only a channel is paused,
// the status is "channel paused".
func (t topicLine) State() backend.Status { return topicStatus(t.TopicHealth) }

func topicStatus(t *backend.TopicHealth) backend.Status {
	st := t.Status
	if st.Word.IsPaused() && !t.Topic.Paused {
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

// filterTopics returns the topics that match the filters in q.
func filterTopics(w *backend.Verdict, q url.Values) (filteredList, []*backend.TopicHealth) {
	all := make([]*backend.TopicHealth, len(w.Topics))
	for i := range w.Topics {
		all[i] = &w.Topics[i]
	}
	return filterList(q, all, func(t *backend.TopicHealth) string { return t.Name }, topicFilters)
}

func (p *Pages) topics(w http.ResponseWriter, r *http.Request) (*page, error) {
	q := r.URL.Query()
	list, rows := filterTopics(p.src.Verdict(p.src.View()), q)
	data := &topics{filteredList: list}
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
	Delay     *float64 `json:"delay_seconds"`
}

func export(t *backend.TopicHealth) exported {
	known := func(v float64) *float64 {
		if math.IsNaN(v) {
			return nil
		}
		return &v
	}
	delay := math.NaN()
	if d, ok := t.Delay.Value(); ok {
		delay = d.Seconds()
	}
	return exported{t.Name, string(t.Word), t.Why, t.Total(), known(t.PublishRate), known(t.FinishRate), t.InFlight, known(p99(t.E2ELatency)),
		len(t.Channels), t.Clients, t.SomePaused, len(t.Nodes), t.StaleNodes, known(delay)}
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

func sendCSV(w http.ResponseWriter, rows []*backend.TopicHealth) error {
	w.Header().Set("Content-Type", "text/csv; charset=utf-8")
	w.Header().Set("Content-Disposition", `attachment; filename="topics.csv"`)
	c := csv.NewWriter(w)
	c.Write([]string{"topic", "state", "reason", "depth", "published_per_second", "finished_per_second", "in_flight",
		"p99_ns", "channels", "consumers", "paused", "nodes", "stale_nodes", "delay_seconds"})
	float := func(v *float64) string {
		if v == nil {
			return ""
		}
		return strconv.FormatFloat(*v, 'f', -1, 64)
	}
	for _, t := range rows {
		e := export(t)
		c.Write([]string{format.CSVText(e.Topic), e.State, format.CSVText(e.Reason),
			strconv.FormatInt(e.Depth, 10), float(e.Published), float(e.Finished),
			strconv.FormatInt(e.InFlight, 10), float(e.P99), strconv.Itoa(e.Channels), strconv.FormatInt(e.Consumers, 10),
			strconv.FormatBool(e.Paused), strconv.Itoa(e.Nodes), strconv.Itoa(e.Stale), float(e.Delay)})
	}
	c.Flush()
	return errSent
}
