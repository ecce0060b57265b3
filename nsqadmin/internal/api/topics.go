package api

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/backend"
)

// A topicJSON is a topic, either aggregated over all nsqds or on one of its Nodes. A
// channelJSON is the same for a channel.
type topicJSON struct {
	Node         string         `json:"node"` // "*" for all
	Hostname     string         `json:"hostname"`
	TopicName    string         `json:"topic_name"`
	Depth        int64          `json:"depth"`
	MemoryDepth  int64          `json:"memory_depth"`
	BackendDepth int64          `json:"backend_depth"`
	MessageCount int64          `json:"message_count"`
	Nodes        []*topicJSON   `json:"nodes"`
	Channels     []*channelJSON `json:"channels"`
	Paused       bool           `json:"paused"`
	E2ELatency   *latencyJSON   `json:"e2e_processing_latency"`

	// Added to upstream NSQ after v1.3.0. It is always 0 there too, because nsqd counts deliveries by
	// locality only for channels.
	DeliveryCount int64 `json:"delivery_msg_count"`

	// nsqraft extensions.
	MessageBytes int64          `json:"message_bytes"`
	Tombstoned   bool           `json:"tombstoned,omitempty"`
	StatsAt      *time.Time     `json:"stats_at,omitempty"` // when one nsqd's statistics were read, if they are stale
	Policy       *policy.Status `json:"policy,omitempty"`
}

type channelJSON struct {
	Node          string         `json:"node"`
	Hostname      string         `json:"hostname"`
	TopicName     string         `json:"topic_name"`
	ChannelName   string         `json:"channel_name"`
	Depth         int64          `json:"depth"`
	MemoryDepth   int64          `json:"memory_depth"`
	BackendDepth  int64          `json:"backend_depth"`
	InFlightCount int64          `json:"in_flight_count"`
	DeferredCount int64          `json:"deferred_count"`
	RequeueCount  int64          `json:"requeue_count"`
	TimeoutCount  int64          `json:"timeout_count"`
	MessageCount  int64          `json:"message_count"`
	ClientCount   int64          `json:"client_count"`
	Nodes         []*channelJSON `json:"nodes"`
	Clients       []*clientJSON  `json:"clients"`
	Paused        bool           `json:"paused"`
	E2ELatency    *latencyJSON   `json:"e2e_processing_latency"`

	// Added to upstream NSQ after v1.3.0.
	DeliveryCount    int64 `json:"delivery_msg_count,omitempty"` // the sum of the next three
	ZoneLocalCount   int64 `json:"zone_local_msg_count,omitempty"`
	RegionLocalCount int64 `json:"region_local_msg_count,omitempty"`
	GlobalCount      int64 `json:"global_msg_count,omitempty"`

	// nsqraft extensions.
	StatsAt *time.Time     `json:"stats_at,omitempty"`
	Policy  *policy.Status `json:"policy,omitempty"`
}

type clientJSON struct {
	Node string `json:"node"`
	*clusterinfo.ClientStats
	Connected time.Duration `json:"connected"` // nanoseconds

	// The location of the client's nsqd. Added to upstream NSQ after v1.3.0.
	NodeRegion string `json:"node_topology_region,omitempty"`
	NodeZone   string `json:"node_topology_zone,omitempty"`
}

// latencyJSON uses upstream's field names. Each percentile has its "quantile", and the "min",
// "average" and "max" across nsqds in nanoseconds. "value" equals "max".
type latencyJSON struct {
	Count       int                  `json:"count"`
	Percentiles []map[string]float64 `json:"percentiles"`
	Topic       string               `json:"topic"`
	Channel     string               `json:"channel"`
	Host        string               `json:"host"`
}

func newLatency(of *clusterinfo.LatencyStats) *latencyJSON {
	l := new(latencyJSON)
	l.add(of)
	return l
}

// add merges the percentiles of one more nsqd.
func (l *latencyJSON) add(of *clusterinfo.LatencyStats) {
	if of == nil {
		return
	}
	l.Count += of.Count
	for _, p := range of.Percentiles {
		quantile := p["quantile"]
		value := p["value"]
		count := float64(of.Count)
		i := slices.IndexFunc(l.Percentiles, func(have map[string]float64) bool { return have["quantile"] == quantile })
		if i < 0 {
			l.Percentiles = append(l.Percentiles, map[string]float64{
				"quantile": quantile, "value": value, "min": value, "max": value, "average": value, "count": count,
			})
			continue
		}
		have := l.Percentiles[i]
		have["min"], have["max"] = min(have["min"], value), max(have["max"], value)
		have["value"] = have["max"]
		have["count"] += count
		if have["count"] > 0 {
			have["average"] += (value - have["average"]) * count / have["count"]
		}
	}
}

// statsAt returns when the statistics of n were read if they are stale, and otherwise nil.
func statsAt(n *clusterinfo.Node) *time.Time {
	if (!n.Stale() && !n.Late) || n.StatsAt.IsZero() {
		return nil
	}
	return &n.StatsAt
}

func (a *API) listTopics(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	v, message, err := a.backend.Current(r)
	if err != nil {
		return nil, err
	}

	if params.Get("detail") == "1" || params.Get("detail") == "true" {
		return a.detailedTopics(v, message, params)
	}

	if params.Get("inactive") == "true" {
		inactive := make(map[string][]string)
		for _, t := range v.Topics {
			if t.Inactive() && len(v.Lookupds) > 0 {
				inactive[t.Name] = channelNames(t)
			}
		}
		return struct {
			Topics  map[string][]string `json:"topics"`
			Message string              `json:"message"`
		}{inactive, message}, nil
	}

	names := make([]string, 0, len(v.Topics))
	for _, t := range v.Topics {
		if t.Registered || !t.Inactive() { // as upstream, omit an ephemeral topic of which only channels remain
			names = append(names, t.Name)
		}
	}
	return struct {
		Topics  []string `json:"topics"`
		Message string   `json:"message"`
	}{names, message}, nil
}

func channelNames(t *clusterinfo.Topic) []string {
	names := make([]string, len(t.Channels))
	for i, c := range t.Channels {
		names[i] = c.Name
	}
	return names
}

// requireStatistics returns a 502 error if there are nodes and none has ever returned its statistics.
// A response would report a depth of 0, which scripts cannot tell from an empty queue.
func requireStatistics(nodes []*clusterinfo.Node) error {
	var warnings []string
	for _, n := range nodes {
		if backend.HasResponded(n) {
			return nil
		}
		warnings = append(warnings, "nsqd "+n.Address+": "+clusterinfo.Cause(cmp.Or(n.Err, errNotPolled)))
	}
	if warnings == nil {
		return nil
	}
	return backend.UpstreamError(warnings)
}

var errNotPolled = errors.New("no response yet")

// statisticsOf is Backend.ViewWith, with requireStatistics for the topic's nsqds. That error precedes
// a 404, because an nsqd that was never read may have the channel.
func (a *API) statisticsOf(r *http.Request, topic, channel string) (*clusterinfo.View, string, error) {
	v, message, err := a.backend.ViewWith(r, topic, channel)
	if v == nil {
		return nil, "", err
	}
	var nodes []*clusterinfo.Node
	if t := v.Topic(topic); t != nil {
		for _, on := range t.Nodes {
			nodes = append(nodes, on.Node)
		}
	}
	return v, message, cmp.Or(requireStatistics(nodes), err)
}

func (a *API) showTopic(r *http.Request) (any, error) {
	v, message, err := a.statisticsOf(r, chi.URLParam(r, "topic"), "")
	if err != nil {
		return nil, err
	}
	t := v.Topic(chi.URLParam(r, "topic"))
	all := newTopic(t)
	for _, on := range t.Nodes {
		all.Nodes = append(all.Nodes, newTopicOnNode(on.Node, on.Stats, on.Tombstoned))
	}
	for _, c := range t.Channels {
		all.Channels = append(all.Channels, newChannel(c))
	}
	return struct {
		*topicJSON
		Message string `json:"message"`
	}{all, message}, nil
}

func newTopic(t *clusterinfo.Topic) *topicJSON {
	all := &topicJSON{
		Node:         "*",
		TopicName:    t.Name,
		Depth:        t.Depth,
		MemoryDepth:  t.MemoryDepth,
		BackendDepth: t.BackendDepth,
		MessageCount: t.MessageCount,
		MessageBytes: t.MessageBytes,
		Nodes:        []*topicJSON{},
		Channels:     []*channelJSON{},
		Paused:       t.Paused,
		Policy:       t.Policy,
		E2ELatency:   &latencyJSON{Topic: t.Name, Host: "*"},
	}
	for _, on := range t.Nodes {
		if on.Stats != nil {
			all.E2ELatency.add(on.Stats.E2ELatency)
		}
	}
	return all
}

// newTopicOnNode returns a topic on one nsqd; stats may be nil.
func newTopicOnNode(n *clusterinfo.Node, stats *clusterinfo.TopicStats, tombstoned bool) *topicJSON {
	t := &topicJSON{Node: n.Address, Hostname: n.Hostname, Channels: []*channelJSON{}, Tombstoned: tombstoned, StatsAt: statsAt(n)}
	if stats == nil {
		return t
	}
	t.TopicName = stats.Name
	t.Depth = stats.Depth
	t.BackendDepth = stats.BackendDepth
	t.MemoryDepth = stats.Depth - stats.BackendDepth
	t.MessageCount = stats.MessageCount
	t.MessageBytes = stats.MessageBytes
	t.Paused = stats.Paused
	t.E2ELatency = newLatency(stats.E2ELatency)
	t.Policy = stats.Policy
	for _, c := range stats.Channels {
		t.Channels = append(t.Channels, newChannelOnNode(n, stats.Name, c))
	}
	return t
}

func newChannel(c *clusterinfo.Channel) *channelJSON {
	all := &channelJSON{
		Node:             "*",
		TopicName:        c.Topic,
		ChannelName:      c.Name,
		Depth:            c.Depth,
		MemoryDepth:      c.MemoryDepth,
		BackendDepth:     c.BackendDepth,
		InFlightCount:    c.InFlight,
		DeferredCount:    c.Deferred,
		RequeueCount:     c.Requeued,
		TimeoutCount:     c.TimedOut,
		MessageCount:     c.MessageCount,
		ClientCount:      c.Clients,
		Clients:          []*clientJSON{},
		Paused:           c.Paused,
		Policy:           c.Policy,
		E2ELatency:       &latencyJSON{Topic: c.Topic, Channel: c.Name, Host: "*"},
		DeliveryCount:    c.ZoneLocal + c.RegionLocal + c.Global,
		ZoneLocalCount:   c.ZoneLocal,
		RegionLocalCount: c.RegionLocal,
		GlobalCount:      c.Global,
	}

	for _, on := range c.Nodes {
		if on.Stats != nil {
			all.E2ELatency.add(on.Stats.E2ELatency)
		}
	}
	return all
}

func newChannelOnNode(n *clusterinfo.Node, topic string, c *clusterinfo.ChannelStats) *channelJSON {
	on := &channelJSON{
		Node:             n.Address,
		Hostname:         n.Hostname,
		TopicName:        topic,
		ChannelName:      c.Name,
		Depth:            c.Depth,
		MemoryDepth:      c.Depth - c.BackendDepth,
		BackendDepth:     c.BackendDepth,
		InFlightCount:    c.InFlightCount,
		DeferredCount:    c.DeferredCount,
		RequeueCount:     c.RequeueCount,
		TimeoutCount:     c.TimeoutCount,
		MessageCount:     c.MessageCount,
		ClientCount:      c.ClientCount,
		Clients:          []*clientJSON{},
		Paused:           c.Paused,
		Policy:           c.Policy,
		E2ELatency:       newLatency(c.E2ELatency),
		DeliveryCount:    c.ZoneLocalCount + c.RegionLocalCount + c.GlobalCount,
		ZoneLocalCount:   c.ZoneLocalCount,
		RegionLocalCount: c.RegionLocalCount,
		GlobalCount:      c.GlobalCount,
		StatsAt:          statsAt(n),
	}

	for _, client := range c.Clients {
		connected := time.Since(time.Unix(client.ConnectTime, 0)).Truncate(time.Second)
		on.Clients = append(on.Clients, &clientJSON{n.Address, client, connected, n.TopologyRegion, n.TopologyZone})
	}
	return on
}

func (a *API) showChannel(r *http.Request) (any, error) {
	topic, channel := chi.URLParam(r, "topic"), chi.URLParam(r, "channel")
	v, message, err := a.statisticsOf(r, topic, channel)
	if err != nil {
		return nil, err
	}

	c := v.Topic(topic).Channel(channel)
	lists, missing := a.backend.Clients(r.Context(), topic, channel, "")
	all := newChannel(c)
	all.Nodes = []*channelJSON{}
	for _, on := range c.Nodes {
		if on.Stats == nil {
			continue
		}
		stats := *on.Stats
		stats.Clients = clientsIn(lists[on.Node.Address], topic, channel)
		row := newChannelOnNode(on.Node, topic, &stats)
		all.Nodes = append(all.Nodes, row)
		all.Clients = append(all.Clients, row.Clients...)
	}

	slices.SortStableFunc(all.Clients, func(x, y *clientJSON) int { return strings.Compare(x.Hostname, y.Hostname) })
	return struct {
		*channelJSON
		Message string `json:"message"`
	}{all, withMissing(message, missing)}, nil
}

// clientsIn returns the clients of a channel from an nsqd's statistics. stats may be nil.
func clientsIn(stats *clusterinfo.NodeStats, topic, channel string) []*clusterinfo.ClientStats {
	if stats == nil {
		return nil
	}
	for _, t := range stats.Topics {
		if t.Name != topic {
			continue
		}
		for _, c := range t.Channels {
			if c.Name == channel {
				return c.Clients
			}
		}
	}
	return nil
}

// withMissing extends message with a warning that the clients of nodes are not shown.
func withMissing(message string, nodes []string) string {
	if len(nodes) == 0 {
		return message
	}
	text := "clients of " + backend.JoinWarnings(nodes) + " are not shown: the request timed out"
	if message == "" {
		return "WARNING: " + text
	}
	return message + "; " + text
}

func (a *API) counter(r *http.Request) (any, error) {
	v, message, err := a.backend.Current(r)
	if err != nil {
		return nil, err
	}
	present := slices.DeleteFunc(slices.Clone(v.Nodes), func(n *clusterinfo.Node) bool { return !n.GoneSince.IsZero() })
	if err := requireStatistics(present); err != nil {
		return nil, err
	}

	type count struct {
		Node         string `json:"node"`
		TopicName    string `json:"topic_name"`
		ChannelName  string `json:"channel_name"`
		MessageCount int64  `json:"message_count"`
	}
	stats := make(map[string]count)
	for _, t := range v.Topics {
		for _, c := range t.Channels {
			for _, on := range c.Nodes {
				if on.Stats != nil {
					stats[t.Name+":"+c.Name+":"+on.Node.Address] = count{on.Node.Address, t.Name, c.Name, on.Stats.MessageCount}
				}
			}
		}
	}

	return struct {
		Stats   map[string]count `json:"stats"`
		Message string           `json:"message"`
	}{stats, message}, nil
}
