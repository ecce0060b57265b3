package web

import (
	"cmp"
	"context"
	"fmt"
	"html/template"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/chart"
	"nsqraft/nsqadmin/internal/series"
)

type channelPage struct {
	*clusterinfo.Channel
	State       backend.Status
	Delay       backend.Delay
	Pause       *pause // nil: it is not paused
	Span        string
	Spans       []string
	Pub, Fin    float64
	Growth      float64
	P99         float64
	Drain       string // estimated time until it is empty; "": already empty, or unknown
	DrainWhy    string
	Plots       []*chart.Plot
	Nodes       []channelNode
	NodeHeads   []heading
	Stale       []*clusterinfo.Node // nsqds with stale statistics
	Latency     *latencies
	Delivery    template.HTML // zone, region, elsewhere
	List        part          // of Clients
	Clients     []clientRow
	ClientCount int64
	ClientHeads []heading
	Missing     []string
	Backoff     string        // hint; "": none
	Last        bool          // it is the only channel of its topic
	Policies    []queuePolicy // at most one
	SetPolicy   string        // see newPolicyQuery
	OwnPolicy   bool          // SetPolicy edits an existing policy
}

type channelNode struct {
	*clusterinfo.ChannelOnNode
	State backend.Status
	Age   string
}

// A clientRow is a consumer on one nsqd.
type clientRow struct {
	*clusterinfo.ClientStats
	Topic, Channel, NSQD string
	Name                 string
	Badges               []badge
}

// Fin returns the consumer's finishes per second, or NaN if its nsqd does not report them.
func (c clientRow) Fin() float64 { return *cmp.Or(c.FinishRate, new(math.NaN())) }

// OldestAge returns the age of the consumer's oldest in-flight message in nanoseconds, or NaN if it is unknown.
func (c clientRow) OldestAge() float64 {
	return *cmp.Or(c.OldestInFlight, new(math.NaN())) * float64(time.Second)
}

// A badge is a word with an explanation.
type badge struct{ Word, Why string }

var channelNodeColumns = []column[channelNode]{
	{Key: "node", Title: "nsqd", compare: func(a, b channelNode) int { return strings.Compare(a.Node.Address, b.Node.Address) }},
	{Key: "state", Title: "State", compare: func(a, b channelNode) int { return cmp.Compare(b.State.Level.Rank(), a.State.Level.Rank()) }},
	{Key: "depth", Title: "Depth", Number: true, compare: func(a, b channelNode) int { return cmp.Compare(a.Stats.Depth, b.Stats.Depth) }},
	{Key: "disk", Title: "On disk", Number: true,
		compare: func(a, b channelNode) int { return cmp.Compare(a.Stats.BackendDepth, b.Stats.BackendDepth) }},
	{Key: "inflight", Title: "In flight", Number: true,
		compare: func(a, b channelNode) int { return cmp.Compare(a.Stats.InFlightCount, b.Stats.InFlightCount) }},
	{Key: "deferred", Title: "Deferred", Number: true,
		compare: func(a, b channelNode) int { return cmp.Compare(a.Stats.DeferredCount, b.Stats.DeferredCount) }},
	{Key: "requeued", Title: "Requeued", Number: true,
		compare: func(a, b channelNode) int { return cmp.Compare(a.Stats.RequeueCount, b.Stats.RequeueCount) }},
	{Key: "timedout", Title: "Timed out", Number: true,
		compare: func(a, b channelNode) int { return cmp.Compare(a.Stats.TimeoutCount, b.Stats.TimeoutCount) }},
	{Key: "messages", Title: "Messages", Number: true,
		compare: func(a, b channelNode) int { return cmp.Compare(a.Stats.MessageCount, b.Stats.MessageCount) }},
	{Key: "consumers", Title: "Consumers", Number: true,
		compare: func(a, b channelNode) int { return cmp.Compare(a.Stats.ClientCount, b.Stats.ClientCount) }},
}

const sinceVersion13 = "; requires nsqraft's nsqd 0.13.0 or later"

var clientColumns = []column[clientRow]{
	{Key: "channel", Title: "Channel", compare: func(a, b clientRow) int { return strings.Compare(a.Channel, b.Channel) }},
	{Key: "client", Title: "Consumer", compare: func(a, b clientRow) int { return strings.Compare(a.Name, b.Name) }},
	{Key: "agent", Title: "User agent", Minor: true,
		compare: func(a, b clientRow) int { return strings.Compare(a.UserAgent, b.UserAgent) }},
	{Key: "nsqd", Title: "nsqd", compare: func(a, b clientRow) int { return strings.Compare(a.NSQD, b.NSQD) }},
	{Key: "rdy", Title: "RDY", Number: true, Help: "maximum number of in-flight messages that the consumer accepts",
		compare: func(a, b clientRow) int { return cmp.Compare(a.ReadyCount, b.ReadyCount) }},
	{Key: "inflight", Title: "In flight", Number: true,
		compare: func(a, b clientRow) int { return cmp.Compare(a.InFlightCount, b.InFlightCount) }},
	{Key: "oldest", Title: "Oldest", Number: true, Help: "age of the consumer's oldest message in flight" + sinceVersion13,
		compare: func(a, b clientRow) int { return cmp.Compare(a.OldestAge(), b.OldestAge()) }},
	{Key: "fin", Title: "Fin/s", Number: true, Help: "finishes per second in the last 10 to 20 seconds" + sinceVersion13,
		compare: func(a, b clientRow) int { return cmp.Compare(a.Fin(), b.Fin()) }},
	{Key: "finished", Title: "Finished", Number: true, Minor: true,
		compare: func(a, b clientRow) int { return cmp.Compare(a.FinishCount, b.FinishCount) }},
	{Key: "requeued", Title: "Requeued", Number: true, Minor: true,
		compare: func(a, b clientRow) int { return cmp.Compare(a.RequeueCount, b.RequeueCount) }},
	{Key: "messages", Title: "Messages", Number: true, Minor: true,
		compare: func(a, b clientRow) int { return cmp.Compare(a.MessageCount, b.MessageCount) }},
	{Key: "connected", Title: "Connected", Number: true,
		compare: func(a, b clientRow) int { return cmp.Compare(b.ConnectTime, a.ConnectTime) }},
}

func (p *Pages) channel(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.view(r)
	t, c, pg := p.find(r, v)
	if pg != nil {
		return pg, nil
	}
	if name := r.FormValue("confirm"); name != "" {
		return p.confirmPage(r, name, t.Name, c.Name, r.Form["node"], "")
	}

	verdict := p.src.Verdict(v)
	k := series.Key{Topic: t.Name, Channel: c.Name}
	q := r.URL.Query()
	data := &channelPage{
		Channel: c, Spans: chartSpans, Pub: backend.RateOf(p.src, k, series.Published), Fin: backend.RateOf(p.src, k, series.Finished),
		Growth: backend.GrowthOf(p.src, k), P99: p99(c.E2ELatency), Last: t.OnlyReceiver(c.Name), ClientCount: c.Clients,
		Latency:  newLatencies(c.E2ELatency, channelLatencies(c)),
		Delivery: chart.StackedBar([]int64{c.ZoneLocal, c.RegionLocal, c.Global}, "zone", "region", "global"),
	}
	data.Policies = appendQueuePolicy(nil, v, t.Name, c.Name, c.Policy)
	data.SetPolicy = newPolicyQuery(v, t.Name, c.Name)
	data.OwnPolicy = hasOwnPolicy(v, t.Name, c.Name)

	unpolled := &backend.ChannelHealth{Status: backend.Status{Level: backend.Neutral, Word: "unknown", Why: "not polled yet"}}
	found := cmp.Or(verdict.Channel(t.Name, c.Name), unpolled)
	data.State = found.Status
	data.Delay = found.Delay
	data.Pause = p.pauseOf(t.Name, c.Name, c.Paused || c.PausedInRegistry, found.PausedAt)
	data.Drain, data.DrainWhy = drainTime(c.Depth, data.Pub, data.Fin)

	var length time.Duration
	data.Span, length = chartSpan(r)
	data.Plots = p.plots(k, length, readings{data.Pub, data.Fin, c.Depth})
	data.Plots[0].Title = "Received"

	for _, n := range c.Nodes {
		row := channelNode{ChannelOnNode: n, State: backend.StatusOf(health.NSQDState(n.Node, v.At)), Age: age(n.Node, v.At)}
		if n.Node.Stale() {
			data.Stale = append(data.Stale, n.Node)
		} else if n.Stats.Paused {
			row.State = backend.Status{Level: backend.Notice, Word: health.WordPaused, Why: "on this nsqd"}
		}
		data.Nodes = append(data.Nodes, row)
	}
	data.NodeHeads = sortTable(q, "nsort", "node", channelNodeColumns, data.Nodes)

	data.Clients, data.Missing = p.consumers(r, t.Name, c.Name, "")
	data.Backoff = backoffHint(data.Clients)
	data.ClientHeads = sortTable(q, "sort", "client", clientColumns[1:], data.Clients)
	data.List, data.Clients = partOf(q, data.Clients, clientRow.texts)

	return &page{
		Template: "channel", Title: t.Name + " / " + c.Name, Nav: "topics", JSON: "/api" + link("topics", t.Name, c.Name),
		Problems: verdict.OfTopic(t.Name, c.Name), Data: data,
	}, nil
}

// Answering returns the number of responsive nsqds that have the channel.
func (c *channelPage) Answering() int { return len(c.Nodes) - len(c.Stale) }

func (p *Pages) channelAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.view(r)
	t, c, pg := p.find(r, v)
	if pg != nil {
		return pg, nil
	}
	return p.act(r, t.Name, c.Name)
}

// drainTime estimates the time until a channel is empty, given its depth and its publish and
// finish rates in messages/s. why explains the estimate or its absence.
func drainTime(depth int64, pub, fin float64) (text, why string) {
	net := fin - pub
	switch {
	case depth == 0:
		return "", "no messages are queued"
	case math.IsNaN(net):
		return "", "rates are not known yet"
	case net <= 0.005 && fin <= 0.005:
		return "never", "consumers are not finishing messages"
	case net <= 0.005:
		return "never", "messages arrive at least as fast as consumers finish them"
	}
	seconds := float64(depth) / net
	if seconds > 365*24*3600 {
		return "over a year", "at the current rates"
	}
	return format.Span(time.Duration(math.Ceil(seconds)) * time.Second), "at the current rates"
}

// consumers returns the consumers of a topic, of one of its channels, or of an nsqd.
func (p *Pages) consumers(r *http.Request, topic, channel, node string) (rows []clientRow, missing []string) {
	stats, missing := p.clients(r.Context(), topic, channel, node)
	for address, s := range stats {
		for _, t := range s.Topics {
			if topic != "" && t.Name != topic {
				continue
			}
			for _, c := range t.Channels {
				if channel != "" && c.Name != channel {
					continue
				}
				for _, one := range c.Clients {
					rows = append(rows, newClientRow(one, t.Name, c.Name, address))
				}
			}
		}
	}

	slices.SortFunc(rows, func(a, b clientRow) int {
		return cmp.Or(
			strings.Compare(a.Channel, b.Channel),
			strings.Compare(a.Name, b.Name),
			strings.Compare(a.NSQD, b.NSQD),
			strings.Compare(a.RemoteAddress, b.RemoteAddress),
		)
	})
	return rows, missing
}

func newClientRow(c *clusterinfo.ClientStats, topic, channel, nsqd string) clientRow {
	row := clientRow{ClientStats: c, Topic: topic, Channel: channel, NSQD: nsqd, Name: cmp.Or(c.Hostname, c.ClientID, c.RemoteAddress)}
	// Client libraries use the first label of the host name as the default ID.
	if short, _, _ := strings.Cut(c.Hostname, "."); c.ClientID != "" && c.ClientID != short {
		row.Name = c.ClientID
	}
	add := func(yes bool, word, why string) {
		if yes {
			row.Badges = append(row.Badges, badge{word, why})
		}
	}
	add(c.SampleRate > 0, fmt.Sprintf("sampled %d %%", c.SampleRate), "the consumer receives only a sample of the messages")
	add(c.TLS, "TLS", strings.TrimSpace(c.TLSVersion+" "+c.CipherSuite))
	add(c.Deflate, "deflate", "compressed")
	add(c.Snappy, "snappy", "compressed")
	add(c.Authed, "authed", c.AuthIdentity)
	add(c.TopologyZone != "", "zone "+c.TopologyZone, "")
	add(c.TopologyRegion != "", "region "+c.TopologyRegion, "")
	return row
}

// texts returns the fields that the consumer filter searches.
func (c clientRow) texts() []string {
	return []string{c.Name, c.Hostname, c.Channel, c.NSQD, c.RemoteAddress, c.UserAgent}
}

// backoffHint returns a hint about consumers with RDY 0, or "" if there are none.
func backoffHint(rows []clientRow) string {
	idle := 0
	for _, c := range rows {
		if c.ReadyCount == 0 {
			idle++
		}
	}
	if idle == 0 {
		return ""
	}
	return fmt.Sprintf("RDY 0 on %d of %s: the consumers are backing off after failures, "+
		"or their max_in_flight is less than the number of nsqds.", idle, format.Count(len(rows), "connection"))
}

// clientsWait limits the total time that a page waits for client lists, regardless of the number of
// nsqds.
const clientsWait = 150 * time.Millisecond

// clients is Source.Clients limited to clientsWait. A page refreshes itself and shows a late
// response then.
func (p *Pages) clients(ctx context.Context, topic, channel, node string) (stats map[string]*clusterinfo.NodeStats, missing []string) {
	ctx, cancel := context.WithTimeout(ctx, clientsWait)
	defer cancel()
	return p.src.Clients(ctx, topic, channel, node)
}
