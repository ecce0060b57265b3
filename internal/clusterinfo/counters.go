package clusterinfo

import "time"

// Increase returns how much a counter grew between two readings, or 0 if it decreased.
func Increase(before, now int64) int64 { return max(0, now-before) }

// Rate returns the Increase per second. elapsed must be positive.
func Rate(before, now int64, elapsed time.Duration) float64 {
	return float64(Increase(before, now)) / elapsed.Seconds()
}

// Unfinished returns the number of messages that the channel holds: ready, in flight, deferred, or
// waiting for the dead-letter topic.
func (c *ChannelStats) Unfinished() int64 {
	n := c.Depth + c.InFlightCount + c.DeferredCount
	if c.Policy != nil {
		n += c.Policy.Pending
	}
	return n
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
