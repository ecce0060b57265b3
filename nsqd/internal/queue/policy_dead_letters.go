package queue

import (
	"errors"
	"math"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/datadir"
)

const (
	// expiryInterval is the shortest pause between the expiry runs of a queue that keeps up.
	expiryInterval = 250 * time.Millisecond

	// fullRetry is the delay before a move to a full dead-letter topic is retried.
	fullRetry = 250 * time.Millisecond

	// maxPendingBytes and maxPending bound the dead letters that wait in a channel's memory. Beyond
	// them, dead letters exceed the size limit of their topic, and delivery waits for them to move.
	maxPendingBytes = 64 << 20
	maxPending      = 100_000
)

// divertLocked takes over a message of a channel that must not be delivered again, and reports whether
// it did. The message is neither queued, deferred nor in flight. wall is the time in Unix nanoseconds.
func (e *enforcer) divertLocked(m *Message, wall int64) bool {
	if !e.policy.Exhausted(m.Attempts) && !e.policy.Expired(m.Timestamp, wall) {
		return false
	}
	if e.policy.DeadLetterTopic == "" {
		e.discardExpiredLocked(m)
		return true
	}
	e.detachLocked(m)
	m.due = 0
	e.recovered.leave(m)
	e.pending.push(chunk{count: 1, single: m})
	if e.saturatedLocked() && e.targetFull {
		e.retryAt = 0
	}
	e.armLocked(e.retryAt)
	return true
}

// policyTakesLocked reports whether retain would report false.
func (c *Channel) policyTakesLocked(m *Message) bool {
	e := c.backlog.enforcer.Load()
	return e != nil && (e.policy.Exhausted(m.Attempts) || e.policy.Expired(m.Timestamp, time.Now().UnixNano()))
}

// retainLocked is called for a message that returns to the channel from a consumer or a deferral. It
// reports false if the policy has taken the message.
func (c *Channel) retainLocked(m *Message) bool {
	e := c.backlog.enforcer.Load()
	if e == nil {
		return true
	}
	if e.divertLocked(m, time.Now().UnixNano()) {
		return false
	}
	e.noteReturningLocked(m)
	return true
}

// noteReturningLocked arms the timer for a message that is about to be queued or deferred again.
func (e *enforcer) noteReturningLocked(m *Message) {
	if e.policy.MaxAge > 0 {
		e.armLocked(m.Timestamp + int64(e.policy.MaxAge))
	}
	if e.dropsOldestLocked() && e.exceeds(e.countedLocked().plus(queueSize{1, m.frameSize()})) {
		e.armLocked(0)
	}
}

// examineHeadUnlocking calls expire and divertHead, if there is memory for their reads.
func (e *enforcer) examineHeadUnlocking() {
	if !e.checkHead && e.policy.MaxAge == 0 {
		return
	}
	e.withHeadMemoryUnlocking(func() {
		e.expireUnlocking()
		e.divertHeadUnlocking()
	})
}

// withHeadMemoryUnlocking calls read if there is memory for a read from the disk queue, and otherwise delays the next run.
func (e *enforcer) withHeadMemoryUnlocking(read func()) {
	size := rewriteCopies * e.averageUnread()
	if !e.pressure.tryTransfer(size) {
		e.readRetryAt = max(e.readRetryAt, time.Now().Add(transferRetry).UnixNano())
		return
	}
	defer e.pressure.endTransfer(size)
	read()
}

// divertHeadUnlocking diverts the messages at the head of the channel that have used their attempts, one
// batch at a time until it finds none. Dead letters that were pending before a restart or failover thus
// need no consumer to move.
func (e *enforcer) divertHeadUnlocking() {
	if !e.checkHead || e.suspendedLocked() || e.saturatedLocked() {
		return
	}
	e.checkHead = false
	if e.pressure.short() && e.pressure.isLarge(e.averageUnread()) { // the head would stay in memory
		return
	}

	var others []*Message
	for _, m := range e.takeOldestUnlocking(readMessages, math.MaxInt64) {
		if e.policy.Exhausted(m.Attempts) && e.divertLocked(m, 0) {
			e.checkHead = true
		} else {
			others = append(others, m)
		}
	}
	e.putBackLocked(others)
}

// saturatedLocked reports whether the pending dead letters have reached their bound.
func (e *enforcer) saturatedLocked() bool {
	return e.pending.len() >= maxPending || e.pending.bytes >= maxPendingBytes ||
		(e.pressure.isLarge(e.pending.bytes) && e.pressure.critical())
}

// takePendingLocked removes and returns the pending dead letters.
func (e *enforcer) takePendingLocked() (messages []*Message) {
	for e.pending.len() > 0 {
		m := e.pending.pop()
		e.recovered.comeBack(m)
		messages = append(messages, m)
	}
	return messages
}

// reconsiderLocked diverts messages again under the current policy, and queues the others.
func (e *enforcer) reconsiderLocked(messages []*Message) {
	var queued []*Message
	wall := time.Now().UnixNano()
	for _, m := range messages {
		e.recovered.comeBack(m)
		if !e.divertLocked(m, wall) {
			queued = append(queued, m)
		}
	}
	e.putBackLocked(queued)
}

func (e *enforcer) discardExpiredLocked(messages ...*Message) {
	e.countRemovedLocked(&e.counts.Expired, len(messages), "discards expired messages")
	e.discardLocked(messages...)
}

// expireUnlocking removes one batch of expired messages from the head of the queue. Messages that the
// dead-letter topic does not accept stay there.
func (e *enforcer) expireUnlocking() {
	p := e.policy
	now := time.Now().UnixNano()
	published, ok := e.oldestPublishedLocked()
	if !ok || !p.Expired(published, now) || e.suspendedLocked() || now < e.retryAt {
		return
	}

	if e.oldestIsOnDiskLocked(now - int64(p.MaxAge)) {
		if !e.awaitsRead {
			e.awaitsRead = true
			e.topic.env.dir.Work().Expiry.Go(e.readExpiredInTurn)
		}
		return
	}

	var to *Topic
	if p.DeadLetterTopic != "" {
		to = e.deadLetterTopicUnlocking()
		if to == nil {
			return
		}
	}

	batch := e.takeOldestUnlocking(moveMessages, now-int64(p.MaxAge))
	switch {
	case len(batch) == 0:
	case e.policy != p || e.suspendedLocked():
		e.putBackLocked(batch)
	case to == nil:
		e.discardExpiredLocked(batch...)
	default:
		_, left, err := e.moveQueuedUnlocking(batch, e.deadLettersLocked(to, p, batch), e.countMovedLocked(p))
		e.putBackLocked(left)
		e.setBlockedLocked(err)
	}
}

// readExpiredInTurn loads one batch of expired messages for the next run. Their move takes no turn, because it shares
// the commits of the publishes, and can wait for the replica.
func (e *enforcer) readExpiredInTurn() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stopped {
		return
	}

	e.reading = true
	e.withHeadMemoryUnlocking(func() {
		limit := time.Now().UnixNano() - int64(e.policy.MaxAge)
		if e.policy.MaxAge > 0 && !e.suspendedLocked() && e.oldestIsOnDiskLocked(limit) {
			e.readOldestUnlocking()
		}
	})
	e.awaitsRead, e.reading = false, false
	e.runEnded.Broadcast()
	e.scheduleLocked()
}

// movePendingUnlocking moves one batch of the pending dead letters.
func (e *enforcer) movePendingUnlocking() {
	if e.pending.len() == 0 || e.suspendedLocked() || time.Now().UnixNano() < e.retryAt {
		return
	}

	copies := rewriteCopies * min(e.pending.bytes, moveBytes+int64(e.pending.at(0).size()))
	if !e.pressure.tryMove(copies) {
		e.mu.Unlock()
		e.pressure.yieldToMoves()
		e.mu.Lock()
		return
	}
	defer e.pressure.endMove(copies)

	p := e.policy
	to := e.deadLetterTopicUnlocking()
	if to == nil {
		return
	}
	overLimit := e.saturatedLocked()
	var batch []*Message
	for size := int64(0); e.pending.len() > 0 && len(batch) < moveMessages && size < moveBytes; {
		m := e.pending.pop()
		batch = append(batch, m)
		size += m.frameSize()
	}
	target := e.deadLettersLocked(to, p, batch)
	target.overLimit = overLimit
	e.sending = len(batch)
	_, left, err := e.moveUnlocking(batch, queueSize{}, target, e.countMovedLocked(p))
	e.sending = 0
	if e.policy != p {
		e.reconsiderLocked(left)
		return
	}
	e.pending.insert(0, left)
	e.setBlockedLocked(err)
	e.channel.wakeForBacklogLocked() // delivery waits while the channel is saturated
}

// deadLetterTopicUnlocking returns the policy's dead-letter topic, and creates it if necessary. It
// returns nil if that fails, or if the policy or the queue has changed meanwhile.
func (e *enforcer) deadLetterTopicUnlocking() *Topic {
	p := e.policy
	e.mu.Unlock()
	to, err := e.topic.table.create(p.DeadLetterTopic, initialPauses{})
	e.mu.Lock()
	if e.policy != p || e.suspendedLocked() {
		return nil
	}
	if err != nil {
		e.setBlockedLocked(err)
	}
	return to
}

// countMovedLocked returns the function that counts the messages that p has moved to the dead-letter topic.
func (e *enforcer) countMovedLocked(p policy.Policy) func([]*Message) {
	return func(moved []*Message) {
		exhausted := 0
		for _, m := range moved {
			if p.Exhausted(m.Attempts) {
				exhausted++
			}
		}
		e.countRemovedLocked(&e.counts.DeadLettered, exhausted, "moves messages to "+p.DeadLetterTopic+" after their last attempt")
		e.countRemovedLocked(&e.counts.Expired, len(moved)-exhausted, "moves expired messages to "+p.DeadLetterTopic)
		e.counts.ExpiredMoved += uint64(len(moved) - exhausted)
		if e.channel != nil {
			e.channel.meter.Exhausted(exhausted)
		}
	}
}

// setBlockedLocked records the result of a move, and delays the next one after an error.
func (e *enforcer) setBlockedLocked(err error) {
	e.targetFull, e.diskFull = errors.Is(err, ErrQueueFull), datadir.IsFull(err)
	if err == nil {
		e.counts.Blocked, e.counts.BlockedSince, e.retryAt = "", 0, 0
		return
	}
	now := time.Now()
	if e.counts.Blocked == "" {
		e.counts.BlockedSince = now.Unix()
		e.countLocked(&e.blocks, 1, "cannot move dead letters, which wait here: "+err.Error())
	}
	e.counts.Blocked = err.Error()
	switch {
	case !e.targetFull:
		e.retryAt = now.Add(readRetry).UnixNano()
	case !e.saturatedLocked():
		e.retryAt = now.Add(fullRetry).UnixNano()
	}
}
