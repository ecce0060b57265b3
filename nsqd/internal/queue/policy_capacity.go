package queue

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
)

// These errors are wrapped by the refusals of publishes that a policy would refuse again.
var (
	ErrExceedsLimit  = errors.New(wire.ExceedsLimitText)
	ErrExceedsMaxAge = errors.New("delay exceeds the maximum age")
)

const (
	// stalledSend is how long a consumer may be blocked in a write and still count as capacity.
	stalledSend = time.Second

	// capacityRecheck is how often drop-oldest checks a queue that only its ready consumers keep within the
	// limit.
	capacityRecheck = 250 * time.Millisecond
)

// deliverableLocked returns how many of the messages that the limit counts the consumers are ready to
// receive, and the size of all messages that are not deferred. Both include the arriving messages.
func (e *enforcer) deliverableLocked(arriving queueSize) (n int64, ready queueSize) {
	c := e.channel
	hasReadyConsumers := c != nil && e.ready.slots != 0
	delivers := hasReadyConsumers && !c.paused && !c.closing && !c.env.gate.closed()
	if !delivers || e.saturatedLocked() {
		return 0, queueSize{}
	}
	now := c.env.clock()
	for _, co := range c.consumers {
		if co.sending == 0 || now-co.sending < int64(stalledSend) {
			n += co.freeSlots()
		}
	}
	size := e.sizeLocked()
	ready = size.minus(c.deferredSizeLocked()).minus(e.moves.queued).plus(arriving)
	ready.messages -= e.deferredOnDiskLocked(time.Now().UnixNano())
	uncounted := size.messages - e.countedLocked().messages // these are the oldest, so they take the first slots
	return max(0, min(n, ready.messages)-uncounted), ready
}

// refusesLocked reports whether a size that includes the arriving messages exceeds the limit, once the
// consumers have filled their free slots. It assumes that the delivered messages have the average size.
func (e *enforcer) refusesLocked(size, arriving queueSize) bool {
	if !e.rejects.Load() || !e.exceeds(size) {
		return false
	}
	n, ready := e.deliverableLocked(arriving)
	if n == 0 {
		return true
	}
	return e.exceeds(size.minus(queueSize{n, ready.bytes - ready.bytes/ready.messages*(ready.messages-n)}))
}

// sparedLocked returns the part of the queue that drop-oldest leaves for ready consumers. Its bytes are an
// upper bound, so that no message is discarded on an estimate.
func (e *enforcer) sparedLocked() queueSize {
	n, ready := e.deliverableLocked(queueSize{})
	if largest := e.topic.env.opts.MaxMsgSize + int64(frameHeader); n == 0 || (largest > 0 && n <= ready.bytes/largest) {
		return queueSize{n, n * largest}
	}
	return queueSize{n, ready.bytes}
}

// checkPossible refuses a publish with a message that is larger than a destination's max-bytes, or with a
// delay after which every destination would discard it. channels is nil for the topic itself. No mutex is held.
func (t *Topic) checkPossible(channels []*Channel, b *Batch, delay time.Duration) error {
	var buffer [4]*enforcer
	queues := t.appendEnforcers(buffer[:0], channels)
	size := b.queueSize()
	for _, e := range queues {
		if !e.oversized(size.bytes) {
			continue
		}
		var largest int64
		eachMessage(b.chunks, func(m *Message) { largest = max(largest, m.frameSize()) })
		if e.oversized(largest) {
			e.mu.Lock()
			defer e.mu.Unlock()
			return e.refuseOversizedLocked(size, e.oversizedCause(largest), "messages")
		}
	}
	if delay == 0 || slices.ContainsFunc(queues, func(e *enforcer) bool { return !discardsAfter(e.currentPolicy(), delay) }) {
		return nil
	}
	p := queues[0].currentPolicy()
	return fmt.Errorf("%w: policy %s discards the message after %s, before its delay of %s ends",
		ErrExceedsMaxAge, p.Selector, p.MaxAge, delay)
}

// appendEnforcers appends the enforcer of each of the channels, or of the topic and all its channels if channels
// is nil. It appends nil for a queue without one. No mutex is held.
func (t *Topic) appendEnforcers(queues []*enforcer, channels []*Channel) []*enforcer {
	if channels == nil {
		queues = append(queues, t.backlog.enforcer.Load())
		channels = t.sorted()
	}
	for _, c := range channels {
		if c.retention == nil {
			queues = append(queues, c.backlog.enforcer.Load())
		}
	}
	return queues
}

// discardsAfter reports whether the policy discards a message of the given age.
func discardsAfter(p *policy.Policy, age time.Duration) bool {
	return p.DeadLetterTopic == "" && p.Expired(0, int64(age))
}

var noPolicy policy.Policy

// currentPolicy returns the policy without the mutex. It is zero if e is nil or no policy applies.
func (e *enforcer) currentPolicy() *policy.Policy {
	if e != nil {
		if p := e.shared.Load(); p != nil {
			return p
		}
	}
	return &noPolicy
}

// queueSize returns the size of the batch as a limit counts it.
func (b *Batch) queueSize() queueSize {
	return queueSize{int64(b.count), b.size + int64(b.count*frameHeader)}
}

// refuseBatchLocked is refuseOversized for a batch that alone exceeds a reject limit.
func (e *enforcer) refuseBatchLocked(size queueSize) error {
	cause := fmt.Sprintf("%d bytes exceed max-bytes %d", size.bytes, e.policy.MaxBytes)
	if e.policy.Exceeds(size.messages, 0) {
		cause = fmt.Sprintf("%d messages exceed max-depth %d", size.messages, e.policy.MaxDepth)
	}
	return e.refuseOversizedLocked(size, cause, "batches")
}

// refuseOversizedLocked counts a publish that an empty queue could not hold, and returns its error. The queue
// does not count as full, because consuming it would not help. unit is "messages" or "batches".
func (e *enforcer) refuseOversizedLocked(size queueSize, cause, unit string) error {
	e.countLocked(&e.counts.Rejected, int(size.messages), "rejects a publish, because "+cause)
	e.counts.Oversized.Add(int(size.messages), e.counts.Rejected.Last)
	return fmt.Errorf("%w: %s of policy %s on %s; publish smaller %s or raise the limit",
		ErrExceedsLimit, cause, e.policy.Selector, e.describe(), unit)
}
