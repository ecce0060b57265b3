package queue

import (
	"sync/atomic"
	"time"

	"nsqraft/internal/server/cpuquota"
)

// Single publishes would cost one write for each delivery, and system calls dominate the CPU time of such a
// workload. A small write therefore waits for more messages in two cases:
//
//   - The nsqd delivers more messages than it can cheaply write one by one. Its active consumers then share a
//     budget of writes per second.
//   - The consumer still has enough unfinished messages, as in Nagle's algorithm.
//
// A pause counts from the consumer's previous write, so a rarely used consumer never waits.

const (
	// maxCoalesce is the longest pause between two writes that coalescing may cause.
	maxCoalesce = 40 * time.Millisecond

	// minCoalesce is the shortest pause, and that of a busy consumer. Shorter timers are imprecise.
	minCoalesce = time.Millisecond

	// coalesceInFlight is the number of in-flight messages from which a consumer counts as busy.
	coalesceInFlight = 4

	// A write is small if it has fewer than coalesceMessages messages and fits in the client's output buffer.
	coalesceMessages = 32

	// writesPerCPU is the budget of small writes per second and CPU. With their wake-ups, they take less than a
	// tenth of that CPU.
	writesPerCPU = 2500

	// loadedPerCPU is the number of deliveries per second and CPU from which the budget applies. Below it, a pause
	// would add latency although the CPUs have time to spare.
	loadedPerCPU = 3 * writesPerCPU

	// loadWindow is the period over which a deliveryLoad counts.
	loadWindow = 100 * time.Millisecond
)

// A deliveryLoad derives the pause between small writes from the deliveries of the whole nsqd. It counts
// messages and consumers, which a pause does not reduce, so it does not oscillate. The zero value is idle. It is
// safe for concurrent use; a concurrent delivery may count in an adjacent window.
type deliveryLoad struct {
	windowEnd           atomic.Int64 // by queueEnv.clock
	messages, consumers atomic.Int64 // in the current window
	pause               atomic.Int64 // in nanoseconds; the result of the previous window
}

// add counts n messages for a consumer. The mutex of its channel is held.
func (l *deliveryLoad) add(co *Consumer, n int, now int64) {
	end := l.windowEnd.Load()
	if now >= end && l.windowEnd.CompareAndSwap(end, now+int64(loadWindow)) {
		elapsed := time.Duration(now-end) + loadWindow
		rate := float64(l.messages.Swap(0)) / elapsed.Seconds()
		l.pause.Store(int64(pauseFor(rate, l.consumers.Swap(0), cpuquota.CPUs())))
	}
	l.messages.Add(int64(n))
	if end := l.windowEnd.Load(); co.countedIn != end {
		co.countedIn = end
		l.consumers.Add(1)
	}
}

// pauseFor returns the pause that keeps the consumers within the budget, if they receive rate messages per
// second together.
func pauseFor(rate float64, consumers int64, cpus float64) time.Duration {
	budget := writesPerCPU * cpus
	pause := time.Duration(float64(consumers) * float64(time.Second) / budget)
	if rate <= loadedPerCPU*cpus || pause < minCoalesce {
		return 0
	}
	return min(pause, maxCoalesce)
}

// coalesceDelayLocked returns how long the consumer should wait for more messages before its next write,
// or 0.
func (c *Channel) coalesceDelayLocked(co *Consumer) time.Duration {
	pause := c.env.load.pause.Load()
	if co.inFlight >= coalesceInFlight {
		pause = max(pause, int64(minCoalesce))
	}
	pause = min(pause, int64(co.buffer.Timeout))
	if pause == 0 || !c.writeIsSmallLocked(co) {
		return 0
	}
	// A pause must not fill a bounded queue, which would then drop or reject messages.
	if c.ephemeral || c.topic.ephemeral || c.nearsLimitLocked() {
		return 0
	}
	return time.Duration(max(0, co.caughtUp+pause-c.env.clock()))
}

// nearsLimitLocked reports whether the messages of a pause could take the channel beyond half of a size limit. A pause
// ends with a full write, and the other half is for the publishes that arrive until the consumer runs.
func (c *Channel) nearsLimitLocked() bool {
	e := c.backlog.enforcer.Load()
	if e == nil || !e.policy.Limited() {
		return false
	}
	size := e.sizeLocked().plus(queueSize{MaxTake, MaxTakeBytes})
	return e.exceeds(size.plus(size))
}

// writeIsSmallLocked reports whether the channel has messages, but too few to fill a write to the consumer.
func (c *Channel) writeIsSmallLocked(co *Consumer) bool {
	b := &c.backlog
	queued := queueSize{int64(b.memory.len()), b.memory.bytes}
	if b.store != nil {
		messages, bytes := b.store.UnreadSize()
		queued = queued.plus(queueSize{messages, bytes})
	}
	full := min(coalesceMessages, co.freeSlots())
	if b.limit > 0 { // a pause must not make a small memory queue overflow
		full = min(full, int64(b.limit/2))
	}
	onWire := queued.bytes + 4*queued.messages // a frame also has a type
	return queued.messages > 0 && queued.messages < full && onWire < min(co.buffer.Size, MaxTakeBytes)
}

// wakePausingLocked wakes up to n pausing consumers if the queued messages fill a write.
func (c *Channel) wakePausingLocked(n int) {
	for ; n > 0 && len(c.pausing) > 0 && !c.writeIsSmallLocked(c.pausing[0]); n-- {
		c.wakeLocked(c.pausing[0])
	}
}
