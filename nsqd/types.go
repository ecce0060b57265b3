package nsqd

import (
	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue"
)

// Options configure a Server. Each field corresponds to a flag of nsqd, which docs/reference/flags.md lists.
// DefaultOptions returns the defaults. The method Validate checks the values and sets the derived ones;
// Check also returns warnings. To list the fields with their flags and help texts, run:
//
//	go doc nsqraft/nsqd/internal/options.Options
type Options = options.Options

// Types of the fields of Options.
type (
	Size        = options.Size        // --mem-queue-bytes
	TLSRequired = options.TLSRequired // --tls-required
	TLSVersion  = options.TLSVersion  // --tls-min-version
	Percentiles = options.Percentiles // --e2e-processing-latency-percentile
)

// DefaultOptions returns the options of an nsqd that is started without flags.
func DefaultOptions() *Options { return options.Default() }

// Stats is a snapshot of an nsqd's topics and clients. Its JSON encoding is that of /stats in upstream
// nsqd v1.3.0, with additional keys. To list its fields and those of its parts, run:
//
//	go doc -all nsqraft/internal/api/stats
type Stats = stats.Stats

// The parts of Stats.
type (
	TopicStats   = stats.Topic    // one topic and its channels
	ChannelStats = stats.Channel  // one channel
	ClientStats  = stats.Client   // one consumer or producer
	PubCount     = stats.PubCount // the messages that a client has published to a topic
	LatencyStats = stats.Latency  // percentiles of the time from publish to finish
	MemoryStats  = stats.Memory   // the Go runtime's statistics
)

// StatsFilter selects the data that Server.Stats returns. The zero value selects all topics and
// channels, without their clients.
type StatsFilter = stats.Filter

var (
	// ErrClosing is returned for new operations on a server, topic or channel that is being closed,
	// drained or deleted.
	ErrClosing = queue.ErrClosing

	// ErrTopicNotFound and ErrChannelNotFound are returned if no topic or channel has the given
	// name.
	ErrTopicNotFound   = queue.ErrTopicNotFound
	ErrChannelNotFound = queue.ErrChannelNotFound
)
