package queue

import (
	"errors"
	"time"

	"nsqraft/nsqd/internal/diskqueue"
)

// While a channel has a backlog on disk, it delivers in rounds. A round consists of one batch
// from disk and at most as many messages from the memory queue, so neither starves the other.
// A requeued message joins the tail of the memory queue and is delivered at most once per round.

const (
	// readRetry is the delay before a failed disk operation is retried.
	readRetry = time.Second

	// readAheadBytes is the size of the messages that a round reads even if no consumer is ready for them.
	readAheadBytes = 8 << 10

	// spillMessages bounds the messages spilled per round. It exceeds the number that a round
	// reads, so an oversized memory queue shrinks.
	spillMessages = 4 * readMessages
)

// roundDueLocked reports whether the caller should start a round.
func (c *Channel) roundDueLocked() bool {
	b := &c.backlog
	inRound := c.round > 0 && b.memory.len() > 0
	if inRound || b.diskInUse || b.onDisk() == 0 {
		return false
	}
	if c.env.clock() < c.readAfter {
		c.armLocked(c.readAfter)
		return false
	}
	return true
}

// demandLocked returns how many messages a round reads. They stay in memory until they are finished, so
// slow consumers get small batches.
func (c *Channel) demandLocked() int {
	b := &c.backlog
	if !c.skipping && b.pressure.critical() { // a blocked consumer would leave the rest in memory
		return int(max(1, min(b.ready.slots, readMessages, MaxTakeBytes/max(b.averageUnread(), 1))))
	}
	if c.skipping || b.ready.slots >= readMessages {
		return readMessages
	}
	messages, bytes := b.store.UnreadSize()
	ahead := readAheadBytes * messages / max(bytes, 1)
	return int(min(max(b.ready.slots, ahead, 1), readMessages))
}

// startRoundUnlocking reads the next batch from disk and schedules it.
func (c *Channel) startRoundUnlocking() {
	b := &c.backlog
	b.acquireDiskUnlocking()
	defer b.releaseDiskLocked()
	c.round = 0
	c.spillUnlocking()
	c.compactUnlocking()

	var reserved int64
	defer func() { b.pressure.endTransfer(reserved) }()
	ready, read, err := c.readBatchUnlocking(c.demandLocked(), func(length int64) bool {
		b.pressure.endTransfer(reserved) // of a corrupt message
		reserved = 0
		if b.pressure.tryTransfer(length) {
			reserved = length
		}
		return reserved == length
	})
	if errors.Is(err, diskqueue.ErrNotAdmitted) {
		c.readAfter = c.env.clock() + int64(transferRetry)
		c.armLocked(c.readAfter)
		return
	}

	c.skipping = len(ready) == 0
	if err != nil {
		if !c.closing {
			c.env.log.Error(err.Error(), "topic", c.topic.name, "channel", c.name)
		}
		c.readAfter = c.env.clock() + int64(readRetry)
		return
	}
	share := read
	if b.onDisk() == 0 { // a short last batch is no reason to reorder messages
		share = readMessages
	}
	share = max(share, c.round) // messages may have been hurried during the read

	// A large message goes first, or each channel with a slow consumer would keep one waiting in memory.
	if b.pressure.isLarge(reserved) && b.pressure.short() {
		c.scheduleLocked(ready, c.round)
		c.round = min(share+len(ready), b.memory.len())
		return
	}
	c.scheduleLocked(ready, share)
}

// readAheadUnlocking appends the next batch from disk to the memory queue.
func (c *Channel) readAheadUnlocking() error {
	b := &c.backlog
	b.acquireDiskUnlocking()
	defer b.releaseDiskLocked()
	ready, _, err := c.readBatchUnlocking(readMessages, nil)
	c.scheduleLocked(ready, b.memory.len())
	c.wakeConsumersLocked(1) // a consumer may have found the disk locked
	return err
}

// readBatchUnlocking reads up to n messages, which stay on disk until they are finished. It returns the messages
// that are ready for delivery and the number read; deferred messages go to the heap. For admit, see
// store.nextIf. The caller holds the disk lock.
func (c *Channel) readBatchUnlocking(n int, admit func(int64) bool) (ready []*Message, read int, err error) {
	c.backlog.beforeRead = c.backlog.onDisk()
	c.mu.Unlock()
	messages, err := c.backlog.store.nextIf(n, admit)
	c.mu.Lock()
	c.backlog.compareWithParkedUnlocking(messages)
	c.backlog.beforeRead = 0
	c.noteReadLocked()
	wall := time.Now().UnixNano()
	ready = messages[:0]
	for _, m := range c.backlog.holdLocked(messages) {
		if m.Attempts > 0 {
			c.backlog.retries.add(m, 0)
		}
		if m.notBefore > wall {
			c.deferUntilLocked(m, c.env.clock()+m.notBefore-wall)
		} else {
			ready = append(ready, m)
		}
	}
	c.compactLaterLocked()
	return ready, len(messages), err
}

// scheduleLocked queues messages behind at most ahead others and ends the round after them.
func (c *Channel) scheduleLocked(messages []*Message, ahead int) {
	memory := &c.backlog.memory
	ahead = min(ahead, memory.len())
	memory.insert(ahead, messages)
	c.round = ahead + len(messages)
	c.wakeConsumersLocked(memory.len())
}

// excessLocked returns how many messages of the memory queue exceed --mem-queue-size or --mem-queue-bytes. It
// assumes that they have the average size.
func (c *Channel) excessLocked() int64 {
	b := &c.backlog
	queued := int64(b.memory.len())
	excess := queued - max(0, c.env.opts.MemQueueSize)
	if excess <= 0 || b.retainsExcessLocked(excess) {
		excess = 0
	}
	if free := b.budget.free(); free < 0 && queued > 0 {
		excess = max(excess, 1+min(-free, writeSizeLimit)/(b.memory.bytes/queued))
	}
	return min(excess, queued)
}

// spillUnlocking moves the excess messages from the tail of the memory queue to the tail of the disk queue.
// Without it, a consumer that requeues every message would load the whole backlog into memory. The caller
// holds the disk lock.
func (c *Channel) spillUnlocking() {
	b := &c.backlog
	excess := c.excessLocked()
	if excess == 0 || b.backendDepthLocked() == 0 || !c.mayRewriteLocked() {
		return
	}

	buffer := min(b.memory.bytes, writeSizeLimit+b.memory.bytes/int64(b.memory.len()))
	if !b.pressure.tryTransfer(buffer) {
		return
	}
	defer b.pressure.endTransfer(buffer)

	var batch []chunk
	for _, p := range b.memory.popLast(int(min(excess, spillMessages))) {
		m := p.single
		if m != nil && m.hasUnreadRewrite { // a second record would be delivered twice
			b.memory.push(p)
			continue
		}
		if m != nil && m.notBefore != 0 && !m.wasScheduled() { // a past deadline needs no write
			m.notBefore = 0
		}
		batch = append(batch, p)
	}
	b.writing = int64(countOf(batch))
	written := c.rewriteUnlocking(batch)
	b.writing = 0
	b.evictedLocked(batch[:written])
	b.memory.pushAll(batch[written:])
	c.wakeConsumersLocked(countOf(batch[written:]))
}
