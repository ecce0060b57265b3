package api

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/series"
)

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
var topicSorts = map[string]func(b *backend.Backend, t *clusterinfo.Topic) float64{
	"backlog":   func(_ *backend.Backend, t *clusterinfo.Topic) float64 { return float64(series.Backlog(t)) },
	"in_flight": func(_ *backend.Backend, t *clusterinfo.Topic) float64 { return float64(t.InFlight) },
	"clients":   func(_ *backend.Backend, t *clusterinfo.Topic) float64 { return float64(t.Clients) },
	"channels":  func(_ *backend.Backend, t *clusterinfo.Topic) float64 { return float64(len(t.Channels)) },
	"messages":  func(_ *backend.Backend, t *clusterinfo.Topic) float64 { return float64(t.MessageCount) },
	"published": func(b *backend.Backend, t *clusterinfo.Topic) float64 {
		value, _ := b.Latest(series.Key{Topic: t.Name}, series.Published)
		return value
	},
	"finished": func(b *backend.Backend, t *clusterinfo.Topic) float64 {
		value, _ := b.Latest(series.Key{Topic: t.Name}, series.Finished)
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
func (a *API) detailedTopics(v *clusterinfo.View, message string, params url.Values) (any, error) {
	matches, err := nameMatcher(params.Get("q"))
	if err != nil {
		return nil, err
	}
	filter, ok := topicFilters[params.Get("filter")]
	if !ok {
		return nil, backend.ErrInvalidFilter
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
	if err := a.sortTopics(topics, params.Get("sort")); err != nil {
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
		answer.Topics = append(answer.Topics, a.topicDetail(t))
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
func (a *API) sortTopics(topics []*clusterinfo.Topic, by string) error {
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
		values[t] = value(a.backend, t)
	}
	slices.SortStableFunc(topics, func(x, y *clusterinfo.Topic) int {
		if turned {
			return cmp.Compare(values[x], values[y])
		}
		return cmp.Compare(values[y], values[x])
	})
	return nil
}

func (a *API) topicDetail(t *clusterinfo.Topic) *topicDetail {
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
		Published:  a.rate(series.Key{Topic: t.Name}, series.Published),
		Finished:   a.rate(series.Key{Topic: t.Name}, series.Finished),
	}
}
