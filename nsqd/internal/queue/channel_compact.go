package queue

import "time"

// A disk queue can release only its oldest records, so one unfinished message retains every
// finished message behind it. Compaction copies the oldest unfinished messages to the tail of the
// queue. That bounds disk usage and the number of messages delivered again after a crash.

// compactDelay is how long compaction waits for a round to perform it before the timer does.
const compactDelay = 100 * time.Millisecond

// compact moves one batch of messages, if necessary. The caller holds the disk lock and mu, which
// is released during I/O.
func (c *Channel) compact() {
	b := &c.backlog
	if !b.held.needsCompaction(b.compactThreshold) || !c.mayRewrite() {
		return
	}
	stuck, tickets := b.held.oldestUnfinished(b.compactThreshold)
	for _, m := range stuck {
		m.detachBody()
		b.compacting = m.ticket
	}
	copies := cloneForDisk(stuck, c.deferralDeadline)
	b.markRewritten(stuck, copies[:c.rewrite(singles(copies))])
	b.compacting = 0
	if c.mayRewrite() {
		parked := make([]parkedMessage, len(tickets))
		for i, ticket := range tickets {
			parked[i], _ = b.parked.get(ticket)
		}
		c.evictParked(parked)
	}
}

// compactLater arms the timer if compaction is necessary, because an idle channel starts no
// rounds. mu is held.
func (c *Channel) compactLater() {
	if b := &c.backlog; b.held.needsCompaction(b.compactThreshold) {
		c.arm(max(c.env.clock()+int64(compactDelay), c.rewriteAfter))
	}
}

// compactOnTimer moves one batch and schedules the next. Closing the channel waits for it by
// taking the disk lock. mu is held, and released during I/O.
func (c *Channel) compactOnTimer() {
	if b := &c.backlog; b.held.needsCompaction(b.compactThreshold) && !b.diskInUse {
		b.lockDisk()
		c.compact()
		b.unlockDisk()
		c.wakeConsumers(1) // a consumer may have found the disk locked
	}
	c.compactLater()
}

// mayRewrite reports whether the retry delay after a failed rewrite has passed. mu is held.
func (c *Channel) mayRewrite() bool { return c.env.clock() >= c.rewriteAfter }

// rewrite appends messages that the channel already owns to its disk queue and returns the number
// of chunks written. A failure loses nothing, and the store reports disk errors to the server's
// health. The caller holds the disk lock and mu, which is released during I/O.
func (c *Channel) rewrite(batch []chunk) int {
	c.mu.Unlock()
	left, err := c.backlog.writeUnreserved(c.backlog.store.accept, batch)
	c.mu.Lock()
	if err != nil {
		c.rewriteAfter = c.env.clock() + int64(readRetry)
	}
	return len(batch) - len(left)
}
