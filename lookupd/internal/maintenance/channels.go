package maintenance

import (
	"context"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

const (
	// ChannelRetention is how long the registry keeps an abandoned channel while an nsqd has its topic.
	ChannelRetention = 24 * time.Hour
	// maxExpiries bounds the channels that one sweep removes. They must fit into the write queue.
	maxExpiries = 8192
)

// A channelSweeper finds the channels that have expired. The zero value is ready to use.
//
// The start of a channel's retention is replicated, so it survives elections and restarts. It comes
// from a wall clock, which may be wrong. A channel is therefore removed only if the previous sweep
// found it unused too.
type channelSweeper struct {
	unused map[fsm.UnregisteredChannel]bool
}

// sweep returns the channels that have expired at now.
func (s *channelSweeper) sweep(v *fsm.View, now time.Time) (expired []fsm.UnregisteredChannel) {
	previous := s.unused
	s.unused = make(map[fsm.UnregisteredChannel]bool)
	for c := range v.UnregisteredChannels() {
		if c.Unused.IsZero() {
			continue
		}
		s.unused[c] = true
		if previous[c] && now.Sub(c.Unused) >= ChannelRetention && len(expired) < maxExpiries {
			expired = append(expired, c)
		}
	}
	return expired
}

// expireChannels runs one sweep and commits its removals. The next sweep repeats those that fail.
func (w *Worker) expireChannels(ctx context.Context, view *fsm.View, now time.Time) {
	if !view.AbandonmentEnabled() {
		return // an unused channel may only have lost its topic
	}
	var removals []*fsmpb.Mutation
	for _, c := range w.channels.sweep(view, now) {
		w.logger.Info("removing an expired channel from the registry; the last nsqd that had it has deleted it",
			"topic", c.Topic, "channel", c.Channel, "unused_since", c.Unused)
		removals = append(removals, fsm.ExpireChannel(c.Topic, c.Channel, c.Unused))
	}
	w.commit(ctx, removals)
}
