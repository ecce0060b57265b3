package queue

import (
	"time"

	"github.com/beorn7/perks/quantile"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/options"
)

// QueueStats returns the statistics that f selects, with topics and channels sorted by name. It leaves
// out the producers, message replication and memory, which the broker does not know.
func (b *Broker) QueueStats(f stats.Filter) stats.Stats {
	s := stats.Stats{
		Version: version.Version, Health: "OK", StartTime: b.env.started.Unix(),
		Topics: b.topics.stats(f), Refusals: b.env.refused(), Damage: b.env.dir.Damage(),
		Crashes: b.env.dir.Crashes(), UntrustedLookupds: b.env.lookupd.Untrusted(), Durability: options.Durability(b.opts),
	}

	stall := b.DiskStall()
	if err := b.healthDuring(stall); err != nil {
		s.Health = "NOK - " + err.Error()
	}
	if stall.Hung() {
		s.DiskHung = stall.For.Seconds()
	}
	return s
}

// stats returns the statistics of the topics that f selects, sorted by name.
func (tt *topicTable) stats(f stats.Filter) (topics []stats.Topic) {
	if f.Topic == "" {
		topics = []stats.Topic{} // stays null in JSON if a requested topic does not exist
	}
	for _, t := range tt.sorted() {
		if f.Topic != "" && f.Topic != t.name {
			continue
		}
		if f.Channel != "" && t.FindChannel(f.Channel) == nil {
			if topics == nil {
				topics = []stats.Topic{} // as in upstream nsqd
			}
			continue
		}
		topics = append(topics, t.stats(f))
	}
	return topics
}

func (t *Topic) stats(f stats.Filter) stats.Topic {
	all := newStream(t.env.opts)
	channels := []stats.Channel{}
	var retained int64
	for _, c := range t.sorted() {
		if c.retention != nil {
			retained = c.unfinished()
			continue
		}
		stats := c.stats(f, all)
		if f.Channel == "" || f.Channel == c.name {
			channels = append(channels, stats)
		}
	}
	latency := latencyStats(t.env.opts, all)
	if len(channels) == 0 {
		latency = stats.Latency{} // without channels, there are no samples
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	queue, _ := t.backlog.measureLocked(time.Now(), t.env.clock(), t.backlog.backendDepthLocked() > 0)
	depth := t.reportedDepthLocked()

	// A copy will receive the messages that the topic keeps, so its depth includes them.
	keeps := !t.paused && !t.hasReceiverLocked()
	for i := range channels {
		stats := &channels[i]
		if c := t.channels[stats.Name]; c != nil && c.copied {
			stats.Copied = true
			if keeps {
				stats.Depth += depth
				stats.TopicDepth = depth
			}
		}
	}

	var retention *stats.Retention
	if aborted := t.retentionAborted.Load(); t.retention != nil || aborted != 0 {
		retention = &stats.Retention{Active: t.retention != nil, Messages: retained, Aborted: aborted}
	}

	return stats.Topic{
		Retention:    retention,
		Progress:     queue,
		Policy:       t.backlog.policyStatusLocked(),
		Name:         t.name,
		Channels:     channels,
		Depth:        depth,
		BackendDepth: t.backlog.backendDepthLocked(),
		MessageCount: t.messages.Load(),
		MessageBytes: t.bytes.Load(),
		LastPublish:  t.lastPublish.Load(),
		Paused:       t.paused,
		PausedTime:   int64(t.pausedAt),
		E2ELatency:   latency,
	}
}

// reportedDepthLocked returns the topic's depth in its statistics. It omits the batch that the pump is passing
// to the channels, which consumers may have received already. Topic.unfinished includes that batch.
func (t *Topic) reportedDepthLocked() int64 {
	return t.backlog.depthLocked() + t.backlog.inTransitLocked() - t.backlog.offered
}

// stats returns the channel's statistics, and merges its latency samples into topic.
func (c *Channel) stats(f stats.Filter, topic *quantile.Stream) stats.Channel {
	own := newStream(c.env.opts)
	inTopic := c.topic.dueSince()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latency.mergeInto(own)
	c.latency.mergeInto(topic)

	wall := time.Now()
	later := c.backlog.deferredOnDiskLocked(wall.UnixNano()) // deferred messages on disk count as deferred, not as depth
	due := int64(c.backlog.parked.CountDue(c.env.clock()))   // these wait on disk only for memory, or for their turn
	result := stats.Channel{
		Name:             c.name,
		Depth:            c.backlog.depthLocked() + c.backlog.inTransitLocked() - later + due,
		BackendDepth:     c.backlog.backendDepthLocked() - later + due,
		InFlightCount:    c.flights.count,
		DeferredCount:    int(c.deferredSizeLocked().messages + later - due),
		MessageCount:     c.messages,
		RequeueCount:     c.requeues,
		TimeoutCount:     c.timeouts,
		FinishCount:      c.finished,
		ClientCount:      len(c.consumers),
		Paused:           c.paused,
		PausedTime:       int64(c.pausedAt),
		E2ELatency:       latencyStats(c.env.opts, own),
		ZoneLocalCount:   c.zoneLocal,
		RegionLocalCount: c.regionLocal,
		GlobalCount:      c.global,
		Policy:           c.backlog.policyStatusLocked(),
	}
	if idle, _ := c.idleLocked(); result.Policy != nil {
		result.Policy.IdleSeconds = int64(idle / time.Second)
	}
	result.Progress = c.measureLocked(wall, result.BackendDepth > due, inTopic)

	for _, co := range c.consumers {
		if f.Unready && co.ready == 0 {
			result.UnreadyCount++
		}
	}
	if f.Clients {
		result.Clients = c.consumerStatsLocked()
	}
	return result
}

// AddCounts adds the consumer's message counts to the statistics of its client.
func (co *Consumer) AddCounts(client *stats.Client) {
	c := co.channel
	c.mu.Lock()
	defer c.mu.Unlock()
	co.countLocked(client, c.env.started)
}

// countLocked is AddCounts for a caller that holds the channel's mutex. started is queueEnv.started.
func (co *Consumer) countLocked(client *stats.Client, started time.Time) {
	if co.finished > 0 {
		client.LastFinishTime = time.Now().Add(time.Duration(co.lastFinish) - time.Since(started)).Unix()
	}
	client.ReadyCount, client.InFlightCount = co.ready, co.inFlight
	client.MessageCount, client.FinishCount, client.RequeueCount = co.delivered, co.finished, co.requeued
}

// FollowsCrash reports whether the previous process in the data directory ended without a graceful exit. It requires Prepare.
func (b *Broker) FollowsCrash() bool { return b.env.dir.FollowsCrash() }
