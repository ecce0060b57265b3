package queue

import (
	"encoding/binary"
	"time"

	"nsqraft/internal/api/progress"
)

// maxScanned bounds the chunks and messages of each kind that one measurement visits while it holds a
// queue's mutex. Beyond it, ages and attempt counts are lower bounds.
const maxScanned = 2048

// meterAtLocked returns the channel's meter, advanced to now by queueEnv.clock. added is the number of
// messages that the current event has already queued.
func (c *Channel) meterAtLocked(now int64, added int) *progress.Meter {
	switch {
	case c.meter == nil:
		c.meter = progress.NewMeter(time.Duration(now))
	case c.meter.Due(time.Duration(now)):
		c.meter.Advance(time.Duration(now), c.backlog.depthLocked()+int64(c.flights.count-added))
		if c.unfinishedLocked() <= int64(added) { // so that the verdict does not depend on when it is read
			c.meter.Cleared()
		}
	}
	return c.meter
}

// unfinishedLocked returns the number of messages that are left for consumers.
func (c *Channel) unfinishedLocked() int64 {
	return c.Ref().countAllLocked() - (pendingPlace{}).countLocked(c.Ref())
}

// noteRedriven records that n dead letters have returned to the channel.
func (c *Channel) noteRedriven(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.meterAtLocked(c.env.clock(), 0).Redriven(n)
}

// meterResolution is how far apart, in nanoseconds, publishes may be and still share one clock reading.
const meterResolution = int64(10 * time.Millisecond)

// notePublishedLocked records that n messages were queued; batch holds them, or is nil. Reading the
// clock would cost 3% of a pipelined PUB, so it is skipped while the publish times stay close to
// c.metered, that of the last batch that read it.
func (c *Channel) notePublishedLocked(batch []chunk, n int) {
	var published int64
	if len(batch) > 0 {
		published = batch[0].readySince()
	}
	if since := published - c.metered; published == 0 || since < 0 || since >= meterResolution || c.meter == nil {
		c.metered = published
		c.meterAtLocked(c.env.clock(), n)
	}
	c.meter.Published(n)
}

// noteServiceLocked records a change of the consumers or of the pause.
func (c *Channel) noteServiceLocked() {
	now := c.env.clock()
	c.lastUse = now
	c.meterAtLocked(now, 0).SetServed(time.Duration(now), len(c.consumers) > 0 && !c.paused)
}

// noteDepartureLocked records that co has unsubscribed. A consumer that finished messages and then sent
// CLS has not crashed, even if it leaves prefetched messages in flight.
func (c *Channel) noteDepartureLocked(co *Consumer) {
	c.noteServiceLocked()
	graceful := co.closing && co.finished > 0
	if now := c.env.clock(); !graceful && co.inFlight > 0 && now-co.subscribed < int64(progress.Window) {
		c.meter.Abandoned(time.Duration(now))
	}
}

// noteTimeoutLocked records that the in-flight message m timed out at now.
func (c *Channel) noteTimeoutLocked(m *Message, now int64) {
	c.meterAtLocked(now, 0).Failed(time.Duration(now), 0, 1, m.Attempts)
	c.backlog.retries.failed(m)
	m.consumer.timeliness.timedOut(now, m.consumer.lastFinish <= m.sent)
}

// noteDroppedLocked counts n messages that leave the channel without being finished.
func (c *Channel) noteDroppedLocked(n int) {
	if n > 0 {
		c.dropped += uint64(n)
		c.meterAtLocked(c.env.clock(), 0).Dropped(n)
	}
}

// measureLocked returns the channel's measurements. inTopic is the result of dueSince for its topic.
func (c *Channel) measureLocked(wall time.Time, readyOnDisk bool, inTopic int64) progress.Channel {
	now := c.env.clock()
	p := progress.Channel{Finished: c.finished, Dropped: c.dropped, Limits: progress.LimitsOf(c.env.policies.Load(), c.topic.name, c.name)}
	p.Queue, p.MaxAttempts = c.backlog.measureLocked(wall, now, readyOnDisk)
	if c.Ref().countAllLocked() == 0 && !c.backlog.diskInUse {
		c.backlog.retries = retries{} // a damaged record leaves its entry behind
	}

	// The scans are bounded, because deliveries wait for the mutex.
	due := min(inTopic, c.backlog.dueSinceLocked(readyOnDisk))
	for _, m := range c.deferred.heap[:min(len(c.deferred.heap), maxScanned)] {
		p.MaxAttempts = max(p.MaxAttempts, int(m.Attempts))
	}
	scanned := 0
	for m := range c.backlog.parked.All() {
		p.MaxAttempts = max(p.MaxAttempts, int(m.Attempts))
		scanned++
		if scanned == maxScanned {
			break
		}
	}
	for _, l := range c.flights.lists {
		for m, n := l.first, 0; m != nil && n < maxScanned; m, n = m.next, n+1 {
			p.MaxAttempts = max(p.MaxAttempts, int(m.Attempts))
			p.OldestInFlight = max(p.OldestInFlight, progress.Seconds(time.Duration(now-m.sent)))
			due = min(due, c.backlog.retries.dueSince(m, m.Attempts-1))
		}
	}
	p.Delay = progress.Seconds(time.Duration(wall.UnixNano() - due))

	for _, co := range c.consumers {
		if co.ready > 0 {
			p.ReadyConsumers++
		}
		if co.hung(now) {
			p.HungConsumers++
			p.LateAnswers += co.timeliness.late
			if p.HungConsumers == 1 && co.describe != nil {
				p.HungConsumer = co.describe().RemoteAddress
			}
		}
	}

	if c.meter != nil {
		m := c.meterAtLocked(now, 0)
		if c.unfinishedLocked() == 0 {
			m.Cleared()
		}
		m.Read(time.Duration(now), wall, &p)
		m.ReadLagging(&p)
		m.ReadOverdue(time.Duration(now), &p)
		s := progress.State{Channel: p, InFlight: int64(c.flights.count), Consumers: int64(len(c.consumers)), Paused: c.paused}
		if p.OldestAge > 0 {
			s.Depth = c.backlog.depthLocked()
		}
		s.Deferred = c.unfinishedLocked() - s.Depth - s.InFlight
		m.ReadUnresolved(time.Duration(now), &s, !c.backlog.retries.empty() && c.unfinishedLocked() > 0)
		return s.Channel
	}
	return p
}

// measureLocked returns the age and size of the backlog, and the highest attempt count in its memory
// queue. now is wall by queueEnv.clock. readyOnDisk tells whether the disk queue has a message that is
// not deferred.
func (b *backlog) measureLocked(wall time.Time, now int64, readyOnDisk bool) (q progress.Queue, attempts int) {
	oldest := wall.UnixNano()
	for i := range min(b.memory.chunks, maxScanned) {
		p := &b.memory.buf[(b.memory.head+i)&(len(b.memory.buf)-1)]
		ready := p.readySince()
		if m := p.single; m != nil {
			attempts = max(attempts, int(m.Attempts))
			if m.due != 0 { // it was deferred until then
				ready = wall.UnixNano() - (now - m.due)
			}
		}
		oldest = min(oldest, ready)
	}
	if b.store != nil {
		if head := b.store.headSince.Load(); readyOnDisk && head != 0 {
			oldest = min(oldest, head)
		}
		q.DiskBytes = b.store.Bytes()
	}
	q.OldestAge = progress.Seconds(time.Duration(wall.UnixNano() - oldest))
	q.Bytes = q.DiskBytes + b.share.Size()
	return q, attempts
}

// dueSince is backlog.dueSince for the messages that the topic has not passed to its channels.
func (t *Topic) dueSince() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.backlog.dueSinceLocked(t.backlog.backendDepthLocked() > 0)
}

// dueSinceLocked returns when the oldest queued or retried message became due, in Unix nanoseconds. The
// result is in the future if no message is due. For readyOnDisk, see measure.
func (b *backlog) dueSinceLocked(readyOnDisk bool) int64 {
	due := b.retries.oldest()
	for i := range min(b.memory.chunks, maxScanned) {
		if p := b.memory.at(i); p.single != nil {
			due = min(due, b.retries.dueSince(p.single, p.single.Attempts))
		} else {
			due = min(due, p.published())
		}
	}
	if !readyOnDisk {
		return due
	}
	switch head := b.store.headDue.Load(); {
	case head > 0:
		return min(due, head)
	case head < 0 && b.retries.scheduled.Len() == 0: // otherwise it may be a deferred publish, which retries covers
		return min(due, -head)
	}
	return due
}

// readySince returns when the chunk's first message was published or its initial delay ended, in Unix
// nanoseconds. It is the publish time while the delay lasts.
func (ck *chunk) readySince() int64 {
	m := ck.single
	switch {
	case m == nil:
		return int64(binary.BigEndian.Uint64(ck.frames[4:]))
	case m.notBefore != 0 && m.notBefore <= time.Now().UnixNano():
		return m.notBefore
	}
	return m.Timestamp
}
