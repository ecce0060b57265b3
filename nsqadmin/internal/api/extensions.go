package api

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/units"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/series"
)

// extensionRoutes adds nsqraft's extensions to the upstream API.
func (a *API) extensionRoutes(rt *httpapi.Router) {
	rt.V1("GET", a.base+"/api/overview", a.overview)
	rt.V1("GET", a.base+"/api/cluster", a.cluster)
	rt.V1Body("POST", a.base+"/api/cluster", a.postCluster)
	rt.V1Body("POST", a.base+"/api/nodes/{node}", a.postNode)
	rt.V1("GET", a.base+"/api/policies", a.listPolicies)
	rt.V1("GET", a.base+"/api/activity", a.listActivity)
	rt.V1("GET", a.base+"/api/history", a.showHistory)
	rt.V1("GET", a.base+"/api/topics/{topic}/peek", a.showMessages)
	rt.Handle("GET", a.base+"/api/events", a.streams)
}

var (
	errInvalidQuery  = httpapi.NewError(http.StatusBadRequest, "INVALID_QUERY")
	errInvalidSort   = httpapi.NewError(http.StatusBadRequest, "INVALID_SORT")
	errInvalidWait   = httpapi.NewError(http.StatusBadRequest, "INVALID_WAIT")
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
func (a *API) overview(r *http.Request) (any, error) {
	v, message, err := a.backend.Current(r)
	if err != nil {
		return nil, err
	}

	verdict := a.backend.Verdict(v)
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
		Published: a.rate(series.Key{}, series.Published),
		Finished:  a.rate(series.Key{}, series.Finished),
		Nodes:     make(map[clusterinfo.State]int),
		Lookupds:  make(map[clusterinfo.State]int),
		Verdict:   newVerdictJSON(verdict),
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
func (a *API) rate(k series.Key, m series.Metric) *float64 {
	value, ok := a.backend.Latest(k, m)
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
func (a *API) cluster(r *http.Request) (any, error) {
	v, message, err := a.backend.Current(r)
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

	for _, period := range a.backend.LeaderPeriods(time.Hour) {
		row := leaderPeriodJSON{Node: period.Node, Term: period.Term, From: period.From}
		if !period.To.IsZero() {
			row.To = &period.To
		}
		answer.Reigns = append(answer.Reigns, row)
	}

	if one, other, _ := audit.DivergentMembers(v); one != "" {
		answer.Differ = []string{one, other}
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

// listActivity responds with the newest events, newest first. Parameters: limit (100,
// at most 1000), kind, topic, channel, node.
func (a *API) listActivity(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	limit, err := intParam(params, "limit", 1, 1000, 100, errInvalidLimit)
	if err != nil {
		return nil, err
	}
	matches := func(name, value string) bool { return !params.Has(name) || params.Get(name) == value }
	visible := backend.VisibleEvents(r)
	events := a.backend.Events(limit, func(e *audit.Event) bool {
		return visible(e) &&
			matches("kind", e.Kind) && matches("topic", e.Topic) && matches("channel", e.Channel) && matches("node", e.Node)
	})
	return struct {
		Events []*audit.Event `json:"events"`
	}{append([]*audit.Event{}, events...)}, nil
}

// showHistory responds with points of one metric. Parameters: metric (depth, published,
// finished, in_flight, requeued, timed_out), topic, channel, span (10m; at most 24h).
func (a *API) showHistory(r *http.Request) (any, error) {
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
		if span, err = units.ParseDuration(params.Get("span")); err != nil || span <= 0 || span > 24*time.Hour {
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
	key := series.Key{Topic: params.Get("topic"), Channel: params.Get("channel")}
	for _, p := range a.backend.Series(key, series.Metric(m), span) {
		row := pointJSON{At: p.At.UTC()}
		if p.Value == p.Value { // not NaN, which JSON does not have
			row.Value = &p.Value
		}
		answer.Points = append(answer.Points, row)
	}
	return answer, nil
}
