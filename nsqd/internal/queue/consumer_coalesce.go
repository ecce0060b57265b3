package queue

import "time"

// Single publishes would cost a busy consumer one write for every message or two, and system calls
// dominate the CPU time of such a workload. As in Nagle's algorithm, a small write therefore waits
// while the consumer still has enough unfinished messages. With fewer, it never waits.

const (
	// MaxCoalesce is the longest pause between two writes that coalescing may cause.
	MaxCoalesce = time.Millisecond

	// coalesceInFlight is the number of in-flight messages from which a consumer counts as busy.
	coalesceInFlight = 4

	// A write is small if it is below both of these limits.
	coalesceMessages = 32
	coalesceBytes    = 16 << 10
)

// coalesceDelayLocked returns how long the consumer should wait for more messages before its next write,
// or 0.
func (c *Channel) coalesceDelayLocked(co *Consumer) time.Duration {
	if co.coalesce == 0 || co.inFlight < coalesceInFlight || c.backlog.memory.bytes >= coalesceBytes {
		return 0
	}
	// A pause must not fill a bounded queue, which would then drop or reject messages.
	if e := c.backlog.enforcer.Load(); c.ephemeral || c.topic.ephemeral || e != nil && e.policy.Limited() {
		return 0
	}
	if queued := c.backlog.depthLocked(); queued == 0 || queued >= min(coalesceMessages, co.freeSlots()) {
		return 0
	}
	return time.Duration(max(0, co.caughtUp+co.coalesce-c.env.clock()))
}
