package metrics

import (
	"crypto/tls"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/clientwatch"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/queue"
)

// maxMetricQueues bounds the cardinality of /metrics. Only this many topics and channels in total,
// in name order, get their own series. Ephemeral ones never do, because their names are
// short-lived. nsqd_queues_left_out counts the omitted ones, which /stats still reports.
//
// A topic has 9 series. A channel has 21 to 24, plus one for each --e2e-processing-latency-percentile. A
// policy adds 11 to either. In addition, there is a fixed number of series, and one histogram per route, method and status.
const maxMetricQueues = 5000

// Sources are the parts of an nsqd that a scrape reads. All fields are required.
type Sources struct {
	Queues          *queue.Broker
	Stats           func(stats.Filter) stats.Stats // of the whole server
	Listed          func() bool                    // see lookup.Client.Listed
	Address         func() string                  // the advertised HTTP address; "" without nsqlookupds
	ConnectionsFull func() bool                    // reports whether --max-connections is reached
	Certificates    func() []tls.Certificate       // those that nsqd presents
	Fsyncs          Fsyncs
	Clients         *clientwatch.Recorder
}

// A scraper collects the metrics that are read from the server's state at scrape time.
type scraper struct{ Sources }

// A Registry holds the Prometheus metrics behind /metrics. Each server has its own.
type Registry struct {
	registry *prometheus.Registry
	requests *prometheus.HistogramVec // route, method, code
}

// NewRegistry returns a Registry that reads from sources at each scrape.
func NewRegistry(sources Sources) *Registry {
	m := &Registry{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "nsqd_http_request_duration_seconds",
			Help:    "Duration of HTTP requests, including the transfer of their bodies.",
			Buckets: []float64{.00005, .0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 5, 30},
		}, []string{"route", "method", "code"}),
	}
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name:        "nsqd_build_info",
		Help:        "Always 1. The labels give the versions of nsqd and Go.",
		ConstLabels: prometheus.Labels{"version": version.Version, "goversion": runtime.Version()},
	})
	build.Set(1)
	m.registry.MustRegister(m.requests, sources.Fsyncs.histogram, build, &scraper{sources}, sources.Clients.Collector("nsqd"),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// ExportReadiness adds the gauge nsqd_publish_ready, which calls ready at each scrape. It must be called
// at most once.
func (r *Registry) ExportReadiness(ready func() bool) {
	r.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "nsqd_publish_ready",
		Help: "1 while /readyz?publish=true succeeds. At 0, a proxy sends this nsqd no publishes.",
	}, func() float64 { return boolValue(ready()) }))
}

// Timed returns a handler that records the durations of h under the given route and method.
func (r *Registry) Timed(route, method string, h httpapi.Handler) httpapi.Handler {
	return httpapi.Timed(r.requests, route, method, h)
}

// Handler serves /metrics. A scrape reads all queues, so scrapes beyond two concurrent ones are
// rejected with 503.
func (r *Registry) Handler() http.Handler {
	return promhttp.HandlerFor(r.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 2})
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("nsqd_"+name, help, labels, nil)
}

var (
	descStart     = describe("start_time_seconds", "Start time of nsqd, in Unix seconds.")
	descHealthy   = describe("healthy", "1 if nsqd is healthy; 0 after a disk error, while disk space is too low, while publishes depend on a hung disk, or while the data directory is missing.")
	descListed    = describe("listed", "0 while this nsqd is registered with none of its configured nsqlookupds, so that consumers cannot discover it; otherwise 1.")
	descAddress   = describe("advertised_start_time_seconds", "Start time of nsqd, with the HTTP address that it registers. It joins this target to nsqlookupd_nsqd_state.", "address")
	descDraining  = describe("draining", "1 while nsqd is draining: it rejects publishes and subscriptions, and lets connected consumers finish.")
	descFull      = describe("connections_full", "1 while --max-connections or the open file limit is reached and new TCP connections wait to be accepted.")
	descDiskFree  = describe("disk_free_bytes", "Free space in the file system of the data directory, in bytes.")
	descDiskTrend = describe("disk_growth_bytes_per_second", "Growth of the backlog on disk, averaged over 30 minutes. Messages that a restart, failover or drain has written do not count.")
	descDiskHung  = describe("disk_hung_seconds", "Time for which the disk has completed no reads, no writes or no fsyncs; 0 below 2.5 s.")
	descCopied    = describe("copies_complete", "1 while a replica has all of this nsqd's messages. Exported only with --copies=2.")
	descKept      = describe("copies_kept_messages", "Messages that this nsqd stores as a replica for other nsqds, counted once per channel.")
	descOrphaned  = describe("copies_orphaned_messages", "Stored messages whose primary is not working and whose failover has not begun, counted once per channel.")
	descStopped   = describe("copies_orphaned_after_stop_messages", "The part of nsqd_copies_orphaned_messages that is in complete copies whose primary stopped gracefully, and whose automatic failover is neither blocked nor overdue.")
	descImporting = describe("copies_importing_messages", "Stored messages that a failover has yet to move into this nsqd's queues, counted once per channel.")
	descAfterStop = describe("copies_importing_after_stop_messages", "The part of nsqd_copies_importing_messages whose primary stopped gracefully and whose failover is not blocked.")
	descExpiry    = describe("certificate_expiry_timestamp_seconds", "Expiry time of the TLS certificate, in Unix seconds.")
	descUnapplied = describe("unapplied_file", reload.MetricHelp, "file", "reason")
	descTopics    = describe("topics", "Number of topics, including ephemeral topics.")
	descChannels  = describe("channels", "Number of channels in all topics, including ephemeral channels.")
	descConsumers = describe("consumers", "Number of consumers subscribed to all channels.")
	descDepth     = describe("depth_messages", "Messages queued in all topics and channels.")
	descInFlight  = describe("in_flight_messages", "Messages sent to consumers and not yet finished, in all channels.")
	descDeferred  = describe("deferred_messages", "Messages scheduled for later delivery, in all channels.")
	descLeftOut   = describe("queues_left_out", "Topics and channels without their own series, because they are ephemeral or exceed the limit of 5,000 queues.")

	descTopicDepth     = describe("topic_depth_messages", "Messages queued in the topic.", "topic")
	descTopicDisk      = describe("topic_backend_depth_messages", "Messages queued in the topic on disk.", "topic")
	descTopicMessages  = describe("topic_messages_total", "Messages published to the topic since nsqd started.", "topic")
	descTopicBytes     = describe("topic_message_bytes_total", "Bytes of message bodies published to the topic since nsqd started.", "topic")
	descTopicPaused    = describe("topic_paused", "1 while the topic is paused.", "topic")
	descTopicPausedFor = describe("topic_paused_seconds", "Time since the topic was paused, also across restarts. Exported only while it is paused.", "topic")

	descChannelDepth     = describe("channel_depth_messages", "Messages queued in the channel.", "topic", "channel")
	descChannelDisk      = describe("channel_backend_depth_messages", "Messages queued in the channel on disk.", "topic", "channel")
	descChannelInFlight  = describe("channel_in_flight_messages", "Messages sent to the channel's consumers and not yet finished.", "topic", "channel")
	descChannelDeferred  = describe("channel_deferred_messages", "Messages in the channel that are scheduled for later delivery.", "topic", "channel")
	descChannelMessages  = describe("channel_messages_total", "Messages received by the channel since nsqd started.", "topic", "channel")
	descChannelFinished  = describe("channel_finished_total", "Messages finished by consumers.", "topic", "channel")
	descChannelRequeues  = describe("channel_requeues_total", "Messages requeued by consumers.", "topic", "channel")
	descChannelTimeouts  = describe("channel_timeouts_total", "In-flight messages that timed out.", "topic", "channel")
	descChannelClients   = describe("channel_consumers", "Number of consumers subscribed to the channel.", "topic", "channel")
	descChannelPaused    = describe("channel_paused", "1 while the channel is paused.", "topic", "channel")
	descChannelPausedFor = describe("channel_paused_seconds", "Time since the channel was paused, also across restarts. Exported only while it is paused.", "topic", "channel")
	descChannelLatency   = describe("channel_e2e_latency_seconds", "Time from publish to finish.", "topic", "channel", "quantile")
)

// Describe implements prometheus.Collector.
func (s *scraper) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descStart, descHealthy, descListed, descAddress, descDraining, descFull, descDiskFree, descDiskTrend, descDiskHung, descCopied, descKept, descOrphaned, descStopped, descImporting, descAfterStop, descExpiry, descUnapplied, descTopics, descChannels, descConsumers, descDepth, descInFlight, descDeferred, descLeftOut,
		descTopicDepth, descTopicDisk, descTopicMessages, descTopicBytes, descTopicPaused, descTopicPausedFor,
		descChannelDepth, descChannelDisk, descChannelInFlight, descChannelDeferred, descChannelMessages,
		descChannelFinished, descChannelRequeues, descChannelTimeouts, descChannelClients,
		descChannelPaused, descChannelPausedFor, descChannelLatency,
	} {
		ch <- d
	}
	describeProgress(ch)
	describeDamage(ch)
	describePolicies(ch)
}

// Collect implements prometheus.Collector.
func (s *scraper) Collect(ch chan<- prometheus.Metric) {
	g := gatherer(ch)
	g.gauge(descStart, float64(s.Queues.StartTime().UnixNano())/1e9)
	g.gauge(descListed, boolValue(s.Listed()))
	if address := s.Address(); address != "" {
		g.gauge(descAddress, float64(s.Queues.StartTime().UnixNano())/1e9, strings.ToValidUTF8(address, "\ufffd"))
	}
	g.gauge(descDraining, boolValue(s.Queues.Draining()))
	g.gauge(descFull, boolValue(s.ConnectionsFull()))
	if free, known := s.Queues.DiskFree(); known {
		g.gauge(descDiskFree, float64(free))
	}
	g.gauge(descDiskTrend, float64(s.Queues.DiskGrowth()))

	snapshot := s.Stats(stats.Filter{})
	g.gauge(descHealthy, boolValue(snapshot.Health == "OK"))
	g.gauge(descDiskHung, snapshot.DiskHung)
	if own := snapshot.Copies; own != nil {
		g.gauge(descCopied, boolValue(own.Complete))
	}
	g.copies(snapshot.Kept, time.Now())
	if expires := tlsconfig.Expiry(s.Certificates()...); expires > 0 {
		g.gauge(descExpiry, float64(expires))
	}
	for _, f := range snapshot.UnappliedFiles {
		g.gauge(descUnapplied, 1, f.File, string(f.Reason))
	}

	g.damage(snapshot.Damage)
	g.refusals(snapshot.Refusals)
	g.policies(s.Queues.Policies(), s.Queues)
	g.gauge(descCrashLoses, boolValue(snapshot.Durability == stats.InMemory))
	g.gauge(descCrashLoop, boolValue(snapshot.Crashes.Looping()))
	g.queues(snapshot.Topics, maxMetricQueues)
}

// A gatherer receives the metrics of one scrape.
type gatherer chan<- prometheus.Metric

func (g gatherer) gauge(d *prometheus.Desc, value float64, labels ...string) {
	g <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
}

func (g gatherer) counter(d *prometheus.Desc, value uint64, labels ...string) {
	g <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(value), labels...)
}

// copies emits the totals over the copies that this nsqd stores for others.
func (g gatherer) copies(all []cluster.Kept, now time.Time) {
	var kept, orphaned, stopped, importing, afterStop int
	for _, k := range all {
		kept += k.Messages
		if k.Importing {
			importing += k.Messages
		} else if k.PrimaryDown {
			orphaned += k.Messages
			if cluster.WithinStopDelay(&k, now) {
				stopped += k.Messages
			}
		}
		if k.Importing && k.Left && k.Problem == "" {
			afterStop += k.Messages
		}
	}
	g.gauge(descKept, float64(kept))
	g.gauge(descOrphaned, float64(orphaned))
	g.gauge(descStopped, float64(stopped))
	g.gauge(descImporting, float64(importing))
	g.gauge(descAfterStop, float64(afterStop))
}

// queues emits the totals over all topics and channels, and individual series for the first queues
// in name order, up to the limit most. The selection is stable while no topic or channel is created
// or deleted.
func (g gatherer) queues(topics []stats.Topic, most int) {
	var sum struct{ channels, consumers, depth, inFlight, deferred int64 }
	shown, leftOut := 0, 0
	show := func(ephemeral bool) bool {
		if ephemeral || shown >= most {
			leftOut++
			return false
		}
		shown++
		return true
	}

	for i := range topics {
		t := &topics[i]
		sum.depth += t.Depth
		transient := wire.Ephemeral(t.Name)
		if show(transient) {
			g.topic(t)
		}
		for j := range t.Channels {
			c := &t.Channels[j]
			sum.channels++
			sum.consumers += int64(c.ClientCount)
			sum.depth += c.Depth
			sum.inFlight += int64(c.InFlightCount)
			sum.deferred += int64(c.DeferredCount)
			if show(transient || wire.Ephemeral(c.Name)) {
				g.channel(t, c)
			}
		}
	}

	g.gauge(descTopics, float64(len(topics)))
	g.gauge(descChannels, float64(sum.channels))
	g.gauge(descConsumers, float64(sum.consumers))
	g.gauge(descDepth, float64(sum.depth))
	g.gauge(descInFlight, float64(sum.inFlight))
	g.gauge(descDeferred, float64(sum.deferred))
	g.gauge(descLeftOut, float64(leftOut))
}

// pause emits the age of a pause that began at the Unix time start, unless that is 0.
func (g gatherer) pause(d *prometheus.Desc, start int64, labels ...string) {
	if start != 0 {
		g.gauge(d, float64(max(0, time.Now().Unix()-start)), labels...)
	}
}

func (g gatherer) topic(t *stats.Topic) {
	g.gauge(descTopicDepth, float64(t.Depth), t.Name)
	g.gauge(descTopicDisk, float64(t.BackendDepth), t.Name)
	g.counter(descTopicMessages, t.MessageCount, t.Name)
	g.counter(descTopicBytes, t.MessageBytes, t.Name)
	g.gauge(descTopicPaused, boolValue(t.Paused), t.Name)
	g.pause(descTopicPausedFor, t.PausedTime, t.Name)
	g.gauge(descTopicAge, t.Progress.OldestAge, t.Name)
	g.gauge(descTopicQueued, float64(t.Progress.Bytes), t.Name)
	g.topicRefusals(t)
	g.policy(t.Policy, t.Name, "")
}

func (g gatherer) channel(t *stats.Topic, c *stats.Channel) {
	topic := t.Name
	g.gauge(descChannelDepth, float64(c.Depth), topic, c.Name)
	g.gauge(descChannelDisk, float64(c.BackendDepth), topic, c.Name)
	g.gauge(descChannelInFlight, float64(c.InFlightCount), topic, c.Name)
	g.gauge(descChannelDeferred, float64(c.DeferredCount), topic, c.Name)
	g.counter(descChannelMessages, c.MessageCount, topic, c.Name)
	g.counter(descChannelFinished, c.FinishCount, topic, c.Name)
	g.counter(descChannelRequeues, c.RequeueCount, topic, c.Name)
	g.counter(descChannelTimeouts, c.TimeoutCount, topic, c.Name)
	g.gauge(descChannelClients, float64(c.ClientCount), topic, c.Name)
	g.gauge(descChannelPaused, boolValue(c.Paused), topic, c.Name)
	g.pause(descChannelPausedFor, c.PausedTime, topic, c.Name)
	g.channelProgress(t, c)
	g.policy(c.Policy, topic, c.Name)
	for _, p := range c.E2ELatency.Percentiles {
		quantile := strconv.FormatFloat(p["quantile"], 'g', -1, 64)
		g.gauge(descChannelLatency, p["value"]/1e9, topic, c.Name, quantile)
	}
}

func boolValue(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
