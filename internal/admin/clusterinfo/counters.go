package clusterinfo

import (
	"time"

	"nsqraft/internal/api/policy"
)

// Increase returns how much a counter grew between two readings, or 0 if it decreased.
func Increase(before, now int64) int64 { return max(0, now-before) }

// Rate returns the Increase per second. elapsed must be positive.
func Rate(before, now int64, elapsed time.Duration) float64 {
	return float64(Increase(before, now)) / elapsed.Seconds()
}

// Unfinished returns the number of messages that the channel holds: ready, in flight, deferred, or
// waiting for the dead-letter topic.
func (c *ChannelStats) Unfinished() int64 {
	return c.Depth + c.InFlightCount + c.DeferredCount + PendingDeadLetters(c.Policy)
}

// Unfinished is the sum of ChannelStats.Unfinished over the channel's nsqds.
func (c *Channel) Unfinished() int64 {
	return c.Depth + c.InFlight + c.Deferred + PendingDeadLetters(c.Policy)
}

// PendingDeadLetters returns the number of a queue's messages that wait for the dead-letter topic. s may
// be nil.
func PendingDeadLetters(s *policy.Status) int64 {
	if s == nil {
		return 0
	}
	return s.Pending
}

// PendingDeadLetters returns the number of messages that wait for a dead-letter topic on the nsqd.
func (n *Node) PendingDeadLetters() (pending int64) {
	if n.Stats != nil {
		for _, t := range n.Stats.Topics {
			for _, c := range t.Channels {
				pending += PendingDeadLetters(c.Policy)
			}
		}
	}
	return pending
}

// Unfinished returns the number of messages that the nsqd holds in any state.
func (n *Node) Unfinished() (messages int64) {
	if n.Stats != nil {
		for _, t := range n.Stats.Topics {
			messages += t.Depth
			for _, c := range t.Channels {
				messages += c.Unfinished()
			}
		}
	}
	return messages
}

// Departed returns the number of messages that have entered the channel and left it again, either
// finished or dropped. It is negative if the nsqd started with a backlog that is still queued.
func (c *ChannelStats) Departed() int64 {
	return c.MessageCount - c.Unfinished()
}

// Finished returns the counter from which to compute the rate of finished messages. If the nsqd
// did not report FinishCount, it returns Departed, which includes emptied messages.
func (c *ChannelStats) Finished() int64 {
	if c.FinishCount != nil {
		return *c.FinishCount
	}
	return c.Departed()
}

// KeptByTopic returns the number of messages that topics keep because the channel is only a copy there.
// Depth excludes them.
func (c *Channel) KeptByTopic() (messages int64) {
	for _, on := range c.Nodes {
		if on.Stats != nil {
			messages += on.Stats.TopicDepth
		}
	}
	return messages
}
