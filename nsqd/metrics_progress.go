package nsqd

import (
	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/progress"
)

var (
	descRefused         = describe("publishes_refused_total", "Publish requests that were refused.", "reason")
	descRefusedRecently = describe("publishes_refused_recently", "Publish requests that were refused in the last minute.", "reason")
	descAuthFailed      = describe("auth_failures_total", "Failed authentications and authorizations.", "reason")
	descAuthRecently    = describe("auth_failures_recently", "Failed authentications and authorizations in the last minute.", "reason")

	descTopicAge    = describe("topic_oldest_message_age_seconds", "Age of the oldest message queued in the topic.", "topic")
	descTopicQueued = describe("topic_queued_bytes", "Size of the messages queued in the topic, in bytes.", "topic")

	descChannelDropped = describe("channel_dropped_total", "Messages that were emptied, deleted, moved or skipped by sampling.", "topic", "channel")
)

// progressGauges are the gauges of each channel that come from its progress measurements.
var progressGauges = []struct {
	desc  *prometheus.Desc
	value func(*progress.Channel) float64
}{
	{channelGauge("oldest_message_age_seconds", "Time that the oldest ready message has waited."), func(p *progress.Channel) float64 { return p.OldestAge }},
	{channelGauge("queued_bytes", "Size of the unfinished messages, in bytes."), func(p *progress.Channel) float64 { return float64(p.Bytes) }},
	{channelGauge("last_finish_timestamp_seconds", "Time of the last finish, in Unix seconds; 0 if there was none since nsqd started."), func(p *progress.Channel) float64 { return float64(p.LastFinish) }},
	{channelGauge("max_attempts", "Highest attempt count of the unfinished messages in memory and of the deliveries that failed in the last minute."), func(p *progress.Channel) float64 { return float64(p.MaxAttempts) }},
	{channelGauge("publishes_per_second", "Messages received per second in the last minute."), func(p *progress.Channel) float64 { return p.PublishRate }},
	{channelGauge("finishes_per_second", "Messages finished per second in the last minute."), func(p *progress.Channel) float64 { return p.FinishRate }},
	{channelGauge("requeues_per_second", "Messages requeued per second in the last minute."), func(p *progress.Channel) float64 { return p.RequeueRate }},
	{channelGauge("timeouts_per_second", "Message timeouts per second in the last minute."), func(p *progress.Channel) float64 { return p.TimeoutRate }},
	{channelGauge("growth_per_second", "Sustained growth of the backlog in messages per second; 0 once it shrinks."), func(p *progress.Channel) float64 { return p.Growth }},
}

func channelGauge(name, help string) *prometheus.Desc {
	return describe("channel_"+name, help, "topic", "channel")
}

func describeProgress(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descRefused, descRefusedRecently, descAuthFailed, descAuthRecently, descTopicAge, descTopicQueued, descChannelDropped} {
		ch <- d
	}
	for _, gauge := range progressGauges {
		ch <- gauge.desc
	}
}

// refusals emits a series for every reason, so that the first refusal is an increase.
func (g gatherer) refusals(r *progress.Refusals) {
	for _, reason := range []string{progress.TooLarge, progress.Invalid, progress.Unauthorized, progress.NotReplicated, progress.WriteFailed, progress.Closing} {
		g.counter(descRefused, r.Publishes[reason].Count, reason)
		g.gauge(descRefusedRecently, float64(r.Publishes[reason].Recent), reason)
	}
	for _, reason := range []string{progress.QueryFailed, progress.NoAuth, progress.Unauthorized} {
		g.counter(descAuthFailed, r.Auths[reason].Count, reason)
		g.gauge(descAuthRecently, float64(r.Auths[reason].Recent), reason)
	}
}

func (g gatherer) channelProgress(topic string, c *ChannelStats) {
	g.counter(descChannelDropped, c.Progress.Dropped, topic, c.Name)
	for _, gauge := range progressGauges {
		g.gauge(gauge.desc, gauge.value(&c.Progress), topic, c.Name)
	}
}
