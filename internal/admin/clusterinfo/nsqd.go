package clusterinfo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unique"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/api/wire"
)

// NodeStats is the response to /stats?format=json of any nsqd since upstream 0.3. Unlike stats.Stats, it
// is validated: names are valid, unique and sorted. It also has the time of the nsqd's clock.
type NodeStats struct {
	Version   string         `json:"version"`
	Health    string         `json:"health"`
	StartTime int64          `json:"start_time"`
	Topics    []*TopicStats  `json:"topics"`
	Memory    *MemoryStats   `json:"memory,omitempty"`
	Producers []*ClientStats `json:"producers,omitempty"`

	// Reported by nsqraft only.
	Copies   *cluster.OwnCopies `json:"copies,omitempty"`
	Refusals *progress.Refusals `json:"refusals,omitempty"`
	Crashes  progress.Crashes   `json:"crashes,omitzero"`
	Damage   stats.Damage       `json:"damage,omitzero"`
	DiskHung float64            `json:"disk_hung_seconds,omitempty"`

	Durability        stats.Durability           `json:"durability,omitempty"`
	UntrustedLookupds []cluster.UntrustedLookupd `json:"untrusted_lookupds,omitempty"`
	UnappliedFiles    []cluster.UnappliedFile    `json:"unapplied_files,omitempty"`
	ClientAccess      *cluster.ClientAccess      `json:"client_access,omitempty"`
	IgnoredFlags      []string                   `json:"ignored_flags,omitempty"`

	clock time.Time // the response's Date header; zero if it had none
}

// Left returns the number of messages that become unavailable without this nsqd. A message counts once
// for each channel that has not finished it, and once if it is retained. Ephemeral topics and channels are excluded.
func (s *NodeStats) Left() (messages int64) {
	for _, t := range s.Topics {
		if wire.Ephemeral(t.Name) {
			continue
		}
		messages += t.Depth
		if t.Retention != nil {
			messages += t.Retention.Messages
		}
		for _, c := range t.Channels {
			if !wire.Ephemeral(c.Name) {
				messages += c.Unfinished()
			}
		}
	}
	return messages
}

// TopicStats holds the stats of one topic on one nsqd. Unlike in stats.Topic, nil marks the parts that the
// nsqd does not report, and the counters are signed, because callers subtract one poll from another.
type TopicStats struct {
	Name         string          `json:"topic_name"`
	Channels     []*ChannelStats `json:"channels"`
	Depth        int64           `json:"depth"`
	BackendDepth int64           `json:"backend_depth"`
	MessageCount int64           `json:"message_count"`
	MessageBytes int64           `json:"message_bytes"`
	LastPublish  int64           `json:"last_publish_ts,omitempty"` // in Unix seconds; 0 if there was none, or if it is not reported
	Paused       bool            `json:"paused"`
	// PausedTime is the start of the pause in Unix seconds; 0 if there is none, or if it is not reported.
	PausedTime int64           `json:"paused_ts,omitempty"`
	E2ELatency *LatencyStats   `json:"e2e_processing_latency"`
	Progress   *progress.Queue `json:"progress,omitempty"` // nsqraft only; nil if all values are 0
	Policy     *policy.Status  `json:"policy,omitempty"`   // of the topic's own queue; nil if it never had a policy

	Retention *stats.Retention `json:"retention,omitempty"` // nsqraft only
}

// HasOrdinaryChannel reports whether the topic has a channel that is neither a copy from the registry
// nor a tool's. Otherwise it keeps its messages, and the next consumer takes them.
func (t *TopicStats) HasOrdinaryChannel() bool {
	return slices.ContainsFunc(t.Channels, func(c *ChannelStats) bool { return !c.Copied && !wire.DisplayChannel(c.Name) })
}

// ChannelStats holds the stats of one channel on one nsqd. It differs from stats.Channel as TopicStats does
// from stats.Topic, and in the meaning of Depth.
type ChannelStats struct {
	Name          string         `json:"channel_name"`
	Depth         int64          `json:"depth"`
	BackendDepth  int64          `json:"backend_depth"`
	InFlightCount int64          `json:"in_flight_count"`
	DeferredCount int64          `json:"deferred_count"`
	MessageCount  int64          `json:"message_count"`
	RequeueCount  int64          `json:"requeue_count"`
	TimeoutCount  int64          `json:"timeout_count"`
	ClientCount   int64          `json:"client_count"`
	UnreadyCount  int64          `json:"unready_client_count"`   // nsqraft only
	FinishCount   *int64         `json:"finish_count,omitempty"` // nsqraft only; nil unless requested
	Clients       []*ClientStats `json:"clients"`                // nil unless requested
	Paused        bool           `json:"paused"`
	// PausedTime is the start of the pause in Unix seconds; 0 if there is none, or if it is not reported.
	PausedTime int64             `json:"paused_ts,omitempty"`
	E2ELatency *LatencyStats     `json:"e2e_processing_latency"`
	Progress   *progress.Channel `json:"progress,omitempty"` // nsqraft only; nil if all values are 0
	Policy     *policy.Status    `json:"policy,omitempty"`   // nil if it never had a policy

	// Copied is set if the nsqd has the channel only because the registry lists it. TopicDepth counts the
	// messages that the topic keeps for it. Unlike in /stats, Depth excludes them, so that sums are right.
	Copied     bool  `json:"copied,omitempty"`
	TopicDepth int64 `json:"topic_depth,omitempty"`

	ZoneLocalCount   int64 `json:"zone_local_msg_count,omitempty"`
	RegionLocalCount int64 `json:"region_local_msg_count,omitempty"`
	GlobalCount      int64 `json:"global_msg_count,omitempty"`
}

// ClientStats holds the stats of one consumer or producer. Unlike stats.Client, it has signed counters and
// always encodes the keys for authentication, because nsqadmin's API must return them as upstream's does.
type ClientStats struct {
	ClientID        string `json:"client_id"`
	Hostname        string `json:"hostname"`
	Version         string `json:"version"`
	RemoteAddress   string `json:"remote_address"`
	State           int32  `json:"state"`
	ReadyCount      int64  `json:"ready_count"`
	InFlightCount   int64  `json:"in_flight_count"`
	MessageCount    int64  `json:"message_count"`
	FinishCount     int64  `json:"finish_count"`
	RequeueCount    int64  `json:"requeue_count"`
	LastFinishTime  int64  `json:"last_finish_ts,omitempty"` // unix seconds; nsqraft only
	ConnectTime     int64  `json:"connect_ts"`               // unix seconds
	SampleRate      int32  `json:"sample_rate"`
	Deflate         bool   `json:"deflate"`
	Snappy          bool   `json:"snappy"`
	UserAgent       string `json:"user_agent"`
	Authed          bool   `json:"authed"`
	AuthIdentity    string `json:"auth_identity"`
	AuthIdentityURL string `json:"auth_identity_url"`
	TopologyZone    string `json:"topology_zone"`
	TopologyRegion  string `json:"topology_region"`

	// As in stats.Client. Both are nil for upstream nsqd and for nsqraft before 0.13.0.
	FinishRate     *float64 `json:"finish_rate,omitempty"`
	OldestInFlight *float64 `json:"oldest_in_flight_seconds,omitempty"`

	PubCounts []PubCount `json:"pub_counts,omitempty"` // of a producer

	TLS                           bool   `json:"tls"`
	CipherSuite                   string `json:"tls_cipher_suite"`
	TLSVersion                    string `json:"tls_version"`
	TLSNegotiatedProtocol         string `json:"tls_negotiated_protocol"`
	TLSNegotiatedProtocolIsMutual bool   `json:"tls_negotiated_protocol_is_mutual"`
}

// The parts of /stats that need no conversion.
type (
	PubCount     = stats.PubCount
	LatencyStats = stats.Latency
	MemoryStats  = stats.Memory
)

// A StatsFilter selects the data that Stats requests. Unlike stats.Filter, it has the parameters that only
// the HTTP API accepts.
type StatsFilter struct {
	Topic, Channel string // "" for all
	Clients        bool   // include the clients of each channel
	Memory         bool
	Unready        bool // include the number of clients at RDY 0; nsqraft only
	Finished       bool // include ChannelStats.FinishCount; nsqraft only
}

// Stats returns the stats of one nsqd.
func (c *Client) Stats(ctx context.Context, nsqd string, f StatsFilter) (*NodeStats, error) {
	node, err := c.statsOf(ctx, nsqd, f, nil)
	if err != nil {
		return nil, wrapDaemonError(nsqd, err)
	}
	return node, nil
}

func (c *Client) statsOf(ctx context.Context, nsqd string, f StatsFilter, cost *time.Duration) (*NodeStats, error) {
	query := url.Values{
		"format":          {"json"},
		"include_clients": {strconv.FormatBool(f.Clients)},
		"include_mem":     {strconv.FormatBool(f.Memory)},
	}
	if f.Unready {
		query.Set("include_unready", "true")
	}
	if f.Finished {
		query.Set("include_finished", "true")
	}
	if f.Topic != "" {
		query.Set("topic", f.Topic)
	}
	if f.Channel != "" {
		query.Set("channel", f.Channel)
	}

	node := new(NodeStats)
	read := func(body io.Reader, h http.Header) error {
		node.clock, _ = http.ParseTime(h.Get("Date"))
		return decodeStats(json.NewDecoder(body), node, false)
	}
	err := c.do(ctx, nsqd, &request{path: "/stats", query: query, limit: statsLimit, cost: cost, read: read})
	if err != nil {
		return nil, err
	}

	if !f.Clients { // versions before 1.0 always include clients
		for _, t := range node.Topics {
			for _, ch := range t.Channels {
				ch.Clients = nil
			}
		}
	}
	return node, nil
}

// decodeStats decodes /stats one topic at a time, so that only one topic's JSON text is held in
// memory.
//
// Versions before 1.0 wrap the response in an envelope. wrapped is true when decoding inside it.
func decodeStats(dec *json.Decoder, s *NodeStats, wrapped bool) error {
	if err := delim(dec, '{'); err != nil {
		return err
	}

	for dec.More() {
		key, err := dec.Token()
		if err != nil {
			return invalid(err)
		}
		if key == "data" && !wrapped {
			if err := decodeStats(dec, s, true); err != nil {
				return err
			}
			continue
		}

		switch key {
		case "version":
			err = dec.Decode(&s.Version)
		case "health":
			err = dec.Decode(&s.Health)
		case "start_time":
			err = dec.Decode(&s.StartTime)
		case "memory":
			err = dec.Decode(&s.Memory)
		case "copies":
			err = dec.Decode(&s.Copies)
		case "refusals":
			err = dec.Decode(&s.Refusals)
		case "durability":
			err = dec.Decode(&s.Durability)
		case "crashes":
			err = dec.Decode(&s.Crashes)
		case "disk_hung_seconds":
			err = dec.Decode(&s.DiskHung)
		case "damage":
			err = dec.Decode(&s.Damage)
		case "client_access":
			err = dec.Decode(&s.ClientAccess)
		case "ignored_flags":
			err = dec.Decode(&s.IgnoredFlags)
		case "untrusted_lookupds":
			err = dec.Decode(&s.UntrustedLookupds)
		case "unapplied_files":
			err = dec.Decode(&s.UnappliedFiles)
		case "topics":
			err = decodeEach(dec, s.addTopic)
		case "producers":
			err = decodeEach(dec, func(p *ClientStats) { s.Producers = append(s.Producers, p) })
		default:
			var other json.RawMessage
			err = dec.Decode(&other)
		}
		if err != nil {
			return invalid(err)
		}
	}

	s.Topics = byName(s.Topics, func(t *TopicStats) string { return t.Name })
	return delim(dec, '}')
}

// decodeEach decodes a JSON array and calls add for each non-null element. It treats null as an empty
// array.
func decodeEach[T any](dec *json.Decoder, add func(*T)) error {
	open, err := dec.Token()
	if err != nil || open == nil {
		return err
	}
	if open != json.Delim('[') {
		return fmt.Errorf("expected an array, got %v", open)
	}
	for dec.More() {
		var v *T
		if err := dec.Decode(&v); err != nil {
			return err
		}
		if v != nil {
			add(v)
		}
	}
	return delim(dec, ']')
}

func delim(dec *json.Decoder, want json.Delim) error {
	got, err := dec.Token()
	if err != nil {
		return invalid(err)
	}
	if got == nil {
		return invalid(fmt.Errorf("expected %v, got null", want))
	}
	if got != want {
		return invalid(fmt.Errorf("expected %v, got %v", want, got))
	}
	return nil
}

var errInvalid = errors.New("invalid response")

func invalid(err error) error {
	if errors.Is(err, errInvalid) {
		return err
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("%w: %w", errInvalid, err)
}

// addTopic adds t to s. It drops topics and channels with invalid names.
func (s *NodeStats) addTopic(t *TopicStats) {
	if invalidName(t.Name) {
		return
	}
	t.Channels = slices.DeleteFunc(t.Channels, func(ch *ChannelStats) bool { return ch == nil || invalidName(ch.Name) })
	t.Channels = byName(t.Channels, func(ch *ChannelStats) string { return ch.Name })
	t.E2ELatency = latencyOrNil(t.E2ELatency)
	// Intern the names, because many nsqds report the same ones in every poll.
	t.Name = unique.Make(t.Name).Value()
	for _, ch := range t.Channels {
		ch.Name = unique.Make(ch.Name).Value()
		ch.Depth -= ch.TopicDepth
		ch.E2ELatency = latencyOrNil(ch.E2ELatency)
		ch.Clients = slices.DeleteFunc(ch.Clients, func(cl *ClientStats) bool { return cl == nil })
		ch.ClientCount = max(ch.ClientCount, int64(len(ch.Clients))) // early versions of upstream nsqd omit client_count
	}
	s.Topics = append(s.Topics, t)
}

// byName sorts list by name and keeps only the first element with each name.
func byName[T any](list []*T, name func(*T) string) []*T {
	slices.SortStableFunc(list, func(a, b *T) int { return strings.Compare(name(a), name(b)) })
	return slices.CompactFunc(list, func(a, b *T) bool { return name(a) == name(b) })
}

// latencyOrNil returns l, or nil if l has no percentiles.
func latencyOrNil(l *LatencyStats) *LatencyStats {
	if l == nil || len(l.Percentiles) == 0 {
		return nil
	}
	return l
}

// producerTopics returns the topic names in the form of Producer.Topics.
func (s *NodeStats) producerTopics() []ProducerTopic {
	topics := make([]ProducerTopic, len(s.Topics))
	for i, t := range s.Topics {
		topics[i].Topic = t.Name
	}
	return topics
}

// infoOf returns the nsqd at address as described by its /info, without topics.
func (c *Client) infoOf(ctx context.Context, address string) (*Producer, error) {
	var i wire.Info
	if _, err := c.getJSON(ctx, address, "/info", nil, 0, &i); err != nil {
		return nil, err
	}
	return &Producer{
		Hostname:         i.Hostname,
		BroadcastAddress: i.BroadcastAddress,
		TCPPort:          i.TCPPort,
		HTTPPort:         i.HTTPPort,
		Version:          i.Version,
		TopologyZone:     i.TopologyZone,
		TopologyRegion:   i.TopologyRegion,
	}, nil
}
