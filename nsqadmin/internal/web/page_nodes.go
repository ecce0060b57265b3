package web

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/version"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/series"
)

type nodesPage struct {
	Heads    []heading
	Rows     []nodeRow
	Lookupds int
}

type nodeRow struct {
	*clusterinfo.Node
	State  backend.Status
	Age    string
	Uptime time.Duration // 0: unknown
	Older  bool          // its version is known, and another nsqd has a newer one
	Zone   string
	Pub    float64 // messages/s; NaN: unknown
	Fin    float64
}

var nodeColumns = []column[nodeRow]{
	{Key: "node", Title: "nsqd", compare: func(a, b nodeRow) int { return strings.Compare(a.Address, b.Address) }},
	{Key: "state", Title: "State", compare: func(a, b nodeRow) int { return cmp.Compare(b.State.Level.Rank(), a.State.Level.Rank()) }},
	{Key: "registered", Title: "Registered", Number: true, Help: "number of nsqlookupds that list this nsqd",
		compare: func(a, b nodeRow) int { return cmp.Compare(len(a.Lookupds), len(b.Lookupds)) }},
	{Key: "topics", Title: "Topics", Number: true, compare: func(a, b nodeRow) int { return cmp.Compare(a.TopicCount(), b.TopicCount()) }},
	{Key: "depth", Title: "Depth", Number: true, compare: func(a, b nodeRow) int { return cmp.Compare(a.Depth, b.Depth) }},
	{Key: "inflight", Title: "In flight", Number: true, compare: func(a, b nodeRow) int { return cmp.Compare(a.InFlight, b.InFlight) }},
	{Key: "pub", Title: "Pub/s", Number: true, compare: func(a, b nodeRow) int { return byFloat(a.Pub, b.Pub) }},
	{Key: "consumers", Title: "Consumers", Number: true, compare: func(a, b nodeRow) int { return cmp.Compare(a.Clients, b.Clients) }},
	{Key: "replication", Title: "Replication", compare: func(a, b nodeRow) int {
		return cmp.Compare(b.ReplicationState().Level.Rank(), a.ReplicationState().Level.Rank())
	}},
	{Key: "lag", Title: "Lag", Number: true, Help: "messages that the replica has not acknowledged",
		compare: func(a, b nodeRow) int { return cmp.Compare(a.Lag(), b.Lag()) }},
	{Key: "disk", Title: "Disk free", Number: true,
		compare: func(a, b nodeRow) int { return cmp.Compare(a.DiskFreeBytes, b.DiskFreeBytes) }},
	{Key: "uptime", Title: "Uptime", Number: true, compare: func(a, b nodeRow) int { return cmp.Compare(a.Uptime, b.Uptime) }},
	{Key: "version", Title: "Version", compare: func(a, b nodeRow) int { return version.Compare(a.Version, b.Version) }},
}

// TopicCount is the number of topics that the nsqd has.
func (n nodeRow) TopicCount() int {
	if n.Stats != nil {
		return len(n.Stats.Topics)
	}
	return len(n.Topics)
}

func (p *Pages) nodeRow(n *clusterinfo.Node, now time.Time) nodeRow {
	row := nodeRow{
		Node: n, Pub: math.NaN(), Fin: math.NaN(),
		State: backend.StatusOf(health.NSQDState(n, now)), Age: age(n, now),
		Zone: strings.Trim(n.TopologyRegion+" / "+n.TopologyZone, " /"),
	}
	if n.Stats != nil && n.Stats.StartTime > 0 && !n.Stale() {
		row.Uptime = now.Sub(time.Unix(n.Stats.StartTime, 0))
	}
	if f, ok := p.src.NodeRates(n.Address); ok {
		row.Pub, row.Fin = f.Published, f.Finished
	}
	return row
}

func (p *Pages) nodes(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.src.View()
	verdict := p.src.Verdict(v)
	data := &nodesPage{Lookupds: len(v.Lookupds)}
	newest := ""
	for _, n := range v.Nodes {
		if version.Compare(n.Version, newest) > 0 {
			newest = n.Version
		}
	}
	for _, n := range v.Nodes {
		row := p.nodeRow(n, v.At)
		row.Older = n.Version != "" && version.Compare(n.Version, newest) < 0
		if worst := verdict.OfNSQD(n.Address); len(worst) > 0 && worst[0].Level.Rank() > row.State.Level.Rank() {
			row.State.Level, row.State.Why = worst[0].Level, worst[0].What
		}
		data.Rows = append(data.Rows, row)
	}
	data.Heads = sortTable(r.URL.Query(), "sort", "node", nodeColumns, data.Rows)
	return &page{Template: "nodes", Title: "nsqds", Nav: "nodes", JSON: "/api/nodes", Problems: verdict.OfNSQDs(), Data: data}, nil
}

type nodePage struct {
	nodeRow
	List    part
	Topics  []nodeTopic
	Memory  *clusterinfo.MemoryStats
	Unknown bool // its consumers are not known
	Many    bool // it has too many topics to fetch all their consumers
	Lists   []lookupdMark
	Drains  bool // it is an nsqraft nsqd, which supports draining
}

// A lookupdMark says whether one nsqlookupd lists the nsqd.
type lookupdMark struct {
	Address string
	Lists   bool
}

type nodeTopic struct {
	*clusterinfo.TopicStats
	Tombstoned bool
	Total      int64
	Clients    int64
	Shown      []nodeChannel // of Channels, at most maxNestedRows
}

type nodeChannel struct {
	*clusterinfo.ChannelStats
	Consumers []clientRow // at most maxNestedRows
	More      int         // number of consumers omitted from Consumers
}

// maxNestedRows limits the channels per topic, and the consumers per channel, on an nsqd's page.
// The page of the topic or channel lists all of them.
const maxNestedRows = 20

// Unshown returns the number of channels omitted from Shown.
func (t nodeTopic) Unshown() int { return len(t.Channels) - len(t.Shown) }

func (p *Pages) findNode(r *http.Request, v *clusterinfo.View) (*clusterinfo.Node, *page) {
	address := chi.URLParam(r, "node")
	if n := v.Node(address); n != nil {
		return n, nil
	}
	if noDaemonResponded(v) {
		return nil, p.notPolledYet("nsqd", address, "nodes", backend.NoResponseText)
	}
	names := make([]string, len(v.Nodes))
	for i, n := range v.Nodes {
		names[i] = n.Address
	}
	pg := p.notFound("nsqd", address, names, func(n string) []string { return []string{"nodes", n} })
	pg.Nav = "nodes"
	return nil, pg
}

func (p *Pages) node(w http.ResponseWriter, r *http.Request) (*page, error) {
	v := p.view(r)
	n, pg := p.findNode(r, v)
	if pg != nil {
		return pg, nil
	}
	switch r.FormValue("confirm") {
	case "drain":
		return p.confirmDrain(r, n)
	case "":
	default:
		return nil, backend.ErrInvalidAction
	}

	data := &nodePage{nodeRow: p.nodeRow(n, v.At), Drains: strings.Contains(n.Version, "raft")}
	for _, l := range v.Lookupds {
		data.Lists = append(data.Lists, lookupdMark{l.Address, slices.Contains(n.Lookupds, l.Address)})
	}

	var topics []*clusterinfo.TopicStats
	if n.Stats != nil {
		topics = n.Stats.Topics
		data.Memory = n.Stats.Memory
	}
	data.List, topics = partOf(r.URL.Query(), topics, func(t *clusterinfo.TopicStats) []string { return []string{t.Name} })

	consumers := map[series.Key][]*clusterinfo.ClientStats{}
	data.Many = data.List.All > rowsPerPage
	if !data.Many {
		stats, missing := p.clients(r.Context(), "", "", n.Address)
		data.Unknown = len(missing) > 0
		if s := stats[n.Address]; s != nil {
			data.Memory = cmp.Or(s.Memory, data.Memory)
			for _, t := range s.Topics {
				for _, c := range t.Channels {
					consumers[series.Key{Topic: t.Name, Channel: c.Name}] = c.Clients
				}
			}
		}
	}

	for _, t := range topics {
		data.Topics = append(data.Topics, newNodeTopic(n, t, consumers))
	}

	return &page{
		Template: "node", Title: n.Address, Nav: "nodes", JSON: "/api" + link("nodes", n.Address),
		Problems: p.src.Verdict(v).OfNSQD(n.Address), Data: data,
	}, nil
}

func newNodeTopic(n *clusterinfo.Node, t *clusterinfo.TopicStats, consumers map[series.Key][]*clusterinfo.ClientStats) nodeTopic {
	row := nodeTopic{TopicStats: t, Total: t.Depth}
	for _, c := range t.Channels {
		row.Total += c.Depth
		row.Clients += c.ClientCount
	}
	row.Tombstoned = slices.ContainsFunc(n.Producer.Topics, func(pt clusterinfo.ProducerTopic) bool {
		return pt.Topic == t.Name && pt.Tombstoned
	})
	for _, c := range t.Channels[:min(len(t.Channels), maxNestedRows)] {
		clients := consumers[series.Key{Topic: t.Name, Channel: c.Name}]
		shown := nodeChannel{ChannelStats: c, More: max(0, len(clients)-maxNestedRows)}
		for _, one := range clients[:len(clients)-shown.More] {
			shown.Consumers = append(shown.Consumers, newClientRow(one, t.Name, c.Name, n.Address))
		}
		row.Shown = append(row.Shown, shown)
	}
	return row
}

func (p *Pages) nodeAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	n, pg := p.findNode(r, p.view(r))
	if pg != nil {
		return pg, nil
	}
	if r.PostForm.Get("action") != "drain" {
		return nil, backend.ErrInvalidAction
	}
	if r.PostForm.Get("confirmed") == "" {
		return p.confirmDrain(r, n)
	}
	outcome, err := p.src.Execute(r, backend.Action{Name: "drain_nsqd", Node: n.Address})
	if err != nil {
		return nil, err
	}
	self := p.base + link("nodes", n.Address)
	return p.finish("Started draining nsqd "+n.Address, outcome, []field{{"action", "drain"}, {"confirmed", "1"}}, self, self), nil
}

func (p *Pages) confirmDrain(r *http.Request, n *clusterinfo.Node) (*page, error) {
	if err := backend.Authorize(r, auth.Admin); err != nil {
		return nil, err
	}
	self := p.base + link("nodes", n.Address)
	c := &confirmation{
		Title: "Drain nsqd " + n.Address + "?", Button: "Drain", Danger: true, To: self, Back: self,
		Fields: []field{{"action", "drain"}, {"confirmed", "1"}},
		Effects: []string{
			"The nsqd rejects new messages. Producers get an error and must publish to another nsqd.",
			"The nsqd continues to deliver its " + format.Count(n.Depth+n.InFlight, "message") + " and unregisters when it is empty.",
		},
		Warnings: []string{"To cancel the drain, restart the nsqd."},
	}
	if pending := n.PendingDeadLetters(); pending > 0 {
		c.Warnings = append(c.Warnings,
			"The nsqd also has "+format.Count(pending, "pending dead letter")+", which a drain does not deliver.")
	}
	if n.Clients == 0 && n.Depth > 0 {
		c.Warnings = append(c.Warnings, "The nsqd has no consumers. The drain cannot finish until a consumer connects.")
	}
	return &page{Template: "confirm", Title: c.Title, Nav: "nodes", Frozen: true, Data: c}, nil
}

// ReplicationState returns the state of the replication of the nsqd's own messages.
func (n nodeRow) ReplicationState() backend.Status {
	return backend.StatusOf(health.ReplicationState(n.Node))
}

// Lag returns the number of messages that the nsqd's replica has yet to acknowledge, or -1 if it is
// unknown or there is no replication.
func (n nodeRow) Lag() int64 {
	if own := n.Replication(); own != nil && own.Lag != nil && !n.Stale() {
		return *own.Lag
	}
	return -1
}
