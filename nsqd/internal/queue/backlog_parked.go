package queue

import (
	"math"
	"time"

	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/idset"
)

// A deferred message that was read from disk keeps its record there until it is finished. A channel
// with many deferred messages therefore parks the excess: it drops the Message, keeps a parkedMessage,
// and reads the record again when the message is due.
//
// A parked message is not in backlog.known. Its entry in the store's deadlines is marked instead, so
// that another record with its ID is recognized. Messages leave the parkedIndex only under the disk
// lock.

// parkThreshold is the weight of deferred messages that a channel keeps in memory before it parks
// more: 4,096 small messages, or 8 MiB of large ones. It also bounds one batch of parked messages, and the
// memory queue that such a batch may join.
const parkThreshold = 4096

// deferredSize returns the size of the deferred messages that are in memory or parked. mu is held.
func (c *Channel) deferredSize() queueSize {
	b := &c.backlog
	return queueSize{int64(len(c.deferred) + b.parked.count), c.deferredBytes + b.parkedBytes}
}

// shouldPark reports whether a message that is being deferred must be parked. mu is held.
func (c *Channel) shouldPark(m *Message) bool {
	b := &c.backlog
	return m.ticket > b.compacting && weightOf(len(c.deferred), c.deferredBytes) >= b.parkThreshold
}

// park parks m, which has a ticket, until m.due. mu is held.
func (c *Channel) park(m *Message) {
	b := &c.backlog
	delay := m.due - c.env.clock()
	b.store.deadlines.park(m.ID, time.Now().UnixNano()+delay)
	b.parked.add(parkedMessage{m.ticket, idset.Key(m.ID), m.due, m.Attempts})
	b.parkedBytes += m.frameSize()
	b.held.detach(m.ticket)
	delete(b.known, m.ID)
	c.armForParked()
}

// isParked reports whether the message with the ID is parked. mu is held.
func (b *backlog) isParked(id MessageID) bool {
	return b.parked.count > 0 && b.store.deadlines.isParked(id)
}

// recordOf returns the location of an unreleased record. mu is held.
func (b *backlog) recordOf(ticket int64) diskqueue.Record {
	return b.store.queue.Held(ticket - b.held.first + b.releasable)
}

// ticketFrom returns the ticket of the first unreleased record at or after the position. If there is
// none, the result exceeds all tickets. mu is held.
func (b *backlog) ticketFrom(at diskqueue.Position) int64 {
	return b.held.first + max(0, b.store.queue.HeldBefore(at)-b.releasable)
}

// earliestParked returns the parked messages that are due first: at most n, none that is due after
// until, and no more once they reach the weight. mu is held.
func (b *backlog) earliestParked(n int, until int64, weight int) []parkedMessage {
	weight = max(weight, 1)
	return b.parked.earliest(func(p parkedMessage) bool {
		accepted := n > 0 && weight > 0 && p.due <= until
		n, weight = n-1, weight-b.held.at(p.ticket).weight
		return accepted
	})
}

// readParked returns private copies of parked messages, with nil for each damaged one, and their
// records. mu is held, and released during I/O.
func (b *backlog) readParked(list []parkedMessage) ([]*Message, []diskqueue.Record, error) {
	if len(list) == 0 {
		return nil, nil, nil
	}
	records := make([]diskqueue.Record, len(list))
	for i, p := range list {
		records[i] = b.recordOf(p.ticket)
	}
	b.mu.Unlock()
	defer b.mu.Lock()
	messages, err := b.store.reread(records)
	for i, m := range messages {
		if m != nil {
			m.ID, m.Attempts, m.due = idset.ID(list[i].key), list[i].attempts, list[i].due
		}
	}
	return messages, records, err
}

// restore removes p from the parked messages and makes m, a copy of its record, take its place. The
// caller must then queue or defer m. If m is nil because the record is damaged, or if the channel has the
// message already, restore finishes the record and returns false. mu is held, and the disk lock is free or
// the caller's.
func (b *backlog) restore(p parkedMessage, m *Message) bool {
	id := MessageID(idset.ID(p.key))
	b.parked.remove(p.ticket)
	b.parkedBytes -= int64(frameHeader - headerSize + b.recordOf(p.ticket).Length)
	until := b.store.deadlines.unpark(id)
	if b.known[id] == nil {
		if m != nil {
			m.Attempts, m.due, m.ticket, m.notBefore = p.attempts, p.due, p.ticket, until
			b.known[id] = m
			b.held.attach(p.ticket, m)
			return true
		}
		b.store.deadlines.take(id) // it stays unfinished for replication, which can restore it
	}
	b.releasable += b.held.finish(p.ticket)
	return false
}

// unpark reads parked messages back into memory. The caller must queue or defer the result. After an
// error, they stay parked. The caller holds the disk lock and mu, which is released during I/O.
func (c *Channel) unpark(list []parkedMessage) (restored []*Message, err error) {
	b := &c.backlog
	messages, _, err := b.readParked(list)
	if err != nil {
		c.readAfter = c.env.clock() + int64(readRetry)
		c.rewriteAfter = c.readAfter
		return nil, err
	}
	restored = messages[:0]
	for i, m := range messages {
		if b.restore(list[i], m) {
			restored = append(restored, m)
		}
	}
	b.releaseFinished()
	return restored, nil
}

// evictParked moves parked messages to the tail of the disk queue, with their attempt counts and
// deadlines, and reports whether all of them moved. The others stay parked. The caller holds the disk
// lock and mu, which is released during I/O.
func (c *Channel) evictParked(list []parkedMessage) bool {
	b := &c.backlog
	messages, err := c.unpark(list)
	if len(messages) == 0 {
		return err == nil
	}
	for _, m := range messages {
		if m.notBefore = c.deferralDeadline(m); m.notBefore == 0 {
			b.store.deadlines.take(m.ID)
		}
	}
	batch := singles(messages)
	b.moving = int64(len(batch))
	written := c.rewrite(batch)
	b.moving = 0
	b.evicted(batch[:written])
	for _, m := range messages[written:] {
		c.park(m)
	}
	if e := b.enforcer.Load(); e != nil {
		e.arm(0) // they may expire without a consumer
	}
	return written == len(batch)
}

// evictAllParked is evictParked for all parked messages of a closing channel, whose records must be
// released with the finished ones between them. It stops at the first failure. mu is held, and released
// during I/O.
func (c *Channel) evictAllParked() {
	b := &c.backlog
	b.lockDisk()
	defer b.unlockDisk()
	for from := b.held.first; b.parked.count > 0; {
		list := b.parkedFrom(from, parkThreshold)
		if !c.evictParked(list) {
			return
		}
		from = list[len(list)-1].ticket + 1
	}
}

// parkedFrom returns the parked messages in queue order, from the ticket on, until they reach the
// weight. mu is held.
func (b *backlog) parkedFrom(ticket int64, weight int) (list []parkedMessage) {
	for ticket, r := range b.held.from(ticket) {
		if !r.parked() {
			continue
		}
		p, _ := b.parked.get(ticket)
		list = append(list, p)
		if weight -= r.weight; weight <= 0 {
			break
		}
	}
	return list
}

// crowded reports whether so many messages wait in memory, for a consumer or for the dead-letter topic,
// that parked ones must not join them. mu is held.
func (c *Channel) crowded() bool {
	b := &c.backlog
	weight := weightOf(b.memory.len(), b.memory.bytes)
	if e := b.enforcer.Load(); e != nil {
		weight += weightOf(e.pending.len(), e.pending.bytes)
	}
	return weight > b.parkThreshold
}

// unparkAt returns when unparkOnTimer has work, by queueEnv.clock. mu is held.
func (c *Channel) unparkAt() int64 {
	at := max(c.backlog.parked.firstDue(), c.readAfter)
	if c.crowded() {
		return max(at, c.rewriteAfter)
	}
	return at
}

// armForParked arms the timer for the parked messages. mu is held.
func (c *Channel) armForParked() {
	if c.backlog.parked.count > 0 && !c.unparking {
		c.arm(c.unparkAt())
	}
}

// unparkOnTimer queues one batch of the parked messages that are due, and schedules the next. If the
// consumers do not keep up, the batch goes to the tail of the disk queue; on a full disk, it waits for
// them. mu is held, and released during I/O.
func (c *Channel) unparkOnTimer() {
	defer c.armForParked()
	if c.unparking || c.unparkAt() > c.env.clock() {
		return
	}
	b := &c.backlog
	c.unparking = true
	b.lockDisk()
	if now := c.env.clock(); !c.closing && c.unparkAt() <= now {
		c.queueParked(b.earliestParked(math.MaxInt, now, b.parkThreshold))
	}
	b.unlockDisk()
	c.unparking = false
	c.compactLater()
	c.wakeForBacklog()
}

// queueParked makes due parked messages ready. The caller holds the disk lock and mu, which is released
// during I/O.
func (c *Channel) queueParked(list []parkedMessage) {
	if c.crowded() {
		c.evictParked(list)
		return
	}
	messages, _ := c.unpark(list) // the store reports an error
	for _, m := range messages {
		if c.retain(m) {
			c.backlog.pushBack(m)
		}
	}
}

// firstDeferredIsParked reports whether unparkFirst must precede the removal of the deferred message that
// is due first. mu is held.
func (c *Channel) firstDeferredIsParked() bool {
	return c.backlog.parked.firstDue() < c.deferred.firstDue()
}

// unparkFirst moves a few parked messages that are due before all others to the deferred heap, and reports
// whether it could read them. mu is held, and released during I/O.
func (c *Channel) unparkFirst() bool {
	b := &c.backlog
	b.lockDisk()
	defer b.unlockDisk()
	if c.closing || c.env.clock() < c.readAfter {
		return false
	}
	messages, err := c.unpark(b.earliestParked(readMessages, c.deferred.firstDue(), readMessages))
	for _, m := range messages {
		c.pushDeferred(m)
	}
	c.wakeForBacklog() // a consumer may have found the disk locked
	return err == nil
}
