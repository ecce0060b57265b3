package web

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/series"
)

// now is the current time in all page tests.
var now = time.Date(2026, 3, 14, 15, 9, 26, 0, time.UTC)

// A fake is a Source with a fixed View. It derives rates from names, so they are the same in every
// run.
type fake struct {
	copies      clusterinfo.CopiesPreview
	v           *clusterinfo.View
	leaders     []series.LeaderPeriod
	auditLog    []*audit.Event
	user        string
	role        auth.Role
	verdicts    backend.VerdictCache
	verdict     *backend.Verdict // if set, it replaces the health check
	clientStats map[string]*clusterinfo.NodeStats
	missing     []string
	messages    []*backend.PeekedMessage
	queued      []*backend.QueuedMessage
	deadLetters backend.DeadLetterList
	silences    map[string]health.Silence

	mu       sync.Mutex // guards executed
	executed []backend.Action
	results  []clusterinfo.Result
	err      error
}

func (f *fake) View() *clusterinfo.View { return f.v }

func (f *fake) FirstView(context.Context) *clusterinfo.View { return f.v }

func (f *fake) Verdict(v *clusterinfo.View) *backend.Verdict {
	if f.verdict != nil {
		return f.verdict
	}
	return f.verdicts.Evaluate(f, v)
}

func (f *fake) base(k series.Key, m series.Metric) float64 {
	seed := 7
	for _, r := range k.Topic + k.Channel {
		seed = seed*31%9973 + int(r)
	}
	if k == (series.Key{}) {
		seed = 4000
	}
	switch m {
	case series.Depth:
		if t := f.v.Topic(k.Topic); t != nil {
			if c := t.Channel(k.Channel); c != nil {
				return float64(c.Depth)
			}
			return float64((&backend.TopicHealth{Topic: t}).Total())
		}
		return 21000
	case series.InFlight:
		return float64(seed % 50)
	}
	return float64(seed%900) / 3
}

func (f *fake) Series(k series.Key, m series.Metric, length time.Duration) []series.Point {
	const n = 150
	points := make([]series.Point, n)
	top := f.base(k, m)
	for i := range points {
		at := now.Add(-length + time.Duration(i)*length/(n-1))
		x := float64(i) / n
		wave := 0.87 + 0.12*math.Sin(x*9+top) + 0.07*math.Sin(x*37) + 0.06*math.Sin(x*83+1)
		if m == series.Depth {
			wave = 0.4 + 0.6*x*x + 0.05*math.Sin(x*20)
		}
		points[i] = series.Point{At: at, Value: math.Max(0, top*wave)}
	}
	return points
}

func (f *fake) Latest(k series.Key, m series.Metric) (float64, bool) {
	if t := f.v.Topic(k.Topic); k.Topic != "" && (t == nil || t.Inactive()) {
		return 0, false
	}
	return f.base(k, m), true
}

func (f *fake) Growth(k series.Key, _ time.Duration) (float64, bool) {
	if strings.Contains(k.Topic, "slow") {
		return 31.5, true
	}
	return 0.2, k.Topic != "new"
}

func (f *fake) NodeRates(address string) (series.Rates, bool) {
	n := f.v.Node(address)
	return series.Rates{Published: 120.5, Finished: 119}, n != nil && !n.Stale()
}

func (f *fake) LeaderPeriods(time.Duration) []series.LeaderPeriod { return f.leaders }

func (f *fake) Events(limit int, keep func(*audit.Event) bool) []*audit.Event {
	var out []*audit.Event
	for _, e := range f.auditLog {
		if len(out) < limit && (keep == nil || keep(e)) {
			out = append(out, e)
		}
	}
	return out
}

func (f *fake) Clients(_ context.Context, topic, channel, node string) (map[string]*clusterinfo.NodeStats, []string) {
	return f.clientStats, f.missing
}

func (f *fake) CurrentPolicies(_ context.Context, v *clusterinfo.View) *policy.Document {
	return &v.Policies().Document
}

func (f *fake) Publishers(_ context.Context, topic string) ([]clusterinfo.Publisher, []string) {
	if len(f.v.Nodes) == 0 {
		return nil, nil
	}
	nsqd, client := f.v.Nodes[0].Address, &clusterinfo.ClientStats{ClientID: topic, Hostname: "web1", RemoteAddress: "10.0.8.1:50000"}
	return []clusterinfo.Publisher{{NSQD: nsqd, Client: client, Messages: 9, PerSecond: 2}, {NSQD: nsqd, PerSecond: 1}}, nil
}

func (f *fake) Plan(_ context.Context, actions ...clusterinfo.Action) (plans []*clusterinfo.Plan) {
	for _, a := range actions {
		plan := f.v.Plan(a)
		plan.Copies = f.copies
		plans = append(plans, plan)
	}
	return plans
}

func (f *fake) Execute(_ *http.Request, a backend.Action) (backend.Outcome, error) {
	needs := map[string]auth.Role{"publish": auth.Operator, "create_topic": auth.Operator, "create_channel": auth.Operator, "pause_topic": auth.Operator,
		"unpause_topic": auth.Operator, "pause_channel": auth.Operator, "unpause_channel": auth.Operator}
	if want, ok := needs[a.Name]; (!ok && f.role < auth.Admin) || f.role < want {
		return backend.Outcome{}, httpapi.NewError(http.StatusForbidden, "FORBIDDEN")
	}
	f.mu.Lock()
	f.executed = append(f.executed, a)
	f.mu.Unlock()
	if f.results == nil && f.err == nil {
		return backend.Outcome{Results: []clusterinfo.Result{{Address: "10.0.0.1:4151", Kind: "nsqd"}}}, nil
	}
	return backend.Outcome{Results: f.results}, f.err
}

func (f *fake) Peek(_ *http.Request, _ string, count int, _ time.Duration) ([]*backend.PeekedMessage, error) {
	return f.messages[:min(count, len(f.messages))], f.err
}

func (f *fake) ActiveSilences() map[string]health.Silence { return f.silences }

func newNode(i int, state clusterinfo.State, age time.Duration) *clusterinfo.Node {
	address := fmt.Sprintf("10.0.0.%d:4151", i)
	return &clusterinfo.Node{
		Producer: clusterinfo.Producer{Hostname: fmt.Sprintf("queue%d", i), BroadcastAddress: fmt.Sprintf("10.0.0.%d", i), TCPPort: 4150, HTTPPort: 4151,
			Version: "1.3.0+raft.0.2.0", TopologyZone: fmt.Sprintf("b%d", i), TopologyRegion: "eu-1"},
		Address: address, State: state, StatsAt: now.Add(-age), RoundTrip: 420 * time.Microsecond, Lookupds: []string{"n1:4161", "n2:4161", "n3:4161"},
		Stats:         &clusterinfo.NodeStats{Version: "1.3.0+raft.0.2.0", Health: "OK", StartTime: now.Add(-77 * time.Hour).Unix()},
		DiskFreeBytes: 181 << 30,
	}
}

func e2e(p50, p99, p999 time.Duration) *clusterinfo.LatencyStats {
	l := &clusterinfo.LatencyStats{Count: 3}
	for q, d := range map[float64]time.Duration{0.5: p50, 0.99: p99, 0.999: p999} {
		l.Percentiles = append(l.Percentiles, map[string]float64{"quantile": q, "value": float64(d)})
	}
	return l
}

// addTopic adds a topic to nodes and to the View. channels maps each channel's name to its depth and its
// number of clients on each node.
func addTopic(v *clusterinfo.View, name string, nodes []*clusterinfo.Node, channels map[string][2]int64) *clusterinfo.Topic {
	t := &clusterinfo.Topic{Name: name, Registered: true}
	for _, n := range nodes {
		s := &clusterinfo.TopicStats{Name: name, MessageCount: 1203400, MessageBytes: 91 << 20}
		tn := &clusterinfo.TopicOnNode{Node: n, Stats: s}
		t.Nodes = append(t.Nodes, tn)
		t.MessageCount += s.MessageCount
		n.Stats.Topics = append(n.Stats.Topics, s)
		n.Topics = append(n.Topics, clusterinfo.ProducerTopic{Topic: name})
		n.Messages += s.MessageCount
		if n.Stale() {
			t.StaleNodes++
		}
	}
	for _, c := range sortedKeys(channels) {
		ch := &clusterinfo.Channel{Name: c, Topic: name, ZoneLocal: 700, RegionLocal: 200, Global: 100}
		for _, n := range nodes {
			s := &clusterinfo.ChannelStats{Name: c, Depth: channels[c][0], BackendDepth: channels[c][0] / 2, InFlightCount: 12, MessageCount: 1203400,
				RequeueCount: 31, TimeoutCount: 4, ClientCount: channels[c][1]}
			ch.Nodes = append(ch.Nodes, &clusterinfo.ChannelOnNode{Node: n, Stats: s})
			ch.Depth, ch.InFlight, ch.MessageCount = ch.Depth+s.Depth, ch.InFlight+s.InFlightCount, ch.MessageCount+s.MessageCount
			ch.Requeued, ch.TimedOut, ch.Clients = ch.Requeued+s.RequeueCount, ch.TimedOut+s.TimeoutCount, ch.Clients+s.ClientCount
			ch.Finished += s.MessageCount - s.Depth - s.InFlightCount
			ts := n.Stats.Topics[len(n.Stats.Topics)-1]
			ts.Channels = append(ts.Channels, s)
			n.Depth, n.InFlight, n.Clients = n.Depth+s.Depth, n.InFlight+s.InFlightCount, n.Clients+s.ClientCount
			if n.Stale() {
				ch.StaleNodes++
			}
		}
		t.Clients, t.InFlight = t.Clients+ch.Clients, t.InFlight+ch.InFlight
		t.Channels = append(t.Channels, ch)
	}
	v.Topics = append(v.Topics, t)
	return t
}

func sortedKeys(m map[string][2]int64) []string {
	var out []string
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

func newMember(i int, leader string) *clusterinfo.Member {
	id := fmt.Sprintf("n%d", i)
	m := &clusterinfo.Member{ID: id, Instance: "i" + id, Address: id + ":4162", HTTPAddress: id + ":4161", Role: "follower", Voter: true, Healthy: true, Ready: true,
		Term: 7, AppliedIndex: 48211, LastLogIndex: 48211, LastContactMS: 34, RegistryHash: "b3f19c02aa01ff34", Version: "1.3.0+raft.0.2.0",
		UptimeSeconds: 77 * 3600, SnapshotIndex: 40000, DataBytes: 1990000, FsyncP99MS: 1.8, RoundTripMS: 0.4, Registrations: 214, Topics: 12, Producers: 3}
	if id == leader {
		m.Role, m.LeaderSinceMS, m.CommitP99MS = "leader", now.Add(-21*time.Minute).UnixMilli(), 3.1
	}
	return m
}

// healthyFake is a healthy cluster of three nsqlookupds and three nsqds.
func healthyFake() *fake {
	v := &clusterinfo.View{At: now}
	c := &clusterinfo.Cluster{ClusterID: "c1", NodeID: "n2", Role: "leader", Leader: "n2", Term: 7, Ready: true, CommitIndex: 48211, AppliedIndex: 48211,
		LastLogIndex: 48211, RegistryHash: "b3f19c02aa01ff34", Voters: 3, FailureTolerance: 1}
	for i := 1; i <= 3; i++ {
		c.Members = append(c.Members, newMember(i, "n2"))
		v.Nodes = append(v.Nodes, newNode(i, clusterinfo.Up, 300*time.Millisecond))
	}
	for i := 1; i <= 3; i++ {
		l := &clusterinfo.Lookupd{Address: fmt.Sprintf("n%d:4161", i), State: clusterinfo.Up, AnsweredAt: now, RoundTrip: 410 * time.Microsecond, Version: "1.3.0+raft.0.2.0", StaleMS: 12, Index: 48211, Cluster: c}
		for _, n := range v.Nodes {
			l.Producers = append(l.Producers, &n.Producer)
		}
		v.Lookupds = append(v.Lookupds, l)
	}
	addTopic(v, "audit", v.Nodes, map[string][2]int64{"archive": {3, 2}})
	addTopic(v, "clicks", v.Nodes, map[string][2]int64{"geo": {120, 4}, "totals#ephemeral": {0, 1}})
	fresh := &clusterinfo.Topic{Name: "new", Registered: true, Channels: []*clusterinfo.Channel{{Name: "later", Topic: "new"}}}
	v.Topics = append(v.Topics, fresh)
	addTopic(v, "orders", v.Nodes, map[string][2]int64{"billing": {41, 3}, "search": {212, 2}, "warehouse": {0, 4}})
	v.Topics[3].E2ELatency = e2e(2*time.Millisecond, 33500*time.Microsecond, 60300*time.Millisecond)
	v.Topics[3].Nodes[0].Stats.E2ELatency = v.Topics[3].E2ELatency
	v.Topics[3].Channels[0].E2ELatency = v.Topics[3].E2ELatency
	v.Topics[3].Channels[0].Nodes[0].Stats.E2ELatency = v.Topics[3].E2ELatency
	addTopic(v, "presence#ephemeral", v.Nodes[:1], map[string][2]int64{"web": {0, 6}})
	f := &fake{v: v, user: "ann", role: auth.Admin, clientStats: map[string]*clusterinfo.NodeStats{}}
	for i, n := range v.Nodes {
		f.clientStats[n.Address] = &clusterinfo.NodeStats{
			Memory: &clusterinfo.MemoryStats{HeapInUseBytes: 61 << 20, GCPauseUsec99: 310, GCTotalRuns: 918},
			Topics: []*clusterinfo.TopicStats{{Name: "orders", Channels: []*clusterinfo.ChannelStats{{Name: "billing", Clients: []*clusterinfo.ClientStats{
				{ClientID: "billing-1", Hostname: "billing-1", RemoteAddress: "10.0.3.4:51234", UserAgent: "go-nsq/1.1.0", ReadyCount: int64(i % 2 * 25), InFlightCount: 12, FinishCount: 401022, RequeueCount: 31, MessageCount: 401065, ConnectTime: now.Add(-3 * time.Hour).Unix(), TLS: true, TLSVersion: "TLS1.3", TopologyZone: "b1"},
			}}}}}}
	}
	f.leaders = []series.LeaderPeriod{
		{Node: "n1", Term: 5, From: now.Add(-3 * time.Hour), To: now.Add(-41 * time.Minute)},
		{Node: "", Term: 5, From: now.Add(-41 * time.Minute), To: now.Add(-41*time.Minute + 400*time.Millisecond)},
		{Node: "n3", Term: 6, From: now.Add(-41*time.Minute + 400*time.Millisecond), To: now.Add(-22 * time.Minute)},
		{Node: "", Term: 6, From: now.Add(-22 * time.Minute), To: now.Add(-21 * time.Minute)},
		{Node: "n2", Term: 7, From: now.Add(-21 * time.Minute), To: time.Time{}},
	}
	f.auditLog = []*audit.Event{
		{Event: cluster.Event{ID: 5, At: now.Add(-4 * time.Minute), Kind: "action", Action: "pause_channel", Topic: "orders", Channel: "search", User: "ann", Remote: "10.0.9.1", Text: "ann paused channel search of topic orders",
			Results: []cluster.EventResult{{Address: "10.0.0.1:4151", Kind: "nsqd", TookMS: 3}, {Address: "10.0.0.2:4151", Kind: "nsqd", Error: "answers 500 INTERNAL_ERROR", TookMS: 4}}}},
		{Event: cluster.Event{ID: 4, At: now.Add(-21 * time.Minute), Kind: "leader", Text: "n2 leads, term 7, after 1m without a leader."}},
		{Event: cluster.Event{ID: 3, At: now.Add(-22 * time.Minute), Kind: "nsqlookupd", Text: "n3:4161 does not answer."}},
		{Event: cluster.Event{ID: 2, At: now.Add(-41 * time.Minute), Kind: "leader", Text: "n3 leads, term 6, after 400 ms without a leader."}},
		{Event: cluster.Event{ID: 1, At: now.Add(-55 * time.Minute), Kind: "nsqd", Node: "10.0.0.2:4151", Text: "nsqd 10.0.0.2:4151 registered."}},
	}
	f.messages = []*backend.PeekedMessage{
		{ID: "0d1f3a5b7c9e1122", Node: "10.0.0.1:4151", Published: now, Attempts: 1, Body: []byte(`{"order":17,"sum":"12.50","note":"it's <b>fine</b>"}`), Size: 52},
		{ID: "0d1f3a5b7c9e1123", Node: "10.0.0.2:4151", Published: now, Attempts: 2, Body: []byte("plain text"), Size: 10},
		{ID: "0d1f3a5b7c9e1124", Node: "10.0.0.2:4151", Published: now, Attempts: 1, Body: []byte{0, 1, 2, 0xff}, Size: 4},
	}
	return f
}

// hungFake has an nsqd that hangs, another that was never reached, a channel without
// consumers, a topic that grows, and a paused channel.
func hungFake() *fake {
	f := healthyFake()
	n := newNode(4, clusterinfo.Suspect, 41*time.Second)
	n.Err = errors.New("timeout")
	lost := newNode(5, clusterinfo.Down, 0)
	lost.StatsAt, lost.Stats, lost.Err = time.Time{}, nil, errors.New("dial tcp: lookup a81f2c: no such host")
	lost.Hostname, lost.BroadcastAddress = "a81f2c", "a81f2c"
	f.v.Nodes = append(f.v.Nodes, n, lost)
	addTopic(f.v, "slow", f.v.Nodes[1:4], map[string][2]int64{"a": {5040, 2}, "b": {5166, 0}})
	addTopic(f.v, "stuck", f.v.Nodes[3:4], map[string][2]int64{"only": {5040, 2}})
	c := f.v.Topics[3].Channels[1]
	c.Paused, c.PausedOn = true, len(c.Nodes)
	f.v.Nodes[1].Version = "1.2.1"
	return f
}

// leaderlessFake has lost two of three nsqlookupds.
func leaderlessFake() *fake {
	f := healthyFake()
	c := f.v.Lookupds[0].Cluster
	c.NodeID, c.Role, c.Leader, c.FailureTolerance = "n1", "candidate", "", -1
	for i, m := range c.Members {
		m.Healthy, m.LeaderSinceMS, m.LastContactMS = false, 0, -1
		m.Role = "candidate"
		if i > 0 {
			*m = clusterinfo.Member{ID: m.ID, Instance: m.Instance, Address: m.Address, Role: "unreachable", Voter: true, LastContactMS: -1}
		}
	}
	for i, l := range f.v.Lookupds {
		l.StaleMS = 68000
		if i > 0 {
			l.State, l.Err, l.AnsweredAt = clusterinfo.Down, errors.New("dial tcp n2:4161: connect: connection refused"), now.Add(-68*time.Second)
		}
	}
	f.leaders[4].To = now.Add(-67 * time.Second)
	f.leaders = append(f.leaders, series.LeaderPeriod{Node: "", Term: 7, From: now.Add(-67 * time.Second), To: time.Time{}})
	return f
}

// upstreamFake has two upstream nsqlookupds, of which one is down.
func upstreamFake() *fake {
	f := healthyFake()
	f.v.Lookupds = f.v.Lookupds[:2]
	for _, l := range f.v.Lookupds {
		l.Cluster, l.StaleMS, l.Index, l.Version = nil, -1, 0, "1.3.0"
	}
	for _, n := range f.v.Nodes {
		n.DiskFreeBytes, n.Lookupds = -1, []string{"n1:4161"}
	}
	l := f.v.Lookupds[1]
	l.State, l.Err, l.AnsweredAt = clusterinfo.Down, errors.New("connection refused"), now.Add(-3*time.Minute)
	f.leaders = nil
	return f
}

// deadFake has no responding daemon. Its statistics are the last known ones.
func deadFake() *fake {
	f := leaderlessFake()
	for _, l := range f.v.Lookupds {
		l.State, l.Err, l.AnsweredAt = clusterinfo.Down, errors.New("connection refused"), now.Add(-2*time.Minute)
	}
	for _, n := range f.v.Nodes {
		n.State, n.Err, n.StatsAt = clusterinfo.Down, errors.New("connection refused"), now.Add(-2*time.Minute)
	}
	for _, t := range f.v.Topics {
		t.StaleNodes = len(t.Nodes)
		for _, c := range t.Channels {
			c.StaleNodes = len(c.Nodes)
		}
	}
	f.clientStats = nil
	for _, n := range f.v.Nodes {
		f.missing = append(f.missing, n.Address)
	}
	return f
}

// bigFake has the given numbers of topics and nsqds. Each topic is on one nsqd.
func bigFake(topics, nodes int) *fake {
	return crowdedFake(topics, nodes, func(v *clusterinfo.View, i int) []*clusterinfo.Node { return v.Nodes[i%nodes : i%nodes+1] })
}

// everywhereFake has the given numbers of topics and nsqds. Each topic is on all nsqds.
func everywhereFake(topics, nodes int) *fake {
	return crowdedFake(topics, nodes, func(v *clusterinfo.View, _ int) []*clusterinfo.Node { return v.Nodes })
}

func crowdedFake(topics, nodes int, on func(v *clusterinfo.View, topic int) []*clusterinfo.Node) *fake {
	f := healthyFake()
	f.v.Topics, f.v.Nodes = nil, nil
	for i := range nodes {
		f.v.Nodes = append(f.v.Nodes, newNode(i+1, clusterinfo.Up, time.Second))
	}
	for i := range topics {
		addTopic(f.v, fmt.Sprintf("topic.%05d", i), on(f.v, i), map[string][2]int64{"a": {int64(i % 1700), int64(i % 5)}, "b": {0, 1}})
	}
	return f
}

// nsqdsFake has nsqds and no nsqlookupd.
func nsqdsFake() *fake {
	f := upstreamFake()
	f.v.Lookupds = nil
	for _, n := range f.v.Nodes {
		n.Lookupds = nil
	}
	return f
}

// emptyFake has not polled any daemon yet.
func emptyFake() *fake { return &fake{v: &clusterinfo.View{}, role: auth.Admin} }

var fakes = map[string]func() *fake{
	"healthy": healthyFake, "hung": hungFake, "leaderless": leaderlessFake, "upstream": upstreamFake, "dead": deadFake, "empty": emptyFake, "nsqds": nsqdsFake, "policies": policiesFake,
	"big": func() *fake { return bigFake(300, 12) },
}

// testConfig returns the options of a site.
func testConfig(base string) Config {
	return Config{BasePath: base, Version: "1.3.0+raft.0.2.0", MessageView: true, Settings: []Setting{
		{Name: "http-address", Value: "127.0.0.1:4171", Default: "0.0.0.0:4171", Usage: "<addr>:<port> to listen on for HTTP clients"},
		{Name: "lookupd-http-address", Value: "127.0.0.1:4161, 127.0.0.1:4261", Default: "", Usage: "lookupd HTTP address (may be given multiple times)"},
		{Name: "graphite-url", Value: "", Default: "", Usage: "graphite HTTP address"},
	}}
}

func (f *fake) DeadLetters(*http.Request, backend.DeadLetterSelection, int) (*backend.DeadLetterList, error) {
	return &f.deadLetters, nil
}
