// Package stats declares the document that nsqd serves at /stats. Package nsqd exports its types, and
// package clusterinfo decodes the document for the administrative tools.
package stats

import (
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
)

// Stats is a snapshot of an nsqd's topics and clients. Its JSON encoding is that of /stats in upstream
// nsqd v1.3.0, with additional keys.
type Stats struct {
	Version   string   `json:"version"`
	Health    string   `json:"health"` // "OK", or "NOK - " followed by the error
	StartTime int64    `json:"start_time"`
	Topics    []Topic  `json:"topics"`
	Memory    *Memory  `json:"memory,omitempty"`
	Producers []Client `json:"producers"`

	Durability Durability `json:"durability,omitempty"`

	Copies   *cluster.OwnCopies `json:"copies,omitempty"`   // with --copies=2
	Kept     []cluster.Kept     `json:"kept,omitempty"`     // the copies that this nsqd holds as a replica
	Refusals *progress.Refusals `json:"refusals,omitempty"` // always set by the server; tells clients that it reports Progress
	Crashes  progress.Crashes   `json:"crashes,omitzero"`
	Damage   Damage             `json:"damage,omitzero"`

	// DiskHung is for how many seconds the disk has hung, or 0. Health is "OK" unless publishes depend on the disk.
	DiskHung float64 `json:"disk_hung_seconds,omitempty"`
	// UntrustedLookupds are the nsqlookupds whose policies, pauses or replication records this nsqd ignores.
	UntrustedLookupds []cluster.UntrustedLookupd `json:"untrusted_lookupds,omitempty"`
	// UnappliedFiles are the files that this nsqd could not reload.
	UnappliedFiles []cluster.UnappliedFile `json:"unapplied_files,omitempty"`
	// ClientAccess describes the refused clients and the accepted client certificates. It is nil if there are none.
	ClientAccess *cluster.ClientAccess `json:"client_access,omitempty"`
	// IgnoredFlags are the names of the flags that were given but had no effect.
	IgnoredFlags []string `json:"ignored_flags,omitempty"`
}

// Durability says where an nsqd has a message of a durable queue when it acknowledges the publish. It is empty if
// the nsqd does not report it.
type Durability string

// The values of Durability.
const (
	Synced   Durability = "synced"  // on the disk
	Written  Durability = "written" // in a file that is not synced yet
	InMemory Durability = "memory"  // perhaps only in memory
)

// Damage describes the corruption that an nsqd has found in its data directory.
type Damage struct {
	Messages  int64   `json:"skipped_count"`                // skipped since the start, including those that a replica has restored
	Since     float64 `json:"since_last_seconds,omitempty"` // since the last of them
	LastQueue string  `json:"last_queue,omitempty"`         // "topic" or "topic:channel"

	BadFiles int   `json:"bad_file_count"` // the .bad files, including those of earlier processes
	BadBytes int64 `json:"bad_file_bytes"`
}

// Topic holds the statistics of one topic and its channels, which are sorted by name.
type Topic struct {
	Name         string    `json:"topic_name"`
	Channels     []Channel `json:"channels"`
	Depth        int64     `json:"depth"` // messages in memory and on disk that were not yet passed to the channels
	BackendDepth int64     `json:"backend_depth"`
	MessageCount uint64    `json:"message_count"`
	MessageBytes uint64    `json:"message_bytes"`
	LastPublish  int64     `json:"last_publish_ts,omitempty"` // when MessageCount last rose, in Unix seconds
	Paused       bool      `json:"paused"`
	PausedTime   int64     `json:"paused_ts,omitempty"` // start of the pause in Unix seconds; 0 if there is none
	E2ELatency   Latency   `json:"e2e_processing_latency"`

	Progress progress.Queue `json:"progress,omitzero"` // of the messages counted in Depth
	Policy   *policy.Status `json:"policy,omitempty"`  // nil if no policy has applied to the topic's own queue

	Retention *Retention `json:"retention,omitempty"` // nil unless one is active or has ended early
}

// Retention describes the first messages that a new topic retains for consumers that have not found it yet.
type Retention struct {
	Active   bool  `json:"active"`
	Messages int64 `json:"messages"`
	Aborted  int64 `json:"aborted_ts,omitempty"` // when nsqd had to end it early, in Unix seconds
}

// Channel holds the statistics of one channel.
type Channel struct {
	Name          string   `json:"channel_name"`
	Depth         int64    `json:"depth"`
	BackendDepth  int64    `json:"backend_depth"`
	InFlightCount int      `json:"in_flight_count"`
	DeferredCount int      `json:"deferred_count"`
	MessageCount  uint64   `json:"message_count"`
	RequeueCount  uint64   `json:"requeue_count"`
	TimeoutCount  uint64   `json:"timeout_count"`
	FinishCount   uint64   `json:"-"`
	ClientCount   int      `json:"client_count"`
	UnreadyCount  int      `json:"unready_client_count,omitempty"` // clients at RDY 0; set only with Filter.Unready
	Clients       []Client `json:"clients"`                        // nil without Filter.Clients
	Paused        bool     `json:"paused"`
	PausedTime    int64    `json:"paused_ts,omitempty"` // start of the pause in Unix seconds; 0 if there is none
	E2ELatency    Latency  `json:"e2e_processing_latency"`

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

// Client holds the statistics of one consumer or producer.
type Client struct {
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

	// FinishRate is the finishes per second in the last 10 to 20 seconds. OldestInFlight is the seconds since the
	// earliest outstanding delivery, or 0. Both are nil in Stats.Producers. OldestInFlight can also be nil if
	// other consumers have more than 32,768 older messages in flight.
	FinishRate     *float64 `json:"finish_rate,omitempty"`
	OldestInFlight *float64 `json:"oldest_in_flight_seconds,omitempty"`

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

// Latency holds percentiles of the time from publish to finish.
type Latency struct {
	Count       int                  `json:"count"`
	Percentiles []map[string]float64 `json:"percentiles"` // keys "quantile" and "value" (ns); nil if none are configured
}

// Memory holds the Go runtime's statistics. Sizes are in bytes, and pauses in microseconds.
type Memory struct {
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

// Filter selects the data that nsqd.Server.Stats returns.
type Filter struct {
	Topic, Channel string // "" for all
	Clients        bool   // with Channel.Clients and Stats.Producers
	Unready        bool   // with Channel.UnreadyCount
}
