package nsqadmin

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/series"
)

// extensionRoutes adds nsqraft's extensions to the upstream API.
func (h *api) extensionRoutes(rt *httpapi.Router) {
	rt.V1("GET", h.base+"/api/overview", h.overview)
	rt.V1("GET", h.base+"/api/cluster", h.cluster)
	rt.V1Body("POST", h.base+"/api/cluster", h.postCluster)
	rt.V1Body("POST", h.base+"/api/nodes/{node}", h.postNode)
	rt.V1("GET", h.base+"/api/policies", h.listPolicies)
	rt.V1("GET", h.base+"/api/activity", h.listActivity)
	rt.V1("GET", h.base+"/api/history", h.showHistory)
	rt.V1("GET", h.base+"/api/topics/{topic}/peek", h.showMessages)
	rt.Handle("GET", h.base+"/api/events", h.streams)
}

var (
	errInvalidQuery  = httpapi.NewError(http.StatusBadRequest, "INVALID_QUERY")
	errInvalidSort   = httpapi.NewError(http.StatusBadRequest, "INVALID_SORT")
	errInvalidFilter = httpapi.NewError(http.StatusBadRequest, "INVALID_FILTER")
	errInvalidLimit  = httpapi.NewError(http.StatusBadRequest, "INVALID_LIMIT")
	errInvalidCursor = httpapi.NewError(http.StatusBadRequest, "INVALID_CURSOR")
	errInvalidMetric = httpapi.NewError(http.StatusBadRequest, "INVALID_METRIC")
	errInvalidSpan   = httpapi.NewError(http.StatusBadRequest, "INVALID_SPAN")
)

// intParam parses the integer parameter name. It returns otherwise if the parameter is absent, and
// the error invalid if it is not an integer in [low, high].
func intParam(params url.Values, name string, low, high, otherwise int, invalid error) (int, error) {
	if !params.Has(name) {
		return otherwise, nil
	}
	n, err := strconv.Atoi(params.Get(name))
	if err != nil || n < low || n > high {
		return 0, invalid
	}
	return n, nil
}

// overview responds with cluster-wide totals and the health verdict.
func (h *api) overview(r *http.Request) (any, error) {
	v, message, err := h.monitor.current(r)
	if err != nil {
		return nil, err
	}
	verdict := h.recorder.verdict(v)
	answer := struct {
		At        time.Time                 `json:"at"`
		Topics    int                       `json:"topics"`
		Channels  int                       `json:"channels"`
		Depth     int64                     `json:"depth"` // of topics and channels
		InFlight  int64                     `json:"in_flight"`
		Deferred  int64                     `json:"deferred"`
		Consumers int64                     `json:"consumers"`
		Messages  int64                     `json:"message_count"`
		Published *float64                  `json:"published_per_second"` // null: not known yet
		Finished  *float64                  `json:"finished_per_second"`
		Nodes     map[clusterinfo.State]int `json:"nodes"` // by state
		Lookupds  map[clusterinfo.State]int `json:"nsqlookupds"`
		Cluster   *clusterinfo.Cluster      `json:"cluster"` // null: not replicated
		Verdict   *verdictJSON              `json:"verdict"` // overall health
		Message   string                    `json:"message"`
	}{
		At:        v.At,
		Topics:    len(v.Topics),
		Published: h.rate(series.Key{}, series.Published),
		Finished:  h.rate(series.Key{}, series.Finished),
		Nodes:     make(map[clusterinfo.State]int),
		Lookupds:  make(map[clusterinfo.State]int),
		Verdict:   verdict.json(),
		Message:   message,
	}
	for _, t := range v.Topics {
		answer.Channels += len(t.Channels)
		answer.Depth += series.Backlog(t)
		answer.InFlight += t.InFlight
		answer.Deferred += t.Deferred
		answer.Consumers += t.Clients
		answer.Messages += t.MessageCount
	}
	for _, n := range verdict.NSQDs {
		answer.Nodes[n.State]++
	}
	for _, l := range v.Lookupds {
		answer.Lookupds[l.State]++
	}
	answer.Cluster, _ = v.Cluster()
	return answer, nil
}

// rate returns the newest value of a metric, nil if it is not known.
func (h *api) rate(k series.Key, m series.Metric) *float64 {
	value, ok := h.recorder.latest(k, m)
	if !ok {
		return nil
	}
	return &value
}

// A lookupdJSON is the API representation of an nsqlookupd.
type lookupdJSON struct {
	Address    string            `json:"address"`
	State      clusterinfo.State `json:"state"`
	Error      string            `json:"error,omitempty"`
	AnsweredAt time.Time         `json:"answered_at"`
	RoundTrip  float64           `json:"round_trip_ms"`
	Version    string            `json:"version"`
	StaleMS    int64             `json:"stale_ms"` // -1: upstream nsqlookupd, or unknown
	Index      uint64            `json:"index"`    // 0: upstream nsqlookupd
	NodeID     string            `json:"node_id,omitempty"`
	Producers  int               `json:"producers"`
	Topics     int               `json:"topics"`
}

// A leaderPeriodJSON is a period with one leader, or without a leader.
type leaderPeriodJSON struct {
	Node string     `json:"node"` // empty: no leader
	Term uint64     `json:"term"`
	From time.Time  `json:"from"`
	To   *time.Time `json:"to"` // null: ongoing
}

// cluster responds with the state of the nsqlookupds and the leaders of the last hour.
func (h *api) cluster(r *http.Request) (any, error) {
	v, message, err := h.monitor.current(r)
	if err != nil {
		return nil, err
	}
	answer := struct {
		Cluster  *clusterinfo.Cluster `json:"cluster"` // null: not replicated
		From     string               `json:"from"`    // the nsqlookupd that reported Cluster
		Lookupds []*lookupdJSON       `json:"nsqlookupds"`
		Reigns   []leaderPeriodJSON   `json:"reigns"` // oldest first
		Differ   []string             `json:"differing_members"`
		Message  string               `json:"message"`
	}{Lookupds: []*lookupdJSON{}, Reigns: []leaderPeriodJSON{}, Differ: []string{}, Message: message}
	c, from := v.Cluster()
	if c != nil {
		answer.Cluster, answer.From = c, from.Address
	}
	for _, l := range v.Lookupds {
		answer.Lookupds = append(answer.Lookupds, newLookupd(l))
	}
	for _, period := range h.recorder.leaderPeriods(time.Hour) {
		row := leaderPeriodJSON{Node: period.Node, Term: period.Term, From: period.From}
		if !period.To.IsZero() {
			row.To = &period.To
		}
		answer.Reigns = append(answer.Reigns, row)
	}
	if a, b, _ := audit.DivergentMembers(v); a != "" {
		answer.Differ = []string{a, b}
	}
	return answer, nil
}

func newLookupd(l *clusterinfo.Lookupd) *lookupdJSON {
	row := &lookupdJSON{
		Address:    l.Address,
		State:      l.State,
		AnsweredAt: l.AnsweredAt,
		RoundTrip:  float64(l.RoundTrip) / float64(time.Millisecond),
		Version:    l.Version,
		StaleMS:    l.StaleMS,
		Index:      l.Index,
		Producers:  len(l.Producers),
		Topics:     len(l.Channels),
	}
	if l.Err != nil {
		row.Error = clusterinfo.Cause(l.Err)
	}
	if l.Cluster != nil {
		row.NodeID = l.Cluster.NodeID
	}
	return row
}

// postCluster performs transfer_leadership, remove_member or snapshot on the member named by
// "node".
func (h *api) postCluster(r *http.Request) (any, error) {
	var body struct {
		Action string `json:"action"`
		Node   string `json:"node"`
	}
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}
	switch body.Action {
	case "transfer_leadership", "remove_member", "snapshot":
		return actionResponse(h.executor.execute(r, action{name: body.Action, node: body.Node}))
	}
	return nil, errInvalidAction
}

// postNode drains an nsqd.
func (h *api) postNode(r *http.Request) (any, error) {
	var body struct {
		Action string `json:"action"`
	}
	if err := readJSON(r, &body); err != nil {
		return nil, err
	}
	if body.Action != "drain" {
		return nil, errInvalidAction
	}
	return actionResponse(h.executor.execute(r, action{name: "drain_nsqd", node: chi.URLParam(r, "node")}))
}

// listActivity answers with the newest events, newest first. Parameters: limit (100,
// at most 1000), kind, topic, channel, node.
func (h *api) listActivity(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	limit, err := intParam(params, "limit", 1, 1000, 100, errInvalidLimit)
	if err != nil {
		return nil, err
	}
	matches := func(name, value string) bool { return !params.Has(name) || params.Get(name) == value }
	events := h.recorder.events(limit, func(e *audit.Event) bool {
		return matches("kind", e.Kind) && matches("topic", e.Topic) && matches("channel", e.Channel) && matches("node", e.Node)
	})
	return struct {
		Events []*audit.Event `json:"events"`
	}{append([]*audit.Event{}, events...)}, nil
}

// showHistory answers with points of one metric. Parameters: metric (depth, published,
// finished, in_flight, requeued, timed_out), topic, channel, span (10m; at most 24h).
func (h *api) showHistory(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	m := slices.Index([]string{"depth", "published", "finished", "in_flight", "requeued", "timed_out"}, params.Get("metric"))
	if m < 0 {
		return nil, errInvalidMetric
	}
	span := 10 * time.Minute
	if params.Has("span") {
		if span, err = time.ParseDuration(params.Get("span")); err != nil || span <= 0 || span > 24*time.Hour {
			return nil, errInvalidSpan
		}
	}
	type pointJSON struct {
		At    time.Time `json:"at"`
		Value *float64  `json:"value"` // null: not known
	}
	answer := struct {
		Points []pointJSON `json:"points"`
	}{[]pointJSON{}}
	for _, p := range h.recorder.series(series.Key{Topic: params.Get("topic"), Channel: params.Get("channel")}, series.Metric(m), span) {
		row := pointJSON{At: p.At.UTC()}
		if p.Value == p.Value { // not NaN, which JSON does not have
			row.Value = &p.Value
		}
		answer.Points = append(answer.Points, row)
	}
	return answer, nil
}

// A topicDetail is a row of the detailed topic list.
type topicDetail struct {
	TopicName  string   `json:"topic_name"`
	Depth      int64    `json:"depth"` // excludes the channels, as everywhere in the API
	Backlog    int64    `json:"backlog"`
	InFlight   int64    `json:"in_flight_count"`
	Deferred   int64    `json:"deferred_count"`
	Requeued   int64    `json:"requeue_count"`
	TimedOut   int64    `json:"timeout_count"`
	Messages   int64    `json:"message_count"`
	Clients    int64    `json:"client_count"`
	Channels   int      `json:"channels"`
	Nodes      int      `json:"nodes"`
	StaleNodes int      `json:"stale_nodes"`
	Paused     bool     `json:"paused"`
	PausedOn   int      `json:"paused_on"` // nodes
	Inactive   bool     `json:"inactive"`
	Published  *float64 `json:"published_per_second"` // null: not known yet
	Finished   *float64 `json:"finished_per_second"`
}

// topicSorts maps each sort parameter of the topic list to the value to sort by. The default
// order is descending.
var topicSorts = map[string]func(rec *recorder, t *clusterinfo.Topic) float64{
	"backlog":   func(_ *recorder, t *clusterinfo.Topic) float64 { return float64(series.Backlog(t)) },
	"in_flight": func(_ *recorder, t *clusterinfo.Topic) float64 { return float64(t.InFlight) },
	"clients":   func(_ *recorder, t *clusterinfo.Topic) float64 { return float64(t.Clients) },
	"channels":  func(_ *recorder, t *clusterinfo.Topic) float64 { return float64(len(t.Channels)) },
	"messages":  func(_ *recorder, t *clusterinfo.Topic) float64 { return float64(t.MessageCount) },
	"published": func(rec *recorder, t *clusterinfo.Topic) float64 {
		value, _ := rec.latest(series.Key{Topic: t.Name}, series.Published)
		return value
	},
	"finished": func(rec *recorder, t *clusterinfo.Topic) float64 {
		value, _ := rec.latest(series.Key{Topic: t.Name}, series.Finished)
		return value
	},
}

var topicFilters = map[string]func(t *clusterinfo.Topic) bool{
	"":            func(*clusterinfo.Topic) bool { return true },
	"backlog":     health.HasBacklog,
	"no_consumer": func(t *clusterinfo.Topic) bool { return t.Clients == 0 && !t.Inactive() },
	"paused":      func(t *clusterinfo.Topic) bool { return t.Paused },
	"inactive":    (*clusterinfo.Topic).Inactive,
	"ephemeral":   func(t *clusterinfo.Topic) bool { return wire.Ephemeral(t.Name) },
}

const (
	maxTopicRows = 1000
	maxQuery     = 256 // bytes
)

// detailedTopics serves /api/topics?detail=1. Its parameters are:
//
//	q       a substring of the name, or /a regular expression/
//	filter  a key of topicFilters
//	sort    name, or a key of topicSorts; a leading minus reverses the order
//	limit   default 100, at most 1000
//	cursor  from the previous response
//
// When paging in the order of a changing value, a topic may appear twice or not at all.
func (h *api) detailedTopics(v *clusterinfo.View, message string, params url.Values) (any, error) {
	matches, err := nameMatcher(params.Get("q"))
	if err != nil {
		return nil, err
	}
	filter, ok := topicFilters[params.Get("filter")]
	if !ok {
		return nil, errInvalidFilter
	}
	limit, err := intParam(params, "limit", 1, maxTopicRows, 100, errInvalidLimit)
	if err != nil {
		return nil, err
	}
	from, err := intParam(params, "cursor", 0, 1<<30, 0, errInvalidCursor)
	if err != nil {
		return nil, err
	}
	var topics []*clusterinfo.Topic
	for _, t := range v.Topics {
		if matches(t.Name) && filter(t) {
			topics = append(topics, t)
		}
	}
	if err := h.sortTopics(topics, params.Get("sort")); err != nil {
		return nil, err
	}
	answer := struct {
		Topics  []*topicDetail `json:"topics"`
		Total   int            `json:"total"`            // topics that match
		Cursor  string         `json:"cursor,omitempty"` // for the next page; absent on the last page
		Message string         `json:"message"`
	}{Topics: []*topicDetail{}, Total: len(topics), Message: message}
	from = min(from, len(topics))
	to := min(from+limit, len(topics))
	for _, t := range topics[from:to] {
		answer.Topics = append(answer.Topics, h.topicDetail(t))
	}
	if to < len(topics) {
		answer.Cursor = strconv.Itoa(to)
	}
	return answer, nil
}

// nameMatcher returns a predicate for the q parameter: a case-insensitive substring, or a
// regular expression if q starts with a slash.
func nameMatcher(q string) (func(string) bool, error) {
	if len(q) > maxQuery {
		return nil, errInvalidQuery
	}
	if expr, ok := strings.CutPrefix(q, "/"); ok {
		re, err := regexp.Compile(strings.TrimSuffix(expr, "/"))
		if err != nil {
			return nil, errInvalidQuery
		}
		return re.MatchString, nil
	}
	q = strings.ToLower(q)
	return func(name string) bool { return strings.Contains(strings.ToLower(name), q) }, nil
}

// sortTopics sorts topics according to the sort parameter by. topics must be sorted by name,
// and ties keep that order.
func (h *api) sortTopics(topics []*clusterinfo.Topic, by string) error {
	by, turned := strings.CutPrefix(by, "-")
	if by == "" || by == "name" {
		if turned {
			slices.Reverse(topics)
		}
		return nil
	}
	value, ok := topicSorts[by]
	if !ok {
		return errInvalidSort
	}
	values := make(map[*clusterinfo.Topic]float64, len(topics))
	for _, t := range topics {
		values[t] = value(h.recorder, t)
	}
	slices.SortStableFunc(topics, func(a, b *clusterinfo.Topic) int {
		if turned {
			return cmp.Compare(values[a], values[b])
		}
		return cmp.Compare(values[b], values[a])
	})
	return nil
}

func (h *api) topicDetail(t *clusterinfo.Topic) *topicDetail {
	return &topicDetail{
		TopicName:  t.Name,
		Depth:      t.Depth,
		Backlog:    series.Backlog(t),
		InFlight:   t.InFlight,
		Deferred:   t.Deferred,
		Requeued:   t.Requeued,
		TimedOut:   t.TimedOut,
		Messages:   t.MessageCount,
		Clients:    t.Clients,
		Channels:   len(t.Channels),
		Nodes:      len(t.Nodes),
		StaleNodes: t.StaleNodes,
		Paused:     t.Paused,
		PausedOn:   t.PausedOn,
		Inactive:   t.Inactive(),
		Published:  h.rate(series.Key{Topic: t.Name}, series.Published),
		Finished:   h.rate(series.Key{Topic: t.Name}, series.Finished),
	}
}
