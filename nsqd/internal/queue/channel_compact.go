package queue

import (
	"slices"
	"time"

	"nsqraft/nsqd/internal/queue/internal/parkindex"
)

// A disk queue can release only its oldest records, so one unfinished message retains every
// finished message behind it. Compaction rewrites the oldest unfinished messages at the tail of the
// queue. That bounds disk usage and the records that a start reads after a crash.

// compactDelay is how long compaction waits for a round to perform it before the timer does.
const compactDelay = 100 * time.Millisecond

// minCompactThreshold is the lowest weight to which a lack of disk space reduces compactThreshold.
const minCompactThreshold = 128

// compactThresholdLocked returns the weight of finished records that the channel may retain. It is reduced
// if the disk has no space for that much in every queue, unless the unread backlog is the larger part.
func (c *Channel) compactThresholdLocked() int {
	b := &c.backlog
	if b.held.finished < minCompactThreshold {
		return b.compactThreshold
	}
	affordable := max(minCompactThreshold, c.env.disk.Budget().PerQueue()/weightUnit)
	if affordable >= int64(b.compactThreshold) {
		return b.compactThreshold
	}
	messages, bytes := b.store.UnreadSize()
	return min(b.compactThreshold, max(int(affordable), weightOf(int(messages), bytes)))
}

// compactUnlocking moves one batch of messages, if necessary. The caller holds the disk lock.
func (c *Channel) compactUnlocking() {
	b := &c.backlog
	threshold := c.compactThresholdLocked()
	if !b.held.needsCompaction(threshold) || !c.mayRewriteLocked() {
		return
	}

	stuck, tickets := b.held.oldestUnfinished(threshold)
	var size int64
	for _, m := range stuck {
		size += m.frameSize()
	}
	for _, ticket := range tickets {
		size += int64(b.held.at(ticket).weight) * weightUnit
	}
	if !b.pressure.tryTransfer(rewriteCopies * size) {
		return
	}
	defer b.pressure.endTransfer(rewriteCopies * size)

	// A message with an unread rewrite needs its body. Without memory for that, its flight must end first.
	if slices.ContainsFunc(stuck, (*Message).unloaded) && !b.pressure.critical() {
		c.reloadUnlocking(stuck)
		stuck, tickets = b.held.oldestUnfinished(threshold) // messages may have been finished during the read
	}
	if i := slices.IndexFunc(stuck, (*Message).unloaded); i >= 0 {
		stuck = stuck[:i] // moving the later ones would free nothing
	}

	defer c.env.probe.reach(Compaction) // after the writes, which can fall behind later publishes
	for _, m := range stuck {
		m.detachBody()
		b.compacting = m.ticket
	}
	rewrites := b.cloneForDiskLocked(stuck, c.deferralDeadlineLocked)
	tail := b.store.Tail()
	b.markRewrittenLocked(stuck, rewrites[:c.rewriteUnlocking(singles(rewrites))], tail)
	b.compacting = 0
	if c.mayRewriteLocked() { // otherwise the rewrite above has failed
		parked := make([]parkindex.Entry, len(tickets))
		for i, ticket := range tickets {
			parked[i], _ = b.parked.Get(ticket)
		}
		c.evictParkedUnlocking(parked)
	}
}

// compactLaterLocked arms the timer if compaction is necessary, because an idle channel starts no
// rounds.
func (c *Channel) compactLaterLocked() {
	if c.backlog.held.needsCompaction(c.compactThresholdLocked()) {
		c.armLocked(max(c.env.clock()+int64(compactDelay), c.rewriteAfter))
	}
}

// requestCompactionLocked asks for a turn if compaction is necessary.
func (c *Channel) requestCompactionLocked() {
	if c.backlog.held.needsCompaction(c.compactThresholdLocked()) {
		c.env.dir.Work().Compactions.GoOnce(&c.awaitsCompaction, c.compactInTurn)
	}
}

// compactInTurn moves one batch and schedules the next. Closing the channel waits for it by
// taking the disk lock.
func (c *Channel) compactInTurn() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return
	}

	b := &c.backlog
	if b.held.needsCompaction(c.compactThresholdLocked()) && !b.diskInUse {
		b.acquireDiskUnlocking()
		c.compactUnlocking()
		b.releaseDiskLocked()
		c.wakeConsumersLocked(1) // a consumer may have found the disk locked
	}
	c.compactLaterLocked()
}

// mayRewriteLocked reports whether the retry delay after a failed rewrite has passed.
func (c *Channel) mayRewriteLocked() bool { return c.env.clock() >= c.rewriteAfter }

// rewriteUnlocking appends messages that the channel already owns to its disk queue and returns the
// number of chunks written. A failure loses nothing, and the store reports disk errors to the server's
// health. The caller holds the disk lock.
func (c *Channel) rewriteUnlocking(batch []chunk) int {
	c.mu.Unlock()
	left, err := c.backlog.store.rewrite(c.backlog.store.accept, batch)
	c.mu.Lock()
	if err != nil {
		c.rewriteAfter = c.env.clock() + int64(readRetry)
	}
	return len(batch) - len(left)
}
