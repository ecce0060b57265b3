package metrics

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/listen"
	"nsqraft/nsqd/internal/options"
)

// statsdDial is the timeout for resolving the statsd daemon's name.
const statsdDial = time.Second

// A Statsd pushes statistics to a statsd daemon over UDP once per interval, using upstream's keys.
// The zero value is closed.
type Statsd struct {
	// Set by Open.
	opts   *options.Options
	log    hclog.Logger
	prefix string
	stats  func() stats.Stats // without clients
	memory func() stats.Memory
	cancel context.CancelFunc

	wg sync.WaitGroup // of run

	// Owned by run.
	last      stats.Stats
	lastCount uint32 // of garbage collections
}

// Open starts pushing if --statsd-address is set. The port of httpAddr is part of the keys.
func (s *Statsd) Open(opts *options.Options, log hclog.Logger, snapshot func(stats.Filter) stats.Stats, httpAddr net.Addr) {
	if opts.StatsdAddress == "" {
		return
	}
	s.opts = opts
	s.log = log
	s.prefix = StatsdPrefix(opts, httpAddr)
	s.stats = func() stats.Stats { return snapshot(stats.Filter{}) }
	s.memory = stats.ReadMemory
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.wg.Go(func() { s.run(ctx) })
}

// Close stops pushing. A push in progress sends its remaining packets immediately. It may be called
// twice, and without Open.
func (s *Statsd) Close() {
	if s.cancel != nil {
		s.cancel()
	}
	s.wg.Wait()
}

// run pushes until ctx ends.
func (s *Statsd) run(ctx context.Context) {
	ticker := time.NewTicker(s.opts.StatsdInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			s.log.Info("STATSD: closing")
			return
		case <-ticker.C:
			s.push(ctx)
		}
	}
}

// push sends the current gauges and the counters of the past interval. The packets are spread over
// the next interval: see statsdSpread.
func (s *Statsd) push(ctx context.Context) {
	dialer := net.Dialer{Timeout: statsdDial}
	conn, err := dialer.DialContext(ctx, "udp", s.opts.StatsdAddress)
	if err != nil {
		s.log.Error("failed to create UDP socket to statsd", "address", s.opts.StatsdAddress, "err", err)
		return
	}
	defer conn.Close()
	s.log.Info("STATSD: pushing stats to " + s.opts.StatsdAddress)
	spread(ctx, s.packets(), statsdSpread(s.opts.StatsdInterval), func(packet []byte) {
		conn.Write(packet) // UDP is best effort, so errors are ignored
	})
}

// statsdSpread returns the time over which the packets of one push are spread: the interval less
// one second, as in upstream nsqd, but at least half the interval.
func statsdSpread(interval time.Duration) time.Duration {
	return max(interval-time.Second, interval/2)
}

// spread calls send for each packet, evenly spaced over d. Once ctx is done, it sends the rest
// immediately.
func spread(ctx context.Context, packets [][]byte, d time.Duration, send func([]byte)) {
	for i, packet := range packets {
		if i > 0 {
			timer := time.NewTimer(d / time.Duration(len(packets)))
			select {
			case <-timer.C:
			case <-ctx.Done():
				timer.Stop()
			}
		}
		send(packet)
	}
}

// packets returns the packets of one push, and saves the counters as the baseline for the next.
func (s *Statsd) packets() [][]byte {
	lines := statsdLines{prefix: s.prefix, size: s.opts.StatsdUDPPacketSize}
	stats := s.stats()
	lines.queues(stats.Topics, s.last.Topics, s.opts.StatsdExcludeEphemeral)
	s.last = stats
	if s.opts.StatsdMemStats {
		m := s.memory()
		lines.memory(&m, s.lastCount)
		s.lastCount = m.GCTotalRuns
	}
	return lines.packets
}

// statsdLines packs newline-terminated lines into packets of at most size bytes. A longer line gets
// a packet of its own.
type statsdLines struct {
	prefix  string
	size    int
	packets [][]byte
}

func (l *statsdLines) count(key string, n uint64)  { l.add(key, strconv.FormatUint(n, 10), "c") }
func (l *statsdLines) gauge(key string, n int64)   { l.add(key, strconv.FormatInt(n, 10), "g") }
func (l *statsdLines) ugauge(key string, n uint64) { l.add(key, strconv.FormatUint(n, 10), "g") }

func (l *statsdLines) add(key, value, kind string) {
	line := l.prefix + key + ":" + value + "|" + kind + "\n"
	last := len(l.packets) - 1
	if last < 0 || len(l.packets[last])+len(line) > l.size {
		l.packets = append(l.packets, nil)
		last++
	}
	l.packets[last] = append(l.packets[last], line...)
}

// queues adds the metrics of topics and their channels. Counters are sent as their increase since
// last.
func (l *statsdLines) queues(topics, last []stats.Topic, excludeEphemeral bool) {
	before := make(map[string]*stats.Topic, len(last))
	for i := range last {
		before[last[i].Name] = &last[i]
	}
	for i := range topics {
		t := &topics[i]
		if excludeEphemeral && wire.Ephemeral(t.Name) {
			continue
		}
		was := before[t.Name]
		if was == nil {
			was = new(stats.Topic)
		}
		key := "topic." + t.Name + "."
		l.count(key+"message_count", counterDelta(t.MessageCount, was.MessageCount))
		l.count(key+"message_bytes", counterDelta(t.MessageBytes, was.MessageBytes))
		l.gauge(key+"depth", t.Depth)
		l.gauge(key+"backend_depth", t.BackendDepth)
		l.latency(key, &t.E2ELatency)
		l.channels(key+"channel.", t.Channels, was.Channels, excludeEphemeral)
	}
}

func (l *statsdLines) channels(prefix string, channels, last []stats.Channel, excludeEphemeral bool) {
	before := make(map[string]*stats.Channel, len(last))
	for i := range last {
		before[last[i].Name] = &last[i]
	}

	for i := range channels {
		c := &channels[i]
		if excludeEphemeral && wire.Ephemeral(c.Name) {
			continue
		}
		was := before[c.Name]
		if was == nil {
			was = new(stats.Channel)
		}

		key := prefix + c.Name + "."
		l.count(key+"message_count", counterDelta(c.MessageCount, was.MessageCount))
		l.gauge(key+"depth", c.Depth)
		l.gauge(key+"backend_depth", c.BackendDepth)
		l.gauge(key+"in_flight_count", int64(c.InFlightCount))
		l.gauge(key+"deferred_count", int64(c.DeferredCount))
		l.count(key+"requeue_count", counterDelta(c.RequeueCount, was.RequeueCount))
		l.count(key+"timeout_count", counterDelta(c.TimeoutCount, was.TimeoutCount))
		l.gauge(key+"clients", int64(c.ClientCount))
		l.latency(key, &c.E2ELatency)
	}
}

func (l *statsdLines) latency(key string, e *stats.Latency) {
	for _, p := range e.Percentiles {
		l.gauge(fmt.Sprintf("%se2e_processing_latency_%.0f", key, p["quantile"]*100), int64(p["value"]))
	}
}

func (l *statsdLines) memory(m *stats.Memory, lastCount uint32) {
	l.ugauge("mem.heap_objects", m.HeapObjects)
	l.ugauge("mem.heap_idle_bytes", m.HeapIdleBytes)
	l.ugauge("mem.heap_in_use_bytes", m.HeapInUseBytes)
	l.ugauge("mem.heap_released_bytes", m.HeapReleasedBytes)
	l.ugauge("mem.gc_pause_usec_100", m.GCPauseUsec100)
	l.ugauge("mem.gc_pause_usec_99", m.GCPauseUsec99)
	l.ugauge("mem.gc_pause_usec_95", m.GCPauseUsec95)
	l.ugauge("mem.next_gc_bytes", m.NextGCBytes)
	l.count("mem.gc_runs", uint64(m.GCTotalRuns-lastCount))
}

// counterDelta returns the increase of a counter from last to now. A counter that has decreased was
// reset, because its topic or channel was deleted and recreated.
func counterDelta(now, last uint64) uint64 {
	if now < last {
		return now
	}
	return now - last
}

// StatsdPrefix returns the prefix of all keys. It is --statsd-prefix with a trailing dot, in which
// each %s is replaced by the broadcast address and HTTP port, with dots and colons turned into
// underscores. It is empty if the option is empty.
func StatsdPrefix(o *options.Options, http net.Addr) string {
	if o.StatsdPrefix == "" {
		return ""
	}
	host := net.JoinHostPort(o.BroadcastAddress, strconv.Itoa(listen.BroadcastPort(o.BroadcastHTTPPort, http)))
	prefix := strings.ReplaceAll(o.StatsdPrefix, "%s", strings.NewReplacer(".", "_", ":", "_").Replace(host))
	if !strings.HasSuffix(prefix, ".") {
		prefix += "."
	}
	return prefix
}
