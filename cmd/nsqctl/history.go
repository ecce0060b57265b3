package main

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/judge"
)

// loadHistory tells the judge when the current conditions began. nsqadmin knows this from
// continuous polling, but a single View does not show it. Call loadHistory before the judge
// examines v.
func (hc *healthChecker) loadHistory(ctx context.Context, v *clusterinfo.View) {
	ctx, cancel := context.WithTimeout(ctx, min(pollTimeout, hc.daemons.timeout))
	defer cancel()
	hc.loadPauseTimes(ctx, v)
	hc.loadUndiscoveredTimes(ctx, v)
}

// loadPauseTimes reads from the audit log when the paused topics and channels in v were paused.
func (hc *healthChecker) loadPauseTimes(ctx context.Context, v *clusterinfo.View) {
	paused := func(t *clusterinfo.Topic) bool {
		return t.Paused || slices.ContainsFunc(t.Channels, func(c *clusterinfo.Channel) bool { return c.Paused })
	}
	if !slices.ContainsFunc(v.Topics, paused) {
		return
	}
	entries, _ := hc.daemons.client.Journal(ctx, hc.daemons.lookupds) // without an audit log, the times stay unknown
	var done []cluster.Event
	for _, entry := range entries {
		var e cluster.Event
		if json.Unmarshal(entry.Text, &e) == nil {
			done = append(done, e)
		}
	}
	hc.judge.PausedBy(done)
}

// maxUndiscovered is the maximum number of problems that loadUndiscoveredTimes investigates.
const maxUndiscovered = 10

// loadUndiscoveredTimes determines how long messages have been queued on nsqds that their consumers have
// not discovered.
func (hc *healthChecker) loadUndiscoveredTimes(ctx context.Context, v *clusterinfo.View) {
	unfound := slices.DeleteFunc(slices.Clone(new(judge.Judge).Look(v).Problems), func(q judge.Problem) bool {
		return q.Kind != "consumers-elsewhere" && q.Kind != "channel-elsewhere"
	})
	unfound = unfound[:min(maxUndiscovered, len(unfound))]
	forEachConcurrently(len(unfound), func(i int) {
		q := &unfound[i]
		t := v.Topic(q.Topic)
		if since := hc.undiscoveredSince(ctx, t, q.Channel); !since.IsZero() {
			hc.judge.Remember(q.ID(), since)
		}
	})
}

// undiscoveredSince returns the earliest time at which a consumer could have discovered an nsqd
// with unconsumed messages of channel, or of t itself if channel is empty. At that time the
// nsqd was running and held a message, and a consumer was connected elsewhere. It returns zero
// if the time is unknown.
func (hc *healthChecker) undiscoveredSince(ctx context.Context, t *clusterinfo.Topic, channel string) (since time.Time) {
	var nsqds []*clusterinfo.Node
	for _, on := range t.Nodes {
		nsqds = append(nsqds, on.Node)
	}
	var consumer time.Time // earliest connection time
	for _, c := range hc.daemons.clients(ctx, nsqds, clusterinfo.StatsFilter{Topic: t.Name, Channel: channel, Clients: true}) {
		if at := time.Unix(c.Connected, 0); consumer.IsZero() || at.Before(consumer) {
			consumer = at
		}
	}
	for _, on := range t.Nodes {
		if consumer.IsZero() || on.Node.Stale() || !unserved(on.Stats, channel) {
			continue
		}
		messages, _ := hc.daemons.client.Messages(ctx, on.Node.Address, t.Name, channel, 1) // upstream nsqd cannot list messages
		for _, m := range messages {
			at := latest(consumer, time.Unix(on.Node.Stats.StartTime, 0), time.Unix(0, m.Timestamp))
			if since.IsZero() || at.Before(since) {
				since = at
			}
		}
	}
	return since
}

// unserved reports whether channel has queued messages and no consumer in t. If channel is
// empty, it reports whether the topic has queued messages and no channel.
func unserved(t *clusterinfo.TopicStats, channel string) bool {
	if channel == "" {
		return t.Depth > 0 && len(t.Channels) == 0
	}
	return slices.ContainsFunc(t.Channels, func(c *clusterinfo.ChannelStats) bool {
		return c.Name == channel && c.Depth > 0 && c.ClientCount == 0
	})
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }
