package web

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/escape"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/units"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/chart"
	"nsqraft/nsqadmin/internal/series"
)

type topicPage struct {
	*backend.TopicHealth
	Pause        *pause // nil: it is not paused
	Tab, Span    string
	Spans        []string
	Pub, Fin     float64
	Growth       float64
	P99          float64
	Plots        []*chart.Plot
	Nodes        []topicNode
	NodeHeads    []heading
	Stale        []*clusterinfo.Node // nsqds with stale statistics
	List         part                // of the channels, the consumers or the publishers
	Channels     []channelRow
	ChannelHeads []heading
	Latency      *latencies
	Messages     *messages
	Consumers    []clientRow
	Publishers   []publisherRow
	ClientHeads  []heading
	Missing      []string      // nsqds whose clients are not known
	Gone         []string      // nsqds that left before their statistics were ever read
	Where        []string      // addresses of nsqds to publish to
	Policies     []queuePolicy // of its own queue and of Channels
	DeadLetters  bool          // a policy names the topic as its dead-letter topic
	SetPolicy    string        // see newPolicyQuery
	OwnPolicy    bool          // SetPolicy edits an existing policy
}

type topicNode struct {
	*clusterinfo.TopicOnNode
	State backend.Status
	Age   string // age of the statistics; "": current

	// Totals of the topic and its channels on this nsqd.
	Depth, OnDisk int64
}

func newTopicNode(n *clusterinfo.TopicOnNode, now time.Time) topicNode {
	row := topicNode{
		TopicOnNode: n, State: backend.StatusOf(health.NSQDState(n.Node, now)), Age: age(n.Node, now),
		Depth: n.Stats.Depth, OnDisk: n.Stats.BackendDepth,
	}
	for _, c := range n.Stats.Channels {
		row.Depth += c.Depth
		row.OnDisk += c.BackendDepth
	}
	if !n.Node.Stale() && n.Stats.Paused {
		row.State = backend.Status{Level: backend.Notice, Word: health.WordPaused, Why: "on this nsqd"}
	}
	if n.Tombstoned {
		row.State = backend.Status{
			Level: backend.Notice, Word: "tombstoned", Why: "lookups of this topic omit this nsqd until the tombstone expires",
		}
	}
	return row
}

var chartSpans = []string{"10m", "1h", "24h"}

// chartSpan returns the time span of the charts that r requests.
func chartSpan(r *http.Request) (string, time.Duration) {
	name := r.FormValue("span")
	if !slices.Contains(chartSpans, name) {
		name = chartSpans[0]
	}
	d, err := units.ParseDuration(name)
	if err != nil {
		panic(err)
	}
	return name, d
}

// find returns the topic and the optional channel named in the path of r. If either does not
// exist, it returns the error page pg instead.
func (p *Pages) find(r *http.Request, v *clusterinfo.View) (t *clusterinfo.Topic, c *clusterinfo.Channel, pg *page) {
	name := chi.URLParam(r, "topic")
	t = v.Topic(name)
	if t == nil {
		if noDaemonResponded(v) {
			return nil, nil, p.notPolledYet("topic", name, "topics", backend.NoResponseText)
		}

		names := make([]string, len(v.Topics))
		for i, t := range v.Topics {
			names[i] = t.Name
		}
		pg = p.notFound("topic", name, names, func(n string) []string { return []string{"topics", n} })
		pg.Nav = "topics"
		if wire.ValidTopic(name) {
			pg.Data.(*errorPage).Create = name
		}
		return nil, nil, pg
	}

	name = chi.URLParam(r, "channel")
	if name == "" {
		return t, nil, nil
	}
	c = t.Channel(name)
	if c == nil {
		answered := func(n *clusterinfo.TopicOnNode) bool { return !n.Node.StatsAt.IsZero() }
		if len(t.Nodes) > 0 && !slices.ContainsFunc(t.Nodes, answered) {
			why := "None of the nsqds that have topic " + t.Name + " has responded since nsqadmin started."
			return nil, nil, p.notPolledYet("channel", name, "topics", why)
		}

		names := make([]string, len(t.Channels))
		for i, c := range t.Channels {
			names[i] = c.Name
		}
		pg = p.notFound("channel", name, names, func(n string) []string { return []string{"topics", t.Name, n} })
		pg.Nav = "topics"
		pg.Data.(*errorPage).Text = fmt.Sprintf("Topic %s has no channel called %s.", t.Name, cutText(100, name))
		return nil, nil, pg
	}
	return t, c, nil
}

var topicNodeColumns = []column[topicNode]{
	{Key: "node", Title: "nsqd", compare: func(a, b topicNode) int { return strings.Compare(a.Node.Address, b.Node.Address) }},
	{Key: "state", Title: "State", compare: func(a, b topicNode) int { return cmp.Compare(b.State.Level.Rank(), a.State.Level.Rank()) }},
	{Key: "depth", Title: "Depth", Number: true, Help: "messages queued on this nsqd in the topic and its channels",
		compare: func(a, b topicNode) int { return cmp.Compare(a.Depth, b.Depth) }},
	{Key: "disk", Title: "On disk", Number: true, Help: "queued messages stored on disk",
		compare: func(a, b topicNode) int { return cmp.Compare(a.OnDisk, b.OnDisk) }},
	{Key: "messages", Title: "Messages", Number: true, Help: "published since the nsqd started",
		compare: func(a, b topicNode) int { return cmp.Compare(a.Stats.MessageCount, b.Stats.MessageCount) }},
	{Key: "bytes", Title: "Bytes", Number: true,
		compare: func(a, b topicNode) int { return cmp.Compare(a.Stats.MessageBytes, b.Stats.MessageBytes) }},
	{Key: "channels", Title: "Channels", Number: true,
		compare: func(a, b topicNode) int { return cmp.Compare(len(a.Stats.Channels), len(b.Stats.Channels)) }},
}

func (p *Pages) topic(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.view(r)
	t, _, pg := p.find(r, v)
	if pg != nil {
		return pg, nil
	}
	if name := r.FormValue("confirm"); name != "" {
		return p.confirmPage(r, name, t.Name, "", r.Form["node"], "")
	}
	if r.FormValue("tab") == "messages" && r.Form.Has("peek") {
		return p.peekPage(r, v, t)
	}
	return p.topicPage(r, v, t, r.FormValue("tab"), nil), nil
}

func (p *Pages) topicPage(r *http.Request, v *clusterinfo.View, t *clusterinfo.Topic, tab string, m *messages) *page {
	verdict := p.src.Verdict(v)
	q := r.URL.Query()
	data := &topicPage{
		Tab: tab, TopicHealth: &backend.TopicHealth{Topic: t}, Spans: chartSpans, Messages: m,
		DeadLetters: v.IsDeadLetterTopic(t.Name),
	}
	if found := verdict.Topic(t.Name); found != nil {
		data.TopicHealth = found
	}
	data.Pause = p.pauseOf(t.Name, "", t.Paused || t.PausedInRegistry, data.PausedAt)
	data.Pub = data.PublishRate
	data.Fin = data.FinishRate
	data.Growth = data.GrowthRate
	data.P99 = p99(t.E2ELatency)

	for _, n := range t.Nodes {
		if n.Node.Stale() {
			data.Stale = append(data.Stale, n.Node)
		} else {
			data.Where = append(data.Where, n.Node.Address)
		}
		data.Nodes = append(data.Nodes, newTopicNode(n, v.At))
	}
	for _, n := range v.Nodes {
		if !n.GoneSince.IsZero() && n.Stale() && n.Stats == nil {
			data.Gone = append(data.Gone, n.Address)
		}
	}

	switch tab {
	case "messages":
		if data.Messages == nil {
			data.Messages = &messages{Count: 10}
		}
		data.Messages.View = p.cfg.MessageView
		for _, n := range v.Nodes {
			if !n.Stale() && !slices.Contains(data.Where, n.Address) {
				data.Where = append(data.Where, n.Address)
			}
		}
	case "consumers":
		data.Consumers, data.Missing = p.consumers(r, t.Name, "", "")
		data.ClientHeads = sortTable(q, "sort", "channel", clientColumns, data.Consumers)
		data.List, data.Consumers = partOf(q, data.Consumers, clientRow.texts)
	case "publishers":
		data.Publishers, data.Missing = p.publishers(r.Context(), t.Name)
		data.ClientHeads = sortTable(q, "sort", "-rate", publisherColumns, data.Publishers)
		data.List, data.Publishers = partOf(q, data.Publishers, publisherRow.texts)
	case "settings":
		data.SetPolicy = newPolicyQuery(v, t.Name, "")
		data.OwnPolicy = hasOwnPolicy(v, t.Name, "")
	default:
		var length time.Duration
		data.Tab = ""
		data.Span, length = chartSpan(r)
		data.Plots = p.plots(series.Key{Topic: t.Name}, length, readings{data.Pub, data.Fin, data.Total()})
		data.NodeHeads = sortTable(q, "nsort", "node", topicNodeColumns, data.Nodes)
		data.Latency = newLatencies(t.E2ELatency, topicLatencies(t))
		data.Channels = appendChannelRows(nil, v, data.TopicHealth)
		data.ChannelHeads = sortTable(q, "sort", "name", topicChannelColumns, data.Channels)
		data.List, data.Channels = partOf(q, data.Channels, func(c channelRow) []string { return []string{c.Name} })
		data.Policies = appendQueuePolicy(nil, v, t.Name, "", t.Policy)
		for _, c := range data.Channels {
			data.Policies = appendQueuePolicy(data.Policies, v, t.Name, c.Name, c.Policy)
		}
	}

	return &page{
		Template: "topic", Title: t.Name, Nav: "topics", JSON: "/api" + link("topics", t.Name),
		Problems: verdict.OfTopic(t.Name, ""), Frozen: tab == "messages", Data: data,
	}
}

// A pause describes when and by whom a topic or channel was paused.
type pause struct {
	Since time.Time // zero if it is not known
	By    string    // "" if it is not known
}

// pauseOf returns who paused a topic or channel, and when, or nil if it is not paused. at is
// the pause time from health.Topic. The user is known only if the pause was requested through an
// nsqadmin and has not been repeated by other means since.
func (p *Pages) pauseOf(topic, channel string, paused bool, at time.Time) *pause {
	if !paused {
		return nil
	}
	out := &pause{Since: at}
	pausing := actionName("pause", channel)
	last := p.src.Events(1, func(e *audit.Event) bool {
		changesPause := e.Action == pausing || e.Action == "un"+pausing
		sameQueue := e.Topic == topic && e.Channel == channel
		return changesPause && sameQueue &&
			slices.ContainsFunc(e.Results, func(r cluster.EventResult) bool { return r.Error == "" })
	})
	if len(last) == 1 && last[0].Action == pausing && at.Sub(last[0].At) < pauseShown {
		out.Since, out.By = last[0].At, last[0].Actor()
	}
	return out
}

// pauseShown is the longest expected delay between a pause request and its observation.
const pauseShown = 10 * time.Second

// State returns the status for the page heading.
func (t *topicPage) State() backend.Status { return topicStatus(t.TopicHealth) }

// Answering returns the number of responsive nsqds that have the topic.
func (t *topicPage) Answering() int { return len(t.Nodes) - len(t.Stale) }

// staleStatsNotes returns notes on whether totals include the statistics of the unresponsive nodes.
func staleStatsNotes(nodes []*clusterinfo.Node) (out []string) {
	var old, never []string
	for _, n := range nodes {
		if n.StatsAt.IsZero() {
			never = append(never, n.Address)
		} else {
			old = append(old, n.Address)
		}
	}
	if len(old) > 0 {
		out = append(out, "Statistics from "+format.List(old)+" are out of date. Totals include the last reported values.")
	}
	if len(never) > 0 {
		out = append(out, "Statistics from "+format.List(never)+" were never received. Totals exclude them.")
	}
	return out
}

// age formats the age of the statistics of n. It returns "" if they are current.
func age(n *clusterinfo.Node, now time.Time) string {
	switch {
	case !n.Stale() && !n.Late:
		return ""
	case n.StatsAt.IsZero():
		return "unknown"
	}
	return format.Span(now.Sub(n.StatsAt)) + " ago"
}

// latencies is a table of latency percentiles with a row for each nsqd. nsqds may be configured
// with different percentiles.
type latencies struct {
	Quantiles []float64
	Greatest  []float64 // parallel to Quantiles; NaN: unknown
	Rows      []latencyRow
	Top       float64 // maximum of Greatest
}

type latencyRow struct {
	Address string
	Values  []float64
}

func topicLatencies(t *clusterinfo.Topic) (rows []nodeLatency) {
	for _, n := range t.Nodes {
		rows = append(rows, nodeLatency{n.Node.Address, n.Stats.E2ELatency})
	}
	return rows
}

func channelLatencies(c *clusterinfo.Channel) (rows []nodeLatency) {
	for _, n := range c.Nodes {
		rows = append(rows, nodeLatency{n.Node.Address, n.Stats.E2ELatency})
	}
	return rows
}

type nodeLatency struct {
	address string
	stats   *clusterinfo.LatencyStats
}

// newLatencies builds the table. It returns nil if no nsqd records percentiles.
func newLatencies(merged *clusterinfo.LatencyStats, nodes []nodeLatency) *latencies {
	l := &latencies{}
	add := func(s *clusterinfo.LatencyStats) {
		if s == nil {
			return
		}
		for _, p := range s.Percentiles {
			if q := p["quantile"]; !slices.Contains(l.Quantiles, q) {
				l.Quantiles = append(l.Quantiles, q)
			}
		}
	}
	add(merged)
	for _, n := range nodes {
		add(n.stats)
	}
	if len(l.Quantiles) == 0 {
		return nil
	}
	slices.Sort(l.Quantiles)

	pick := func(s *clusterinfo.LatencyStats) []float64 {
		out := make([]float64, len(l.Quantiles))
		for i, q := range l.Quantiles {
			out[i] = math.NaN()
			if s == nil {
				continue
			}
			for _, p := range s.Percentiles {
				if p["quantile"] == q {
					out[i] = p["value"]
				}
			}
		}
		return out
	}
	l.Greatest = pick(merged)
	for _, n := range nodes {
		l.Rows = append(l.Rows, latencyRow{n.address, pick(n.stats)})
	}

	for _, v := range l.Greatest {
		if !math.IsNaN(v) {
			l.Top = max(l.Top, v)
		}
	}
	return l
}

// messages is the data of a topic's messages tab.
type messages struct {
	View    bool // peek works
	Count   int
	Filter  string
	Peeked  []shownMessage
	Looked  bool // a peek was made
	Seen    int  // before the filter
	Body    string
	Defer   string
	Node    string
	Times   int
	Problem string
}

// A shownMessage is a peeked message formatted for display.
type shownMessage struct {
	*backend.PeekedMessage
	Form    string // json, text or hex
	Text    string
	Shown   int    // bytes of the body that Text represents
	Command string // a shell command that publishes it again
}

const (
	peekWait  = 3 * time.Second
	maxCopied = 4 << 10 // largest body, in bytes, for which a Command is offered
)

func (p *Pages) topicAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.view(r)
	t, _, pg := p.find(r, v)
	if pg != nil {
		return pg, nil
	}
	switch r.PostForm.Get("action") {
	case "create":
		return p.create(r, t.Name, r.PostForm.Get("channel"), p.base+link("topics", t.Name))
	case "peek":
		return p.peekPage(r, v, t)
	case "publish":
		return p.publish(r, v, t)
	}
	return p.act(r, t.Name, "")
}

func (p *Pages) peekPage(r *http.Request, v *clusterinfo.View, t *clusterinfo.Topic) (*page, error) {
	n, _ := strconv.Atoi(r.FormValue("count"))
	m := &messages{Count: min(max(n, 1), backend.MaxPeeked), Filter: cutText(200, r.FormValue("filter")), Looked: true}
	match, err := matcher(m.Filter)
	if err != nil {
		m.Problem = "The filter is not a valid regular expression: " + err.Error()
		m.Looked = false
		return p.topicPage(r, v, t, "messages", m), nil
	}
	seen, err := p.src.Peek(r, t.Name, m.Count, peekWait)
	if err != nil {
		return nil, err
	}
	m.Seen = len(seen)
	for _, one := range seen {
		if m.Filter == "" || match(string(one.Body)) {
			m.Peeked = append(m.Peeked, show(one, t.Name))
		}
	}
	return p.topicPage(r, v, t, "messages", m), nil
}

// show formats a message body for display. It indents JSON and shows binary data as a hex dump.
func show(m *backend.PeekedMessage, topic string) shownMessage {
	out := shownMessage{PeekedMessage: m}
	out.Form, out.Text, out.Shown = formatBody(m)
	if out.Form != "hex" && len(m.Body) <= maxCopied && len(m.Body) == m.Size {
		to := url.URL{Scheme: "http", Host: m.Node, Path: "/pub", RawQuery: url.Values{"topic": {topic}}.Encode()}
		out.Command = "curl --data-binary " + escape.Shell(string(m.Body)) + " " + escape.Shell(to.String())
	}
	return out
}

func (p *Pages) publish(r *http.Request, v *clusterinfo.View, t *clusterinfo.Topic) (*page, error) {
	f := r.PostForm
	m := &messages{Count: 10, Body: f.Get("body"), Defer: f.Get("defer"), Node: f.Get("node"), Times: 1}
	again := func(problem string) (*page, error) {
		m.Problem = problem
		pg := p.topicPage(r, v, t, "messages", m)
		pg.Status = http.StatusUnprocessableEntity
		return pg, nil
	}

	if text := f.Get("times"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > 1000 {
			return again("Count must be a number from 1 to 1,000. Nothing was published.")
		}
		m.Times = n
	}
	var deferred time.Duration
	if m.Defer != "" {
		d, err := units.ParseDuration(m.Defer)
		if err != nil || d < 0 {
			return again("The delay must be a duration such as 500ms, 30s or 1h. Nothing was published.")
		}
		deferred = d
	}
	if m.Body == "" {
		return again("A message needs a body. Nothing was published.")
	}

	// Browsers send line ends of a text field as CR LF, whatever was typed.
	body := strings.ReplaceAll(m.Body, "\r\n", "\n")
	outcome, err := p.src.Execute(r, backend.Action{
		Name: "publish", Topic: t.Name, Node: m.Node, Body: []byte(body), Count: m.Times, Deferred: deferred,
	})
	if e, ok := errors.AsType[*httpapi.Error](err); ok && e.Status == http.StatusBadRequest {
		return again(sentence(e.Text) + " Nothing was published.")
	}
	if err != nil {
		return nil, err
	}

	self := p.base + link("topics", t.Name)
	text := "Published " + format.Count(m.Times, "message") + " to topic " + t.Name
	retry := []field{{"action", "publish"}, {"body", m.Body}, {"times", strconv.Itoa(m.Times)}, {"defer", m.Defer}}
	return p.finish(text, outcome, retry, self, self+"?tab=messages"), nil
}
