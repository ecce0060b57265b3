package queue

import (
	"errors"
	"math"
	"time"

	"nsqraft/internal/policy"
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

// divert takes over a message of a channel that must not be delivered again, and reports whether it
// did. The message is neither queued, deferred nor in flight. wall is the time in Unix nanoseconds. mu
// is held.
func (e *enforcer) divert(m *Message, wall int64) bool {
	if !e.policy.Exhausted(m.Attempts) && !e.policy.Expired(m.Timestamp, wall) {
		return false
	}
	if e.policy.DeadLetterTopic == "" {
		e.discardExpired(m)
		return true
	}
	m.detachBody()
	m.due = 0
	e.recovered.leave(m)
	if e.pending.push(chunk{count: 1, single: m}); e.saturated() && e.targetFull {
		e.retryAt = 0
	}
	e.arm(e.retryAt)
	return true
}

// retain is called for a message that returns to the channel from a consumer or a deferral. It reports
// false if the policy has taken the message. mu is held.
func (c *Channel) retain(m *Message) bool {
	e := c.backlog.enforcer.Load()
	if e == nil {
		return true
	}
	if e.divert(m, time.Now().UnixNano()) {
		return false
	}
	e.noteReturning(m)
	return true
}

// noteReturning arms the timer for a message that is about to be queued or deferred again. mu is held.
func (e *enforcer) noteReturning(m *Message) {
	if e.policy.MaxAge > 0 {
		e.arm(m.Timestamp + int64(e.policy.MaxAge))
	}
	if e.dropsOldest() && e.exceeds(e.counted().plus(queueSize{1, m.frameSize()})) {
		e.arm(0)
	}
}

// divertHead diverts the messages at the head of the channel that have used their attempts, one batch at
// a time until it finds none. Dead letters that were pending before a restart or failover thus need no
// consumer to move. mu is held, and released during I/O.
func (e *enforcer) divertHead() {
	if !e.checkHead || e.suspended() || e.saturated() {
		return
	}
	e.checkHead = false
	var others []*Message
	for _, m := range e.takeOldest(readMessages, math.MaxInt64) {
		if e.policy.Exhausted(m.Attempts) && e.divert(m, 0) {
			e.checkHead = true
		} else {
			others = append(others, m)
		}
	}
	e.putBack(others)
}

// saturated reports whether the pending dead letters have reached their bound. mu is held.
func (e *enforcer) saturated() bool {
	return e.pending.len() >= maxPending || e.pending.bytes >= maxPendingBytes
}

// takePending removes and returns the pending dead letters. mu is held.
func (e *enforcer) takePending() (messages []*Message) {
	for e.pending.len() > 0 {
		m := e.pending.pop()
		e.recovered.comeBack(m)
		messages = append(messages, m)
	}
	return messages
}

// reconsider diverts messages again under the current policy, and queues the others. mu is held.
func (e *enforcer) reconsider(messages []*Message) {
	var queued []*Message
	wall := time.Now().UnixNano()
	for _, m := range messages {
		if e.recovered.comeBack(m); !e.divert(m, wall) {
			queued = append(queued, m)
		}
	}
	e.putBack(queued)
}

func (e *enforcer) discardExpired(messages ...*Message) {
	e.count(&e.counts.Expired, len(messages), "discards expired messages")
	e.discard(messages...)
}

// expire removes one batch of expired messages from the head of the queue. Messages that the dead-letter
// topic does not accept stay there. mu is held, and released during I/O.
func (e *enforcer) expire() {
	p, now := e.policy, time.Now().UnixNano()
	published, ok := e.oldestPublished()
	if !ok || !p.Expired(published, now) || e.suspended() || now < e.retryAt {
		return
	}
	var to *Topic
	if p.DeadLetterTopic != "" {
		if to = e.deadLetterTopic(); to == nil {
			return
		}
	}
	batch := e.takeOldest(moveMessages, now-int64(p.MaxAge))
	switch {
	case len(batch) == 0:
	case e.policy != p || e.suspended():
		e.putBack(batch)
	case to == nil:
		e.discardExpired(batch...)
	default:
		_, left, err := e.moveQueued(batch, destination{topic: to}, e.countMoved(p))
		e.putBack(left)
		e.setBlocked(err)
	}
}

// movePending moves one batch of the pending dead letters. mu is held, and released during I/O.
func (e *enforcer) movePending() {
	if e.pending.len() == 0 || e.suspended() || time.Now().UnixNano() < e.retryAt {
		return
	}
	p, to := e.policy, e.deadLetterTopic()
	if to == nil {
		return
	}
	target := destination{topic: to, overLimit: e.saturated()}
	var batch []*Message
	for size := int64(0); e.pending.len() > 0 && len(batch) < moveMessages && size < moveBytes; {
		m := e.pending.pop()
		batch, size = append(batch, m), size+m.frameSize()
	}
	e.sending = len(batch)
	_, left, err := e.move(batch, target, e.countMoved(p))
	e.sending = 0
	if e.policy != p {
		e.reconsider(left)
		return
	}
	e.pending.insert(0, left)
	e.setBlocked(err)
	if target.overLimit {
		e.channel.wakeForBacklog()
	}
}

// deadLetterTopic returns the policy's dead-letter topic, and creates it if necessary. It returns nil
// if that fails, or if the policy or the queue has changed meanwhile. mu is held, and released during I/O.
func (e *enforcer) deadLetterTopic() *Topic {
	p := e.policy
	e.mu.Unlock()
	to, err := e.topic.table.create(p.DeadLetterTopic, false)
	e.mu.Lock()
	if e.policy != p || e.suspended() {
		return nil
	}
	if err != nil {
		e.setBlocked(err)
	}
	return to
}

// countMoved returns the function that counts the messages that p has moved to the dead-letter topic.
func (e *enforcer) countMoved(p policy.Policy) func([]*Message) {
	return func(moved []*Message) {
		exhausted := 0
		for _, m := range moved {
			if p.Exhausted(m.Attempts) {
				exhausted++
			}
		}
		e.count(&e.counts.DeadLettered, exhausted, "moves messages to "+p.DeadLetterTopic+" after their last attempt")
		e.count(&e.counts.Expired, len(moved)-exhausted, "moves expired messages to "+p.DeadLetterTopic)
		e.counts.ExpiredMoved += uint64(len(moved) - exhausted)
	}
}

// setBlocked records the result of a move, and delays the next one after an error. mu is held.
func (e *enforcer) setBlocked(err error) {
	if e.targetFull = errors.Is(err, ErrQueueFull); err == nil {
		e.counts.Blocked, e.counts.BlockedSince, e.retryAt = "", 0, 0
		return
	}
	now := time.Now()
	if e.counts.Blocked == "" {
		e.counts.BlockedSince = now.Unix()
		e.count(&e.blocks, 1, "cannot move dead letters, which wait here: "+err.Error())
	}
	e.counts.Blocked = err.Error()
	switch {
	case !e.targetFull:
		e.retryAt = now.Add(readRetry).UnixNano()
	case !e.saturated():
		e.retryAt = now.Add(fullRetry).UnixNano()
	}
}
