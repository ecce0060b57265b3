package queue

import (
	"math"
	"slices"
	"time"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/msgid"
	"nsqraft/nsqd/internal/queue/internal/parkindex"
)

// A deferred message that was read from disk keeps its record there until it is finished. A channel
// with many deferred messages therefore parks the excess: it drops the Message, keeps a parkindex.Entry,
// and reads the record again when the message is due.
//
// A parked message is not in backlog.known. Its entry in the store's deadlines is marked instead, so
// that another record with its ID is recognized. Messages leave the parkindex.Index only under the disk
// lock.

// parkThreshold is the weight of deferred messages that a channel keeps in memory before it parks
// more: 4,096 small messages, or 8 MiB of large ones. It also bounds one batch of parked messages, and the
// memory queue that such a batch may join.
const parkThreshold = 4096

// A parkedSet holds a channel's parked messages. The zero value is empty.
//
// Invariant: the index has exactly the parked records of backlog.held, bytes is their size, and the store's
// deadlines mark the same IDs as parked.
type parkedSet struct {
	parkindex.Index
	bytes int64 // in the disk queue format
}

// add adds a message whose record has the given size in bytes.
func (s *parkedSet) add(m parkindex.Entry, size int64) {
	s.Index.Add(m)
	s.bytes += size
}

// remove undoes add for the message with the ticket.
func (s *parkedSet) remove(ticket, size int64) {
	s.Index.Remove(ticket)
	s.bytes -= size
}

// clear removes all messages.
func (s *parkedSet) clear() {
	s.Index.Clear()
	s.bytes = 0
}

// deferredSizeLocked returns the size of the deferred messages that are in memory or parked.
func (c *Channel) deferredSizeLocked() queueSize {
	b := &c.backlog
	return queueSize{int64(len(c.deferred.heap) + b.parked.Len()), c.deferred.bytes + b.parked.bytes}
}

// shouldParkLocked reports whether a message that is being deferred must be parked.
func (c *Channel) shouldParkLocked(m *Message) bool {
	b := &c.backlog
	if m.ticket <= b.compacting {
		return false
	}
	return weightOf(len(c.deferred.heap), c.deferred.bytes) >= b.parkThreshold || b.budget.free() < m.frameSize() ||
		!b.pressure.allowsCopy(b.residentBytesLocked(), m.frameSize())
}

// parkLocked parks m, which has a ticket, until m.due.
func (c *Channel) parkLocked(m *Message) {
	b := &c.backlog
	c.env.probe.reach(Parking)
	delay := m.due - c.env.clock()
	b.store.deadlines.Park(m.ID, time.Now().UnixNano()+delay, m.holdsDeadline)
	b.parked.add(m.entry(), m.frameSize())
	b.held.detach(m.ticket)
	delete(b.known, m.ID)
	c.armForParkedLocked()
}

// isParkedLocked reports whether the message with the ID is parked.
func (b *backlog) isParkedLocked(id MessageID) bool {
	return b.parked.Len() > 0 && b.store.deadlines.IsParked(id)
}

// recordOfLocked returns the location of an unreleased record.
func (b *backlog) recordOfLocked(ticket int64) diskqueue.Record {
	return b.store.Held(ticket - b.held.first + b.held.releasable)
}

// nextRecordLocked returns the position of the first record that was read and has no ticket yet.
func (b *backlog) nextRecordLocked() diskqueue.Position {
	return b.recordOfLocked(b.held.first + b.held.count).Position
}

// ticketFromLocked returns the ticket of the first unreleased record at or after the position. If there
// is none, the result exceeds all tickets.
func (b *backlog) ticketFromLocked(at diskqueue.Position) int64 {
	return b.held.first + max(0, b.store.HeldBefore(at)-b.held.releasable)
}

// earliestParkedLocked returns the parked messages that are due first: at most n, none that is due after
// until, and no more once they reach the weight.
func (b *backlog) earliestParkedLocked(n int, until int64, weight int) []parkindex.Entry {
	weight = max(weight, 1)
	return b.parked.Earliest(func(p parkindex.Entry) bool {
		accepted := n > 0 && weight > 0 && p.Due <= until
		n, weight = n-1, weight-b.held.at(p.Ticket).weight
		return accepted
	})
}

// readParkedUnlocking returns private copies of parked messages, with nil for each damaged one, and
// their records.
func (b *backlog) readParkedUnlocking(list []parkindex.Entry) ([]*Message, []diskqueue.Record, error) {
	if len(list) == 0 {
		return nil, nil, nil
	}
	records := make([]diskqueue.Record, len(list))
	for i, p := range list {
		records[i] = b.recordOfLocked(p.Ticket)
	}
	b.mu.Unlock()
	defer b.mu.Lock()
	messages, err := b.store.reread(records)
	for i, m := range messages {
		if m != nil {
			m.ID, m.Attempts, m.due = idset.ID(list[i].Key), list[i].Attempts, list[i].Due
		}
	}
	return messages, records, err
}

// restoreLocked removes p from the parked messages and makes m, a copy of its record, take its place.
// The caller must then queue or defer m. If m is nil because the record is damaged, or if the channel
// has the message already, restore finishes the record and returns false. The disk lock is free or the
// caller's.
func (b *backlog) restoreLocked(p parkindex.Entry, m *Message) bool {
	id := MessageID(idset.ID(p.Key))
	switch {
	case b.known[id] != nil:
		b.dropParkedLocked(p)
		return false
	case m == nil:
		b.dropParkedLocked(p)
		b.retries.remove(&id)
		return false
	}

	b.parked.remove(p.Ticket, int64(frameHeader-headerSize+b.recordOfLocked(p.Ticket).Length))
	m.Attempts, m.due, m.ticket = p.Attempts, p.Due, p.Ticket
	m.notBefore = b.store.deadlines.Unpark(id)
	m.holdsDeadline = true
	b.known[id] = m
	b.held.attach(p.Ticket, m)
	return true
}

// unparkUnlocking reads parked messages back into memory. The caller must queue or defer the result.
// After an error, they stay parked. The caller holds the disk lock.
func (c *Channel) unparkUnlocking(list []parkindex.Entry) (restored []*Message, err error) {
	b := &c.backlog
	messages, _, err := b.readParkedUnlocking(list)
	if err != nil {
		c.readAfter = c.env.clock() + int64(readRetry)
		c.rewriteAfter = c.readAfter
		return nil, err
	}
	restored = messages[:0]
	for i, m := range messages {
		if b.restoreLocked(list[i], m) {
			restored = append(restored, m)
		}
	}
	b.releaseFinishedLocked()
	return restored, nil
}

// evictParkedUnlocking moves parked messages to the tail of the disk queue, with their attempt counts
// and deadlines, and reports whether all of them moved. The others stay parked. The caller holds the
// disk lock.
func (c *Channel) evictParkedUnlocking(list []parkindex.Entry) bool {
	b := &c.backlog
	messages, err := c.unparkUnlocking(list)
	if len(messages) == 0 {
		return err == nil
	}
	for _, m := range messages {
		m.notBefore = c.deferralDeadlineLocked(m)
	}
	batch := singles(messages)
	b.writing = int64(len(batch))
	written := c.rewriteUnlocking(batch)
	b.writing = 0
	b.evictedLocked(batch[:written])
	c.env.probe.reach(Eviction)
	for _, m := range messages[written:] {
		c.parkLocked(m)
	}
	if e := b.enforcer.Load(); e != nil {
		e.armLocked(0) // they may expire without a consumer
	}
	return written == len(batch)
}

// evictAllParkedUnlocking is evictParked for all parked messages of a closing channel, whose records
// must be released with the finished ones between them. It stops at the first failure.
func (c *Channel) evictAllParkedUnlocking() {
	b := &c.backlog
	b.acquireDiskUnlocking()
	defer b.releaseDiskLocked()
	for from := b.held.first; b.parked.Len() > 0; {
		list := b.parkedFromLocked(from, b.parkedBatchLocked(parkThreshold))
		if !c.evictParkedUnlocking(list) {
			return
		}
		from = list[len(list)-1].Ticket + 1
	}
}

// parkedFromLocked returns the parked and unloaded messages in queue order, from the ticket on, until they reach the
// weight.
func (b *backlog) parkedFromLocked(ticket int64, weight int) (list []parkindex.Entry) {
	for ticket, r := range b.held.from(ticket) {
		p, ok := b.storedEntryLocked(ticket)
		if !ok {
			continue
		}
		list = append(list, p)
		weight -= r.weight
		if weight <= 0 {
			break
		}
	}
	return list
}

// parkedBatchLocked returns the weight of the parked messages to read at once, which is at most the given one.
func (b *backlog) parkedBatchLocked(weight int) int {
	switch p := b.pressure; {
	case p.short():
		return min(weight, readSizeLimit/weightUnit)
	case p.gauge != nil:
		return min(weight, int(p.gauge.Limit()/32/weightUnit))
	}
	return weight
}

// crowdedLocked reports whether so many messages wait in memory, for a consumer or for the dead-letter
// topic, that parked ones must not join them.
func (c *Channel) crowdedLocked() bool {
	b := &c.backlog
	weight := weightOf(b.memory.len(), b.memory.bytes)
	if e := b.enforcer.Load(); e != nil {
		weight += weightOf(e.pending.len(), e.pending.bytes)
	}
	return weight > b.parkThreshold || (weight > 0 && b.budget.free() < 0)
}

// unparkAtLocked returns when unparkOnTimer has work, by queueEnv.clock.
func (c *Channel) unparkAtLocked() int64 {
	at := max(c.backlog.parked.FirstDue(), c.readAfter, c.unparkAfter)
	if c.crowdedLocked() {
		return max(at, c.rewriteAfter)
	}
	return at
}

// armForParkedLocked arms the timer for the parked messages.
func (c *Channel) armForParkedLocked() {
	if c.backlog.parked.Len() > 0 && !c.unparking {
		c.armForDeferredLocked(c.unparkAtLocked())
	}
}

// unparkOnTimerUnlocking queues one batch of the parked messages that are due, and schedules the next.
// If the consumers do not keep up, the batch goes to the tail of the disk queue; on a full disk, it
// waits for them.
func (c *Channel) unparkOnTimerUnlocking() {
	defer c.armForParkedLocked()
	if c.unparking || c.unparkAtLocked() > c.env.clock() {
		return
	}
	b := &c.backlog
	c.unparking = true
	b.acquireDiskUnlocking()
	if now := c.env.clock(); !c.closing && c.unparkAtLocked() <= now {
		affordable := max(b.budget.free(), readSizeLimit) / weightUnit
		c.queueParkedUnlocking(b.earliestParkedLocked(math.MaxInt, now, int(min(affordable, int64(b.parkedBatchLocked(b.parkThreshold))))))
	}
	b.releaseDiskLocked()
	c.unparking = false
	c.compactLaterLocked()
	c.wakeForBacklogLocked()
}

// queueParkedUnlocking makes due parked messages ready. The caller holds the disk lock.
func (c *Channel) queueParkedUnlocking(list []parkindex.Entry) {
	b := &c.backlog
	var size int64
	var exhausted, others []parkindex.Entry
	e := b.enforcer.Load()
	for _, p := range list {
		size += int64(b.recordOfLocked(p.Ticket).Length)
		if e != nil && e.policy.Exhausted(p.Attempts) {
			exhausted = append(exhausted, p)
		} else {
			others = append(others, p)
		}
	}

	load := !c.crowdedLocked() && (b.pressure.allowsCopy(b.memory.bytes, size) || c.awaitsMessageLocked())
	if !load {
		size *= rewriteCopies
	}

	// A saturated channel delivers nothing, and has no memory for further dead letters. They stay parked, because
	// they would need a consumer to leave the tail of the disk queue.
	if (e != nil && e.saturatedLocked()) || !b.pressure.tryTransfer(size) {
		c.unparkAfter = c.env.clock() + int64(transferRetry)
		return
	}
	defer b.pressure.endTransfer(size)

	switch {
	case load:
		c.loadParkedUnlocking(others)
	case c.mayRewriteLocked():
		c.evictParkedUnlocking(others)
	default:
		c.unparkAfter = c.env.clock() + int64(transferRetry)
	}
	c.loadParkedUnlocking(exhausted)
}

// awaitsMessageLocked reports whether a consumer would take the next queued message at once.
func (c *Channel) awaitsMessageLocked() bool {
	return !c.paused && c.backlog.memory.len() == 0 &&
		slices.ContainsFunc(c.consumers, func(co *Consumer) bool { return co.sending == 0 && co.freeSlots() > 0 })
}

// loadParkedUnlocking moves parked messages to the memory queue, unless the policy takes them. The caller holds the
// disk lock.
func (c *Channel) loadParkedUnlocking(list []parkindex.Entry) {
	messages, _ := c.unparkUnlocking(list) // the store reports an error
	for _, m := range messages {
		if c.retainLocked(m) {
			c.backlog.pushBackLocked(m)
		}
	}
}

// oldestLoadedLocked returns the lowest msgid.Number among the deferred messages in memory and the first message of
// the memory queue, or math.MaxUint64 if there are none.
func (c *Channel) oldestLoadedLocked() uint64 {
	number := uint64(math.MaxUint64)
	if m := c.deferred.oldest(); m != nil {
		number = msgid.Number(m.ID)
	}
	if memory := &c.backlog.memory; memory.len() > 0 {
		number = min(number, msgid.Number(memory.at(0).firstID()))
	}
	return number
}

// oldestIsParkedLocked reports whether unparkOldest must precede the removal of the oldest message. A parked
// message has no publish time in memory, so the IDs are compared.
func (c *Channel) oldestIsParkedLocked() bool {
	parked := &c.backlog.parked
	return parked.Len() > 0 && idset.Number(parked.Oldest().Key) < c.oldestLoadedLocked()
}

// unparkOldestUnlocking moves a few parked messages that are older than all loaded ones to the deferred heap,
// and reports whether it could read them.
func (c *Channel) unparkOldestUnlocking() bool {
	b := &c.backlog
	b.acquireDiskUnlocking()
	defer b.releaseDiskLocked()
	if c.closing || c.env.clock() < c.readAfter {
		return false
	}
	weight := 0
	loaded := c.oldestLoadedLocked()
	messages, err := c.unparkUnlocking(b.parked.OldestFirst(func(p parkindex.Entry) bool {
		accepted := weight < readMessages && idset.Number(p.Key) < loaded
		weight += b.held.at(p.Ticket).weight
		return accepted
	}))
	for _, m := range messages {
		c.pushDeferredLocked(m)
	}
	c.wakeForBacklogLocked() // a consumer may have found the disk locked
	return err == nil
}
