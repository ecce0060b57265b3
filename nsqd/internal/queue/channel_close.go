package queue

import (
	"errors"
	"slices"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// beginClose marks the channel as closing, which stops deliveries and subscriptions, and returns its
// consumers.
func (c *Channel) beginClose(deleted bool) []*Consumer {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closing = true
	c.deleted = deleted
	if c.timer != nil {
		c.timer.Stop()
	}
	return slices.Clone(c.consumers)
}

func (c *Channel) isDeleted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deleted
}

// remove deletes the channel with its messages and disconnects its consumers.
func (c *Channel) remove() error {
	for _, co := range c.beginClose(true) {
		co.evict()
	}
	err := c.empty()
	c.mu.Lock()
	c.backlog.stopEnforcingUnlocking()
	c.backlog.replication.deleted()
	c.mu.Unlock()
	if c.backlog.store != nil {
		err = errors.Join(err, c.backlog.store.remove(), c.backlog.state.file.Remove(datadir.Now))
	}
	return err
}

// flush writes the memory-only messages to disk. Queued and deferred messages leave memory and are
// read back later. In-flight messages stay with their consumers and get a rewrite on disk. After
// flush, all new messages go to disk.
func (c *Channel) flush() error {
	b := &c.backlog
	if b.store == nil {
		return nil
	}

	// A move or a read in progress has messages that none of the lists below would show.
	c.mu.Lock()
	defer c.mu.Unlock()
	b.moves.pauseUnlocking()
	defer b.moves.resume()
	b.acquireDiskUnlocking()
	defer b.releaseDiskLocked()

	c.storeBorrowedUnlocking()
	b.recallPendingLocked()
	waiting := b.takeVolatileLocked()
	for _, m := range c.deferred.takeAll() {
		if m.stored() {
			c.deferred.push(m)
		} else {
			waiting = append(waiting, chunk{count: 1, single: m})
		}
	}

	flying := slices.DeleteFunc(c.flights.all(), (*Message).stored)
	rewrites := b.cloneForDiskLocked(flying, c.deferralDeadlineLocked)
	b.forgetKnownLocked(waiting, c.deferralDeadlineLocked)
	b.writing = int64(countOf(waiting))
	tail := b.store.Tail()

	c.mu.Unlock()
	b.store.mark.Cover(highestNumber(rewrites))
	// Write the rewrites of in-flight messages first, so that they are soon read and recognized.
	_, err := b.writeReserved(singles(rewrites), func(part []chunk) {
		// A consumer may finish a message meanwhile. Only markRewritten can tell whether it still has reserved space.
		c.mu.Lock()
		defer c.mu.Unlock()
		n := len(part)
		b.markRewrittenLocked(flying[:n], rewrites[:n], tail)
		flying, rewrites = flying[n:], rewrites[n:]
	})
	if err == nil {
		waiting, err = b.write(waiting)
	}

	c.mu.Lock()
	b.writing = 0

	// Only the messages that could not be written are left.
	for _, p := range waiting {
		if p.single != nil && p.single.due != 0 {
			c.deferUntilLocked(p.single, p.single.due)
		} else {
			b.memory.push(p)
		}
	}
	c.wakeForBacklogLocked() // a consumer may have found the disk locked
	c.topic.wakePump()
	return err
}

// deferralDeadlineLocked returns the message's deferral deadline in Unix nanoseconds, or 0 if it is not
// deferred. A deferred publish keeps its past deadline until it is delivered, because its delay counts from then.
func (c *Channel) deferralDeadlineLocked(m *Message) int64 {
	if now := c.env.clock(); m.consumer == nil && m.due > now {
		return time.Now().UnixNano() + m.due - now
	}
	if m.wasScheduled() {
		return m.notBefore
	}
	return 0
}

// close writes all messages to disk and closes the store. All publishes to the channel must have
// finished.
func (c *Channel) close() error {
	c.beginClose(false)
	b := &c.backlog
	c.mu.Lock()
	b.stopEnforcingUnlocking()
	b.moves.pauseUnlocking()
	b.acquireDiskUnlocking() // waits for a read in progress
	b.releaseDiskLocked()
	b.recallPendingLocked()
	c.parkAllUnloadedLocked()

	size := b.residentBytesLocked() + b.parked.bytes
	c.mu.Unlock()
	defer b.pressure.awaitTurn(size)()
	c.mu.Lock()

	c.skipObsoleteUnlocking()
	c.evictAllParkedUnlocking()
	left := c.Ref().loadedLocked()
	b.memory.clear()
	for _, p := range left {
		if p.single != nil {
			p.single.notBefore = c.deferralDeadlineLocked(p.single)
			p.single.Attempts = b.storedAttemptsLocked(p.single)
		}
	}
	c.mu.Unlock()
	err := b.close(left)
	if b.store != nil {
		c.saveFinalState(err == nil)
	}
	return err
}

// skipObsoleteUnlocking reads past the finished rewrites of a closing channel if they are near the head
// of the queue, so that upstream nsqd would not deliver them either.
func (c *Channel) skipObsoleteUnlocking() {
	b := &c.backlog
	maxWeight := b.held.unfinished + 2*compactThreshold
	for b.rewrites.obsolete > 0 {
		unread := b.onDisk()
		nearHead := unread > 0 && unread <= compactThreshold
		readTooMuch := b.held.unfinished >= maxWeight
		if !nearHead || readTooMuch || b.pressure.critical() {
			return
		}
		if c.readAheadUnlocking() != nil {
			return // the state file covers the rest
		}
	}
}
