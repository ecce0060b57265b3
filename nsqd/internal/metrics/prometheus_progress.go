package metrics

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/stats"
)

var (
	descRefused     = describe("publishes_refused_total", "Publish requests that were refused.", "reason")
	descRefusing    = describe("publishes_failing", "1 while publishes keep being refused for this reason, 2 if none is accepted meanwhile; otherwise 0.", "reason")
	descAuthFailed  = describe("auth_failures_total", "Failed authentications and authorizations.", "reason")
	descAuthFailing = describe("auth_failing", "1 while authentications keep failing for this reason.", "reason")
	descCrashLoses  = describe("crash_loses_messages", "1 if the flags let acknowledged messages stay only in memory, where a crash loses them.")
	descCrashLoop   = describe("crash_loop", "1 after three crashes in a row, until nsqd has run for five minutes.")

	descTopicAge      = describe("topic_oldest_message_age_seconds", "Age of the oldest message queued in the topic.", "topic")
	descTopicQueued   = describe("topic_queued_bytes", "Size of the messages queued in the topic, in bytes.", "topic")
	descTopicRefusing = describe("topic_refusing_publishes", "1 while a full queue that does not shrink refuses every publish to the topic.", "topic")
	descTopicFailing  = describe("topic_publishes_failing", "1 while nsqd_topic_refusing_publishes is 1 and publishers keep trying.", "topic")

	descChannelProblem   = describe("channel_problem", "1 while the channel has a problem on this nsqd. The label kind is the kind that nsqctl status reports, or none.", "topic", "channel", "kind")
	descChannelCondition = describe("channel_condition",
		"1 while a condition holds that qualifies the channel's problem: "+
			"receiving (a consumer is ready or has just finished messages), "+
			"wait-accepted (within a delay limit that a policy sets), "+
			"starved (not-ready does harm), or dead-lettering (failures cause high-loss).",
		"topic", "channel", "kind", "dead_letter_topic")
	descChannelDropped = describe("channel_dropped_total", "Messages that were emptied, deleted, moved, removed by a policy or skipped by sampling.", "topic", "channel")
)

// progressGauges are the gauges of each channel that come from its progress measurements.
var progressGauges = []struct {
	desc  *prometheus.Desc
	value func(*progress.Channel) float64
}{
	{channelGauge("oldest_message_age_seconds", "Time that the oldest ready message has waited."),
		func(p *progress.Channel) float64 { return p.OldestAge }},
	{channelGauge("delay_seconds", "Time that the oldest unfinished message has been due, wherever it is. Retries do not reset it."),
		func(p *progress.Channel) float64 { return p.Delay }},
	{channelGauge("loss_ratio", "Share of the messages that recently left the channel "+
		"that a policy dead-lettered, expired or dropped, or that a client library discarded."),
		func(p *progress.Channel) float64 { return p.Result.Loss() }},
	{channelGauge("queued_bytes", "Size of the unfinished messages, in bytes."),
		func(p *progress.Channel) float64 { return float64(p.Bytes) }},
	{channelGauge("last_finish_timestamp_seconds", "Time of the last finish, in Unix seconds; 0 if there was none since nsqd started."),
		func(p *progress.Channel) float64 { return float64(p.LastFinish) }},
	{channelGauge("max_attempts", "Highest attempt count of the unfinished messages in memory "+
		"and of the deliveries that failed in the last 15 seconds."),
		func(p *progress.Channel) float64 { return float64(p.MaxAttempts) }},
	{channelGauge("publishes_per_second", "Messages received per second in the last minute."),
		func(p *progress.Channel) float64 { return p.PublishRate }},
	{channelGauge("finishes_per_second", "Messages finished per second in the last minute."),
		func(p *progress.Channel) float64 { return p.FinishRate }},
	{channelGauge("requeues_per_second", "Messages requeued per second in the last minute."),
		func(p *progress.Channel) float64 { return p.RequeueRate }},
	{channelGauge("timeouts_per_second", "Message timeouts per second in the last minute."),
		func(p *progress.Channel) float64 { return p.TimeoutRate }},
	{channelGauge("growth_per_second", "Sustained growth of the backlog in messages per second; 0 once it shrinks."),
		func(p *progress.Channel) float64 { return p.Growth }},
}

func channelGauge(name, help string) *prometheus.Desc {
	return describe("channel_"+name, help, "topic", "channel")
}

func describeProgress(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descRefused, descRefusing, descAuthFailed, descAuthFailing, descCrashLoses, descCrashLoop,
		descChannelProblem, descChannelCondition,
		descTopicAge, descTopicQueued, descTopicRefusing, descTopicFailing, descChannelDropped,
	} {
		ch <- d
	}
	for _, gauge := range progressGauges {
		ch <- gauge.desc
	}
}

// refusals emits a series for every reason, so that the first refusal is an increase.
func (g gatherer) refusals(r *progress.Refusals) {
	for _, reason := range []string{
		progress.TooLarge, progress.Invalid, progress.Unauthorized,
		progress.NotReplicated, progress.WriteFailed, progress.Closing, progress.QueueFull,
	} {
		g.counter(descRefused, r.Publishes[reason].Count, reason)
		problem, total := r.PublishProblem(reason)
		g.gauge(descRefusing, boolValue(problem)+boolValue(total), reason)
	}
	for _, reason := range []string{progress.QueryFailed, progress.NoAuth, progress.Unauthorized} {
		g.counter(descAuthFailed, r.Auths[reason].Count, reason)
		g.gauge(descAuthFailing, boolValue(r.Auths[reason].Persistent()), reason)
	}
}

// stateOf returns the input of the progress rules for a channel of t. now is in Unix seconds.
func stateOf(t *stats.Topic, c *stats.Channel, now int64) *progress.State {
	state := &progress.State{Channel: c.Progress, Depth: c.Depth, InFlight: int64(c.InFlightCount), Deferred: int64(c.DeferredCount),
		Consumers: int64(c.ClientCount), Paused: c.Paused, TopicPaused: t.Paused}
	state.SetPolicy(c.Policy, now)
	return state
}

// topicRefusals emits whether one of the topic's queues refuses every publish, and whether publishers keep trying.
func (g gatherer) topicRefusals(t *stats.Topic) {
	now := time.Now().Unix()
	refusing := progress.BlocksTopic(t.Policy, now)
	failing := refusing && progress.KeepsRejecting(t.Policy, now)
	for i := range t.Channels {
		if c := &t.Channels[i]; c.Policy != nil && stateOf(t, c, now).BlocksTopic(c.Policy, now) {
			refusing = true
			failing = failing || progress.KeepsRejecting(c.Policy, now)
		}
	}
	g.gauge(descTopicRefusing, boolValue(refusing), t.Name)
	g.gauge(descTopicFailing, boolValue(failing), t.Name)
}

func (g gatherer) channelProgress(t *stats.Topic, c *stats.Channel) {
	topic := t.Name
	state := stateOf(t, c, time.Now().Unix())
	trouble, _ := state.Diagnose()
	g.gauge(descChannelProblem, boolValue(trouble != progress.None), topic, c.Name, cmp.Or(string(trouble), "none"))
	condition := func(holds bool, kind, deadLetterTopic string) {
		if holds {
			g.gauge(descChannelCondition, 1, topic, c.Name, kind, deadLetterTopic)
		}
	}
	condition(state.Receiving(), "receiving", "")
	condition(state.WaitAccepted(), "wait-accepted", "")
	condition(trouble == progress.NotReady && state.Starved(), "starved", "")
	if p := c.Policy; p != nil && p.Applied != nil && p.Applied.DeadLetterTopic != "" {
		condition(trouble == progress.HighLoss && state.Result.MostlyExhausted(), "dead-lettering", p.Applied.DeadLetterTopic)
	}
	g.counter(descChannelDropped, c.Progress.Dropped, topic, c.Name)
	for _, gauge := range progressGauges {
		g.gauge(gauge.desc, gauge.value(&c.Progress), topic, c.Name)
	}
}
