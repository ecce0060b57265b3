package backend

import (
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
	"nsqraft/nsqadmin/internal/series"
)

// A TopicHealth is a topic with its health status and rates.
type TopicHealth struct {
	*clusterinfo.Topic
	Status
	Findings                                    // of the topic and its channels
	PublishRate, FinishRate, GrowthRate float64 // per second; NaN: unknown
	Delay                               Delay
	NoConsumer                          bool            // some channel has messages and no consumer
	HasBacklog                          bool            // some queue has more than a transient backlog
	SomePaused                          bool            // the topic or one of its channels is paused
	PausedAt                            time.Time       // see health.Topic
	ChannelHealth                       []ChannelHealth // parallel to Channels
}

// A ChannelHealth is a channel with its health status and rates.
type ChannelHealth struct {
	*clusterinfo.Channel
	Status
	Findings
	PublishRate, FinishRate float64 // per second; NaN: unknown
	Delay                   Delay
	PausedAt                time.Time // see health.Topic
}

// Findings records whether a topic or channel has problems or notes, including silenced ones.
type Findings struct {
	HasProblem, HasNote bool
}

func (f *Findings) add(p *health.Problem) {
	if p.Severity == health.Note {
		f.HasNote = true
	} else {
		f.HasProblem = true
	}
}

func newTopicHealth(src HealthSource, t *clusterinfo.Topic, found *health.Topic) TopicHealth {
	channels := make([]ChannelHealth, len(t.Channels))
	for i, c := range t.Channels {
		k := series.Key{Topic: t.Name, Channel: c.Name}
		channels[i] = ChannelHealth{
			Channel: c, Status: StatusOf(found.Channels[i].State), PausedAt: found.Channels[i].PausedAt, Delay: channelDelay(c),
			PublishRate: RateOf(src, k, series.Published), FinishRate: RateOf(src, k, series.Finished),
		}
	}
	k := series.Key{Topic: t.Name}
	return TopicHealth{
		Topic: t, Status: StatusOf(found.State), PausedAt: found.PausedAt, Delay: topicDelay(t, channels), ChannelHealth: channels,
		PublishRate: RateOf(src, k, series.Published), FinishRate: RateOf(src, k, series.Finished), GrowthRate: GrowthOf(src, k),
		NoConsumer: found.NoConsumer, HasBacklog: found.Backlog, SomePaused: found.SomePaused,
	}
}

// Total returns the number of queued messages in the topic and its channels.
func (t *TopicHealth) Total() int64 { return series.Backlog(t.Topic) }

// Topic returns the health of a topic, or nil if the verdict's View does not have it.
func (vd *Verdict) Topic(name string) *TopicHealth {
	i, ok := slices.BinarySearchFunc(vd.Topics, name, func(t TopicHealth, name string) int { return strings.Compare(t.Name, name) })
	if !ok {
		return nil
	}
	return &vd.Topics[i]
}

// Channel returns the health of a channel, or nil if the verdict's View does not have it.
func (vd *Verdict) Channel(topic, name string) *ChannelHealth {
	t := vd.Topic(topic)
	if t == nil {
		return nil
	}
	i, ok := slices.BinarySearchFunc(t.ChannelHealth, name, func(c ChannelHealth, name string) int { return strings.Compare(c.Name, name) })
	if !ok {
		return nil
	}
	return &t.ChannelHealth[i]
}
