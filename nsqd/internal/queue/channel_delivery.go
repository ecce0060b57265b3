package queue

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

var (
	errNotInFlight = errors.New("ID not in flight")
	errNotOwner    = errors.New("client does not own message")
)

// MaxTake is the maximum number of messages that a consumer takes at a time.
const MaxTake = 128

// MaxTakeBytes bounds the size of the messages that a consumer takes at a time, in the disk queue format. A larger
// message is taken alone. Timeouts start with the take, so a slow consumer must not take more than one write.
const MaxTakeBytes = 64 << 10

// A Delivery holds the fields of a message that are sent to a consumer. They are copied because the
// message can time out and go to another consumer during the write.
type Delivery struct {
	ID        MessageID
	Timestamp int64
	Attempts  uint16
	Body      []byte
}

// take marks the consumer's next messages as in flight and appends them to batch. If it appends
// none, the consumer must wait on its wake channel, or for co.retryAfter if that is set, before calling
// again.
//
// Calls for the same consumer must not overlap.
func (c *Channel) take(co *Consumer, batch []Delivery) []Delivery {
	c.env.pressure.endSend(co)
	c.env.pressure.refresh()

	c.mu.Lock()
	defer c.mu.Unlock()
	co.sending = 0
	co.retryAfter = 0
	co.rivals = len(c.consumers) > 1
	woken := co.waits == waitWoken
	c.endWaitLocked(co)

	for {
		if co.unsubscribed {
			return batch
		}
		e := c.backlog.enforcer.Load()
		stopped := c.closing || c.paused || c.env.gate.closedTo(c)
		if stopped || (e != nil && e.saturatedLocked()) {
			c.waitForMessagesLocked(co)
			return batch
		}
		if co.freeSlots() == 0 {
			co.waits = waitReady
			if len(c.consumers) > 1 {
				c.wakeForBacklogLocked() // another consumer may have capacity
			}
			return batch
		}

		co.retryAfter = c.coalesceDelayLocked(co)
		if co.retryAfter > 0 {
			co.waits = waitCoalesce
			c.pausing = append(c.pausing, co)
			if len(c.consumers) > 1 {
				c.wakeForBacklogLocked() // another consumer may be idle
			}
			return batch
		}

		if c.roundDueLocked() {
			c.startRoundUnlocking()
			continue
		}

		// Consumers that were woken for the queued messages have waited longer, and so keep their turn.
		others := int64(c.woken[co.distance])
		promised := !woken && others > 0 && c.backlog.depthLocked() <= others
		if c.backlog.memory.len() == 0 || promised || !c.mayTakeLocked(co) {
			c.waitForMessagesLocked(co)
			return batch
		}

		batch = c.deliverLocked(co, batch)
		if len(batch) > 0 {
			return batch
		}

		// The first needs a trial, or sampling or a policy took all of them and may take millions more.
		c.mu.Unlock()
		c.mu.Lock()
	}
}

// waitForMessagesLocked adds the consumer to the idle ones.
func (c *Channel) waitForMessagesLocked(co *Consumer) {
	co.waits = waitMessages
	c.idle[co.distance] = append(c.idle[co.distance], co)
}

// endWaitLocked removes the consumer from the idle, woken or pausing ones, if it is among them.
func (c *Channel) endWaitLocked(co *Consumer) {
	same := func(other *Consumer) bool { return other == co }
	switch co.waits {
	case waitMessages:
		c.idle[co.distance] = slices.DeleteFunc(c.idle[co.distance], same)
	case waitWoken:
		c.woken[co.distance]--
	case waitCoalesce:
		c.pausing = slices.DeleteFunc(c.pausing, same)
	}
	co.waits = waitNone
}

// wakeLocked wakes the consumer from any wait.
func (c *Channel) wakeLocked(co *Consumer) {
	c.endWaitLocked(co)
	co.wakeUp()
}

// deliverLocked marks the consumer's share of the memory queue as in flight and appends it to batch.
func (c *Channel) deliverLocked(co *Consumer, batch []Delivery) []Delivery {
	memory := &c.backlog.memory
	// Leave a share for the other consumers. Messages on disk count towards theirs; otherwise the
	// end of each batch read from disk would go out in writes of a few messages.
	takers := int64(len(c.consumers) - len(c.pausing))
	share := (int64(memory.len()) + c.backlog.onDisk() + takers - 1) / takers
	n := min(int(min(share, MaxTake)), memory.len(), int(min(co.ready-co.inFlight, MaxTake)))
	if c.round > 0 {
		n = min(n, c.round)
	}

	co.isolation = notIsolated // it has a free slot, so this changes no total
	queued := memory.len()
	awaits := false
	now := c.env.clock()
	due := now + co.timeout
	e := c.backlog.enforcer.Load()
	var wall int64
	if e != nil && e.policy.MaxAge > 0 {
		wall = time.Now().UnixNano()
	}

	for range memory.countWithin(n, MaxTakeBytes) {
		m := memory.pop()
		if e != nil && e.divertLocked(m, wall) {
			continue
		}

		// A message on trial must be the consumer's only one, so that a timeout can be attributed to it.
		trial := e != nil && e.needsTrialLocked(m)
		awaits = trial && co.inFlight+int64(len(batch)) > 0
		if awaits {
			memory.insert(0, []*Message{m})
			break
		}

		if co.sampleRate > 0 && rand.Int32N(100) >= co.sampleRate {
			c.backlog.doneLocked(m)
			c.noteDroppedLocked(1)
			c.topic.wakePump()
			continue
		}

		m.Attempts++
		m.consumer, m.sent, m.due = co, now, due
		if m.ticket == 0 { // otherwise it was indexed when it was read from disk
			c.backlog.known[m.ID] = m
		}
		batch = append(batch, Delivery{m.ID, m.Timestamp, m.Attempts, m.Body})
		c.env.pressure.beginSend(co, m)
		c.unloadIfShortLocked(m)
		c.flights.add(m)
		c.backlog.recovered.leave(m)
		if trial {
			c.beginTrialLocked(co)
			break
		}
	}

	c.round = max(0, c.round-(queued-memory.len()))
	c.backlog.releaseFinishedLocked()
	c.armForParkedLocked() // memory may have room for them now
	c.setCountsLocked(co, co.ready, co.inFlight+int64(len(batch)))
	if awaits {
		c.isolateLocked(co, awaitsTrial)
	}

	if len(batch) > 0 {
		co.sending = now
		co.alone = co.inFlight == 1
		co.behind = false
		if memory.len() == 0 {
			co.caughtUp = now
		}
		c.env.load.add(co, len(batch), now)
		co.delivered += uint64(len(batch))
		c.countLocalityLocked(co, uint64(len(batch)))
		c.armLocked(due)
		if c.env.zoneAware && memory.len() > 0 {
			c.armLocked(now + int64(blockedSendTimeout)) // more distant consumers may take the rest then
		}
	}
	return batch
}

// wakeConsumersLocked wakes up to n idle consumers, the nearest first.
func (c *Channel) wakeConsumersLocked(n int) {
	if c.paused || c.closing {
		return
	}
	for d, idle := range c.idle {
		woken := min(n, len(idle))
		if woken == 0 {
			continue
		}
		for i, co := range idle[:woken] {
			co.waits = waitWoken
			co.wakeUp()
			idle[i] = nil
		}
		n -= woken
		c.woken[d] += woken
		c.idle[d] = idle[woken:]
		if len(c.idle[d]) == 0 {
			c.idle[d] = idle[:0] // the next wait then allocates nothing
		}
	}
	c.wakePausingLocked(n)
}

// wakeForBacklogLocked wakes one idle consumer for each queued message.
func (c *Channel) wakeForBacklogLocked() {
	c.wakeConsumersLocked(int(min(c.backlog.depthLocked(), math.MaxInt32)))
}

// readiness totals the free slots of a channel's consumers.
//
// Invariant: slots is the sum of Consumer.freeSlots over the subscribed consumers, and consumers counts
// the consumers with a free slot.
type readiness struct {
	slots     int64
	consumers [elsewhere + 1]int // by distance
}

// update records a change of the consumer's free slots.
func (r *readiness) update(co *Consumer, before, after int64) {
	r.slots += after - before
	switch {
	case before == 0 && after > 0:
		r.consumers[co.distance]++
	case before > 0 && after == 0:
		r.consumers[co.distance]--
	}
}

// setCountsLocked sets the consumer's RDY count and in-flight count, and updates the totals that depend
// on them.
func (c *Channel) setCountsLocked(co *Consumer, ready, inFlight int64) {
	before := co.freeSlots()
	co.ready, co.inFlight = ready, inFlight
	after := co.freeSlots()
	c.backlog.ready.update(co, before, after)
	if c.ephemeral && after > before {
		c.topic.wakePump()
	}
}

// endFlightLocked removes the message from the in-flight set, and wakes its consumer if that was at its
// RDY limit or is no longer busy.
func (c *Channel) endFlightLocked(m *Message) {
	co := m.consumer
	c.flights.remove(m)
	c.backlog.recovered.comeBack(m)
	m.consumer, m.due = nil, 0
	c.setCountsLocked(co, co.ready, co.inFlight-1)
	mayPause := co.inFlight >= coalesceInFlight || c.env.load.pause.Load() > 0
	if co.waits == waitReady || (co.waits == waitCoalesce && !mayPause) {
		c.wakeLocked(co)
	}
}

// inFlightLocked returns the message with the given ID, or an error if it is not in flight to co.
func (c *Channel) inFlightLocked(co *Consumer, id MessageID) (*Message, error) {
	m := c.backlog.known[id]
	switch {
	case m == nil || !m.awaitsAnswer():
		return nil, errNotInFlight
	case m.consumer != co:
		return nil, errNotOwner
	}
	return m, nil
}

// finish finishes the messages with the given IDs. It calls failed, with mu held, for each ID that
// is not in flight to co.
func (c *Channel) finish(co *Consumer, ids []MessageID, failed func(MessageID, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()

	var wall int64
	if c.latency != nil {
		wall = time.Now().UnixNano()
	}
	now := c.env.clock()
	meter := c.meterAtLocked(now, 0)
	limited := c.backlog.limitsAttemptsLocked()
	co.sampleFinishes(now)

	for _, id := range ids {
		m, err := c.inFlightLocked(co, id)
		if err != nil {
			co.noteLateAnswer()
			co.timeliness.answeredLate(now)
			failed(id, err)
			continue
		}
		if limited {
			c.noteAnswerLocked(m, now)
		}

		c.endFlightLocked(m)
		c.backlog.doneLocked(m)
		co.finished++
		co.lastFinish = now
		co.timeliness.finished(m.Attempts)
		meter.Finished(time.Duration(now), 1, m.Attempts)
		c.finished++
		if c.latency != nil {
			c.latency.add(wall - m.Timestamp)
		}
		c.backlog.recycleLocked(m)
	}

	c.backlog.releaseFinishedLocked()
	c.compactLaterLocked()
}

// requeue returns an in-flight message to the channel, to be delivered again after delay.
func (c *Channel) requeue(co *Consumer, id MessageID, delay time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, err := c.inFlightLocked(co, id)
	if err != nil {
		co.noteLateAnswer()
		co.timeliness.answeredLate(c.env.clock())
		return err
	}

	now := c.env.clock()
	c.meterAtLocked(now, 0).Failed(time.Duration(now), 1, 0, m.Attempts)
	c.backlog.retries.failed(m)
	c.countRequeueLocked(m, now)
	c.endFlightLocked(m)
	co.requeued++
	c.requeues++

	var until, due int64
	if delay > 0 {
		until, due = time.Now().Add(delay).UnixNano(), now+int64(delay)
	}
	c.backlog.returnedLocked(m, until)
	paused := delay == 0 && !c.policyTakesLocked(m) && c.pauseRequeueLocked(co, m, now)
	if !paused && c.giveBackLocked(m, due) {
		c.wakeConsumersLocked(1)
	}
	return nil
}

// touch restarts the timeout of an in-flight message. The new deadline is at most max after the
// delivery.
func (c *Channel) touch(co *Consumer, id MessageID, max time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, err := c.inFlightLocked(co, id)
	if err != nil {
		return err
	}
	c.noteTouchLocked(m)
	c.flights.remove(m)
	c.backlog.detachLocked(m)
	m.due = min(c.env.clock()+co.timeout, m.sent+int64(max))
	c.flights.add(m)
	c.armLocked(m.due)
	return nil
}
