package web

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqadmin/internal/backend"
)

// A channelsPage is the list of the channels of all topics.
type channelsPage struct {
	filteredList
	Rows []channelRow
}

// A channelRow is a channel in the list of all channels, or in that of its topic.
type channelRow struct {
	*backend.ChannelHealth
	Applying []*policy.Policy // see applyingPolicies
}

// appendChannelRows appends a row for each channel of t.
func appendChannelRows(rows []channelRow, v *clusterinfo.View, t *backend.TopicHealth) []channelRow {
	stored := v.Policies()
	for i := range t.ChannelHealth {
		c := &t.ChannelHealth[i]
		rows = append(rows, channelRow{c, applyingPolicies(stored, t.Name, c.Name, c.Policy)})
	}
	return rows
}

// FullName returns the name as "topic/channel".
func (c channelRow) FullName() string { return c.Topic + "/" + c.Name }

// P99 returns the 99th percentile of the latency in nanoseconds, or NaN if it is not known.
func (c channelRow) P99() float64 { return p99(c.E2ELatency) }

// comparePolicies orders channels by the selectors of their policies. Channels without a policy come last.
func comparePolicies(a, b channelRow) int {
	if len(a.Applying) == 0 || len(b.Applying) == 0 {
		return cmp.Compare(len(b.Applying), len(a.Applying))
	}
	return slices.CompareFunc(a.Applying, b.Applying, func(p, q *policy.Policy) int {
		return cmp.Or(strings.Compare(p.Topic, q.Topic), strings.Compare(p.Channel, q.Channel))
	})
}

const delayHelp = "how long the oldest unfinished message has been due; upstream nsqd does not report it"

// channelColumns has the columns of both channel tables.
var channelColumns = []column[channelRow]{
	{Key: "name", Title: "Channel", compare: func(a, b channelRow) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), strings.Compare(a.Name, b.Name))
	}},
	{Key: "state", Title: "State", compare: func(a, b channelRow) int { return cmp.Compare(b.Level.Rank(), a.Level.Rank()) }},
	{Key: "depth", Title: "Depth", Number: true, Help: "queued messages, in memory and on disk",
		compare: func(a, b channelRow) int { return cmp.Compare(a.Depth, b.Depth) }},
	{Key: "delay", Title: "Delay", Number: true, Help: delayHelp, compare: func(a, b channelRow) int { return a.Delay.Compare(b.Delay) }},
	{Key: "size", Title: "Size", Number: true, Minor: true, Help: "size of the unfinished messages",
		compare: func(a, b channelRow) int { return cmp.Compare(a.Backlog().Bytes, b.Backlog().Bytes) }},
	{Key: "in", Title: "In/s", Number: true, compare: func(a, b channelRow) int { return byFloat(a.PublishRate, b.PublishRate) }},
	{Key: "fin", Title: "Fin/s", Number: true, compare: func(a, b channelRow) int { return byFloat(a.FinishRate, b.FinishRate) }},
	{Key: "inflight", Title: "In flight", Number: true, Minor: true,
		compare: func(a, b channelRow) int { return cmp.Compare(a.InFlight, b.InFlight) }},
	{Key: "deferred", Title: "Deferred", Number: true, Minor: true,
		compare: func(a, b channelRow) int { return cmp.Compare(a.Deferred, b.Deferred) }},
	{Key: "requeued", Title: "Requeued", Number: true, Minor: true,
		compare: func(a, b channelRow) int { return cmp.Compare(a.Requeued, b.Requeued) }},
	{Key: "timedout", Title: "Timed out", Number: true, Minor: true,
		compare: func(a, b channelRow) int { return cmp.Compare(a.TimedOut, b.TimedOut) }},
	{Key: "p99", Title: "p99", Number: true, Minor: true, Help: "99th percentile of the time from publish to finish; maximum across nsqds",
		compare: func(a, b channelRow) int { return byFloat(a.P99(), b.P99()) }},
	{Key: "consumers", Title: "Consumers", Number: true, compare: func(a, b channelRow) int { return cmp.Compare(a.Clients, b.Clients) }},
	{Key: "policy", Title: "Policy", compare: comparePolicies},
}

var (
	allChannelsColumns  = withoutColumns(channelColumns, "size", "requeued", "timedout", "p99")
	topicChannelColumns = withoutColumns(channelColumns, "policy")
)

// channelFilters lists the filters of /channels.
var channelFilters = []listFilter[channelRow]{
	{"", "All", func(channelRow) bool { return true }},
	{"attention", "Needs attention", func(c channelRow) bool { return c.HasProblem || c.Level.Rank() >= backend.Caution.Rank() }},
	{"notes", "Notes", func(c channelRow) bool { return c.HasNote }},
	{"backlog", "Backlog", func(c channelRow) bool { return health.ChannelHasBacklog(c.Channel) }},
	{"noconsumer", "No consumer", func(c channelRow) bool { return c.Clients == 0 }},
	{"paused", "Paused", func(c channelRow) bool { return c.Paused || c.PausedInRegistry }},
	{"inactive", "Inactive", func(c channelRow) bool { return c.Inactive() }},
	{"ephemeral", "Ephemeral", func(c channelRow) bool { return wire.Ephemeral(c.Name) }},
}

func (p *Pages) channels(_ http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.src.View()
	q := r.URL.Query()
	verdict := p.src.Verdict(v)
	var all []channelRow
	for i := range verdict.Topics {
		all = appendChannelRows(all, v, &verdict.Topics[i])
	}
	data := new(channelsPage)
	data.filteredList, data.Rows = filterList(q, all, channelRow.FullName, channelFilters)
	data.Heads = sortTable(q, "sort", "name", allChannelsColumns, data.Rows)
	data.Rows, data.Pages = onPage(data.Rows, rowsPerPage, q.Get("page"))
	return &page{Template: "channels", Title: "Channels", Nav: "channels", Data: data}, nil
}
