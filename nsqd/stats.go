package nsqd

import (
	"time"

	"github.com/beorn7/perks/quantile"

	"nsqraft/internal/cluster"
	"nsqraft/internal/policy"
	"nsqraft/internal/progress"
)

// Stats is a snapshot of an nsqd's topics and clients. Its JSON encoding is that of /stats in upstream
// nsqd v1.3.0, with additional keys.
type Stats struct {
	Version   string        `json:"version"`
	Health    string        `json:"health"` // "OK", or "NOK - " followed by the error
	StartTime int64         `json:"start_time"`
	Topics    []TopicStats  `json:"topics"`
	Memory    *MemoryStats  `json:"memory,omitempty"`
	Producers []ClientStats `json:"producers"`

	Copies   *cluster.OwnCopies `json:"copies,omitempty"`   // with --copies=2
	Kept     []cluster.Kept     `json:"kept,omitempty"`     // the copies that this nsqd holds as a replica
	Refusals *progress.Refusals `json:"refusals,omitempty"` // always set by the server; tells clients that it reports Progress
	Crashes  progress.Crashes   `json:"crashes,omitzero"`

	// UntrustedLookupds are the nsqlookupds whose policies, pauses or replication records this nsqd ignores.
	UntrustedLookupds []cluster.UntrustedLookupd `json:"untrusted_lookupds,omitempty"`
}

// TopicStats holds the statistics of one topic and its channels, which are sorted by name.
type TopicStats struct {
	Name         string         `json:"topic_name"`
	Channels     []ChannelStats `json:"channels"`
	Depth        int64          `json:"depth"` // messages in memory and on disk that were not yet passed to the channels
	BackendDepth int64          `json:"backend_depth"`
	MessageCount uint64         `json:"message_count"`
	MessageBytes uint64         `json:"message_bytes"`
	Paused       bool           `json:"paused"`
	E2ELatency   LatencyStats   `json:"e2e_processing_latency"`

	Progress progress.Queue `json:"progress,omitzero"` // of the messages counted in Depth
	Policy   *policy.Status `json:"policy,omitempty"`  // nil if no policy has applied to the topic's own queue
}

// ChannelStats holds the statistics of one channel.
type ChannelStats struct {
	Name          string        `json:"channel_name"`
	Depth         int64         `json:"depth"`
	BackendDepth  int64         `json:"backend_depth"`
	InFlightCount int           `json:"in_flight_count"`
	DeferredCount int           `json:"deferred_count"`
	MessageCount  uint64        `json:"message_count"`
	RequeueCount  uint64        `json:"requeue_count"`
	TimeoutCount  uint64        `json:"timeout_count"`
	FinishCount   uint64        `json:"-"`
	ClientCount   int           `json:"client_count"`
	UnreadyCount  int           `json:"unready_client_count,omitempty"` // clients at RDY 0; set only with StatsFilter.Unready
	Clients       []ClientStats `json:"clients"`                        // nil without StatsFilter.Clients
	Paused        bool          `json:"paused"`
	E2ELatency    LatencyStats  `json:"e2e_processing_latency"`

	ZoneLocalCount   uint64 `json:"zone_local_msg_count,omitempty"`
	RegionLocalCount uint64 `json:"region_local_msg_count,omitempty"`
	GlobalCount      uint64 `json:"global_msg_count,omitempty"`

	Progress progress.Channel `json:"progress,omitzero"`
	Policy   *policy.Status   `json:"policy,omitempty"` // nil if no policy has applied to the channel

	// Copied is set while the channel exists only because the registry lists it. If the topic has no other
	// kind of channel, it keeps its messages. Depth then includes them, because autoscalers start consumers
	// by it, and TopicDepth is their number.
	Copied     bool  `json:"copied,omitempty"`
	TopicDepth int64 `json:"topic_depth,omitempty"`
}

// ClientStats holds the statistics of one consumer or producer.
type ClientStats struct {
	ClientID        string `json:"client_id"`
	Hostname        string `json:"hostname"`
	Version         string `json:"version"`
	RemoteAddress   string `json:"remote_address"`
	State           int32  `json:"state"`
	ReadyCount      int64  `json:"ready_count"`
	InFlightCount   int64  `json:"in_flight_count"`
	MessageCount    uint64 `json:"message_count"`
	FinishCount     uint64 `json:"finish_count"`
	RequeueCount    uint64 `json:"requeue_count"`
	LastFinishTime  int64  `json:"last_finish_ts,omitempty"` // Unix seconds
	ConnectTime     int64  `json:"connect_ts"`
	SampleRate      int32  `json:"sample_rate"`
	Deflate         bool   `json:"deflate"`
	Snappy          bool   `json:"snappy"`
	UserAgent       string `json:"user_agent"`
	Authed          bool   `json:"authed,omitempty"`
	AuthIdentity    string `json:"auth_identity,omitempty"`
	AuthIdentityURL string `json:"auth_identity_url,omitempty"`
	TopologyZone    string `json:"topology_zone"`
	TopologyRegion  string `json:"topology_region"`

	PubCounts []PubCount `json:"pub_counts,omitempty"`

	TLS                           bool   `json:"tls"`
	CipherSuite                   string `json:"tls_cipher_suite"`
	TLSVersion                    string `json:"tls_version"`
	TLSNegotiatedProtocol         string `json:"tls_negotiated_protocol"`
	TLSNegotiatedProtocolIsMutual bool   `json:"tls_negotiated_protocol_is_mutual"`
}

// PubCount is the number of messages that a client has published to a topic.
type PubCount struct {
	Topic string `json:"topic"`
	Count uint64 `json:"count"`
}

// LatencyStats holds percentiles of the time from publish to finish.
type LatencyStats struct {
	Count       int                  `json:"count"`
	Percentiles []map[string]float64 `json:"percentiles"` // keys "quantile" and "value" (ns); nil if none are configured
}

// MemoryStats holds the Go runtime's statistics. Sizes are in bytes, and pauses in microseconds.
type MemoryStats struct {
	HeapObjects       uint64 `json:"heap_objects"`
	HeapIdleBytes     uint64 `json:"heap_idle_bytes"`
	HeapInUseBytes    uint64 `json:"heap_in_use_bytes"`
	HeapReleasedBytes uint64 `json:"heap_released_bytes"`
	GCPauseUsec100    uint64 `json:"gc_pause_usec_100"`
	GCPauseUsec99     uint64 `json:"gc_pause_usec_99"`
	GCPauseUsec95     uint64 `json:"gc_pause_usec_95"`
	NextGCBytes       uint64 `json:"next_gc_bytes"`
	GCTotalRuns       uint32 `json:"gc_total_runs"`
}

// StatsFilter selects the data that Server.Stats returns.
type StatsFilter struct {
	Topic, Channel string // "" for all
	Clients        bool   // with ChannelStats.Clients and Stats.Producers
	Unready        bool   // with ChannelStats.UnreadyCount
}

// A statsSource assembles the statistics for /stats, /metrics and statsd. Its fields are read-only.
type statsSource struct {
	started     time.Time
	health      *health
	topics      *topicTable
	clients     *clients
	replication *replicator
}

// snapshot returns the selected statistics, with topics and channels sorted by name. See Server.Stats.
func (s *statsSource) snapshot(f StatsFilter) Stats {
	stats := Stats{Version: Version, Health: s.health.text(), StartTime: s.started.Unix(), Copies: s.replication.status(), Kept: s.replication.stored()}
	stats.Topics, stats.Refusals = s.topics.stats(f), s.topics.env.refused()
	stats.Crashes = s.topics.env.crashes.measure(time.Now())
	stats.UntrustedLookupds = s.topics.env.lookupd.Untrusted()
	if f.Clients {
		stats.Producers = s.clients.producers()
	}
	return stats
}

// stats returns the statistics of the topics that f selects, sorted by name.
func (tt *topicTable) stats(f StatsFilter) (topics []TopicStats) {
	if f.Topic == "" {
		topics = []TopicStats{} // stays null in JSON if a requested topic does not exist
	}
	for _, t := range tt.sorted() {
		if f.Topic != "" && f.Topic != t.name {
			continue
		}
		if f.Channel != "" && t.FindChannel(f.Channel) == nil {
			if topics == nil {
				topics = []TopicStats{} // as in upstream nsqd
			}
			continue
		}
		topics = append(topics, t.stats(f))
	}
	return topics
}

func (t *Topic) stats(f StatsFilter) TopicStats {
	all := newStream(t.env.opts)
	channels := []ChannelStats{}
	for _, c := range t.sorted() {
		stats := c.stats(f, all)
		if f.Channel == "" || f.Channel == c.name {
			channels = append(channels, stats)
		}
	}
	latency := latencyStats(t.env.opts, all)
	if len(channels) == 0 {
		latency = LatencyStats{} // without channels, there are no samples
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	queue, _ := t.backlog.measure(time.Now(), t.env.clock(), t.backlog.backendDepth() > 0)
	depth := t.backlog.depth() + t.passing + t.backlog.moving + t.backlog.outgoing.messages
	keeps := !t.paused && !t.hasOrdinaryChannel()
	for i := range channels {
		stats := &channels[i]
		if c := t.channels[stats.Name]; c != nil && c.copied {
			if stats.Copied = true; keeps {
				stats.Depth, stats.TopicDepth = stats.Depth+depth, depth
			}
		}
	}
	return TopicStats{
		Progress:     queue,
		Policy:       t.backlog.policyStatus(),
		Name:         t.name,
		Channels:     channels,
		Depth:        depth,
		BackendDepth: t.backlog.backendDepth(),
		MessageCount: t.messages.Load(),
		MessageBytes: t.bytes.Load(),
		Paused:       t.paused,
		E2ELatency:   latency,
	}
}

// stats returns the channel's statistics, and merges its latency samples into topic.
func (c *Channel) stats(f StatsFilter, topic *quantile.Stream) ChannelStats {
	own := newStream(c.env.opts)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latency.mergeInto(own)
	c.latency.mergeInto(topic)
	wall := time.Now()
	later := c.backlog.deferredOnDisk(wall.UnixNano()) // deferred messages on disk count as deferred, not as depth
	stats := ChannelStats{
		Name:             c.name,
		Depth:            c.backlog.depth() + c.backlog.moving + c.backlog.outgoing.messages - later,
		BackendDepth:     c.backlog.backendDepth() - later,
		InFlightCount:    c.flights.count,
		DeferredCount:    int(c.deferredSize().messages + later),
		MessageCount:     c.messages,
		RequeueCount:     c.requeues,
		TimeoutCount:     c.timeouts,
		FinishCount:      c.finished,
		ClientCount:      len(c.consumers),
		Paused:           c.paused,
		E2ELatency:       latencyStats(c.env.opts, own),
		ZoneLocalCount:   c.zoneLocal,
		RegionLocalCount: c.regionLocal,
		GlobalCount:      c.global,
		Policy:           c.backlog.policyStatus(),
	}
	stats.Progress = c.measure(wall, stats.BackendDepth > 0)
	for _, co := range c.consumers {
		if f.Unready && co.ready == 0 {
			stats.UnreadyCount++
		}
	}
	if f.Clients {
		stats.Clients = make([]ClientStats, 0, len(c.consumers))
		for _, co := range c.consumers {
			client := co.describe()
			co.count(&client, c.env.started)
			stats.Clients = append(stats.Clients, client)
		}
	}
	return stats
}

// count adds the consumer's message counts to stats.
func (c *Channel) count(co *consumer, stats *ClientStats) {
	c.mu.Lock()
	defer c.mu.Unlock()
	co.count(stats, c.env.started)
}

// count is Channel.count for a caller that holds the channel's mutex. started is queueEnv.started.
func (co *consumer) count(stats *ClientStats, started time.Time) {
	if co.finished > 0 {
		stats.LastFinishTime = time.Now().Add(time.Duration(co.lastFinish) - time.Since(started)).Unix()
	}
	stats.ReadyCount, stats.InFlightCount = co.ready, co.inFlight
	stats.MessageCount, stats.FinishCount, stats.RequeueCount = co.delivered, co.finished, co.requeued
}
