package queue

import (
	"errors"
	"time"
)

// drainTick is the interval at which a drain checks whether it is complete.
const drainTick = 50 * time.Millisecond

// A drainer runs the drain that precedes a graceful shutdown. Its fields are read-only.
type drainer struct {
	env    *queueEnv
	topics *topicTable
	began  func()        // called when the drain begins
	placed func() bool   // reports false while a hand-over waits for the replica
	done   chan struct{} // closed when the drain has completed or timed out
}

// start marks this nsqd as draining, writes the in-memory messages to disk and reconnects to the
// nsqlookupds. It does not wait for consumers: d.done is closed when the drain completes or times out.
// Later calls return immediately. See nsqd.Server.Drain.
func (d *drainer) start() {
	if d.env.draining.Swap(true) {
		return
	}
	d.env.log.Info("draining")
	d.began()
	endSpending := d.env.reserve.BeginSpending()
	err := errors.Join(d.env.metadata.Persist(), d.topics.flush())
	endSpending()
	if err != nil {
		d.env.log.Error("failed to write in-memory messages to disk; the drain continues with those messages only in memory", "err", err)
	}
	d.env.lookupd.Reconnect()
	d.env.background.Go(d.awaitIdle)
}

// started reports whether start was called.
func (d *drainer) started() bool { return d.env.draining.Load() }

// awaitIdle closes d.done when the drain has completed or timed out.
func (d *drainer) awaitIdle() {
	var over <-chan time.Time // nil, and so never ready, without a timeout
	if d.env.opts.DrainTimeout > 0 {
		over = time.After(d.env.opts.DrainTimeout)
	}
	tick := time.NewTicker(drainTick)
	defer tick.Stop()
	for !d.idle() || !d.placed() {
		select {
		case <-tick.C:
		case <-over:
			d.env.log.Warn("drain timed out; the remaining messages stay on disk", "timeout", d.env.opts.DrainTimeout)
			close(d.done)
			return
		case <-d.env.stopping.Done():
			return
		}
	}
	d.env.log.Info("drained")
	close(d.done)
}

// idle reports whether no message is in flight or queued for a connected consumer.
func (d *drainer) idle() bool {
	for _, t := range d.topics.sorted() {
		t.mu.Lock()
		feeding := t.pumping && t.mayLendLocked()
		for _, c := range t.channels {
			feeding = feeding || (c.backfilling && !t.paused)
		}
		t.mu.Unlock()
		for _, c := range t.sorted() {
			if c.active(feeding) {
				return false
			}
		}
	}
	return true
}

// active reports whether a message is in flight, or is queued and can be delivered to a connected
// consumer. feeding means that the topic is passing its backlog or its retained messages to the channel.
func (c *Channel) active(feeding bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	due := c.backlog.parked.FirstDue() <= c.env.clock()
	delivers := len(c.consumers) > 0 && !c.paused && !c.env.gate.quiesced.Load()
	arriving := feeding || due || c.backlog.diskInUse // the depth omits these messages
	return c.flights.count > 0 || (delivers && (arriving || c.backlog.depthLocked() > 0))
}
