package queue

// On upstream, a message that is requeued without a delay waits in a consumer's output buffer until the
// buffer's timeout. Clients rely on that: without the pause, a brief outage uses up all attempts.
//
// Here, the REQ is counted at once, and the message then stays in flight to a placeholder consumer for that
// timeout. Statistics, policies, replication and shutdown thus treat it like any in-flight message, as upstream
// does. It uses no slot of the real consumer, and delays no other message.
//
// A consumer that is not ready cannot receive the message again, so its own timeout must not delay the others.

// A requeuePause is the state of a consumer's paused requeues. It is guarded by the channel's mutex.
type requeuePause struct {
	holder    *Consumer // the placeholder; nil until the first pause
	windowEnd int64     // by queueEnv.clock; a window lasts for the buffer's timeout
	bytes     int64     // of the messages paused in the window
}

// admit counts a message of the given size, unless upstream's buffer would have overflowed in this window.
// That buffer keeps the remainder of a write that fills it, so it delays up to twice its size.
func (p *requeuePause) admit(buffer OutputBuffer, size, now int64) bool {
	if now >= p.windowEnd {
		p.windowEnd, p.bytes = now+int64(buffer.Timeout), 0
	}
	if p.bytes+size > 2*buffer.Size {
		return false
	}
	p.bytes += size
	return true
}

// pauseRequeueLocked starts the pause of a message that co has requeued without a delay. It reports false if
// upstream would not wait either; the caller then queues the message.
func (c *Channel) pauseRequeueLocked(co *Consumer, m *Message, now int64) bool {
	// Upstream flushes the buffer when a consumer reaches its RDY count.
	fillsSlots := co.ready == 1 || c.backlog.depthLocked() >= c.backlog.ready.slots
	p := &co.requeuePause
	if co.buffer.Timeout == 0 || fillsSlots || !p.admit(co.buffer, m.frameSize(), now) {
		return false
	}

	holder := c.holderLocked(co)
	c.holdLocked(holder, m, now+holder.timeout)
	return true
}

// holderLocked returns the placeholder for the pauses that co starts now. While co is not ready, the timeout of the
// placeholder is at most --output-buffer-timeout.
func (c *Channel) holderLocked(co *Consumer) *Consumer {
	timeout := co.buffer.Timeout
	if co.ready == 0 {
		timeout = min(timeout, c.env.opts.OutputBufferTimeout)
	}
	p := &co.requeuePause
	if p.holder == nil || p.holder.timeout != int64(timeout) {
		p.holder = &Consumer{channel: c, timeout: int64(timeout), placeholder: true, unsubscribed: true}
	}
	return p.holder
}

// holdLocked puts a message in flight to a placeholder until due, by queueEnv.clock.
func (c *Channel) holdLocked(holder *Consumer, m *Message, due int64) {
	holder.flightList = c.flights.join(holder.timeout)
	defer c.flights.leave(holder.flightList)

	m.consumer, m.due = holder, due
	c.flights.add(m)
	c.backlog.recovered.leave(m)
	c.setCountsLocked(holder, 0, holder.inFlight+1)
	c.armLocked(m.due)
}

// shortenRequeuePausesLocked limits the running pauses of co to --output-buffer-timeout, unless co is ready.
func (c *Channel) shortenRequeuePausesLocked(co *Consumer) {
	long := co.requeuePause.holder
	if co.ready > 0 || long == nil || long.inFlight == 0 || long.timeout <= int64(c.env.opts.OutputBufferTimeout) {
		return
	}

	short := c.holderLocked(co)
	latest := c.env.clock() + short.timeout
	var next *Message
	for m := long.flightList.first; m != nil; m = next {
		next = m.next
		if m.consumer == long {
			due := min(m.due, latest)
			c.endFlightLocked(m)
			c.holdLocked(short, m, due)
		}
	}
}

// endRequeuePauseLocked queues a message whose pause is over.
func (c *Channel) endRequeuePauseLocked(m *Message) {
	c.endFlightLocked(m)
	c.giveBackLocked(m, 0)
}

// awaitsAnswer reports whether the message is in flight to a client.
func (m *Message) awaitsAnswer() bool { return m.consumer != nil && !m.consumer.placeholder }
