package queue

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/queue/internal/datapath"
)

// ErrQueueFull is wrapped by the error for messages that a policy's size limit refuses.
var ErrQueueFull = errors.New(wire.QueueFullText)

// diskMargin exceeds the error of Ref.size while the disk queue is being read or rewritten.
var diskMargin = queueSize{2 * compactWeight, 2 * datapath.MaxStoredBody}

func (e *enforcer) exceeds(size queueSize) bool { return e.policy.Exceeds(size.messages, size.bytes) }

// exactSizeUnlocking returns the size that the limit counts, which is exact if that decides whether
// adding extra exceeds a limit.
func (e *enforcer) exactSizeUnlocking(extra queueSize) queueSize {
	for {
		switch after := e.countedLocked().plus(extra); {
		case e.diskInUse && e.exceeds(after.plus(diskMargin)):
			e.diskFree.Wait()
		case e.recovered.stale && e.exceeds(after):
			e.recountUnlocking()
		default:
			return e.countedLocked()
		}
	}
}

// admissions tracks the publishes that have passed one queue's size limit and are still in progress.
//
// Invariant: size is not negative, and has no bytes without messages.
type admissions struct {
	size  queueSize
	ended *sync.Cond // uses the queue's mutex; broadcast when a publish ends
}

// begin reserves space for a publish. The caller must call end with the same size.
func (a *admissions) begin(size queueSize) { a.size = a.size.plus(size) }

func (a *admissions) end(size queueSize) {
	a.size = a.size.minus(size)
	a.ended.Broadcast()
}

// awaitEndUnlocking waits until a publish ends, unless none is in progress.
func (a *admissions) awaitEndUnlocking() {
	if a.size.messages > 0 {
		a.ended.Wait()
	}
}

// An admission is the space that one publish has reserved in the queues that have a reject limit.
type admission struct {
	size   queueSize
	queues []*enforcer
}

// release ends the reservation, after the messages were queued or have failed. No mutex is held.
func (a admission) release() {
	for _, e := range a.queues {
		e.mu.Lock()
		e.admitted.end(a.size)
		e.mu.Unlock()
	}
}

// rejecting appends the enforcers with a reject limit among the destinations of a publish: the
// channels, or the topic itself if channels is nil. No mutex is held.
func (t *Topic) rejecting(limited []*enforcer, channels []*Channel) []*enforcer {
	if channels == nil {
		if e := t.backlog.enforcer.Load(); e != nil && e.rejects.Load() {
			limited = append(limited, e)
		}
		channels = t.awaitedChannels()
	}
	for _, c := range channels {
		if e := c.backlog.enforcer.Load(); e != nil && e.rejects.Load() {
			limited = append(limited, e)
		}
	}
	return limited
}

// awaitedChannels returns the channels that will receive the topic's own queue without an operator's
// action. A topic that waits for the registry must not accept messages for a channel that is full.
func (t *Topic) awaitedChannels() (channels []*Channel) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.paused {
		for _, c := range t.channels {
			channels = append(channels, c)
		}
	}
	return channels
}

// admitSize is admitArrival for moved messages. The error wraps ErrQueueFull.
func admitSize(queues []*enforcer, size queueSize, counted bool) (admission, error) {
	return admitArrival(queues, arrival{size: size, counted: counted})
}

// An arrival describes the messages that ask for space in a queue.
type arrival struct {
	size      queueSize
	deferred  bool // no consumer can receive them now
	counted   bool // each full queue counts them as rejected
	published bool // the error wraps ErrExceedsLimit if they alone exceed the limit
}

// admitArrival reserves space for messages in all of the queues, or in none. The error wraps ErrQueueFull or
// ErrExceedsLimit. No mutex is held.
func admitArrival(queues []*enforcer, a arrival) (admission, error) {
	size, ready := a.size, a.size
	if a.deferred {
		ready = queueSize{}
	}

	for {
		var contended *enforcer
		var err error
		reserved := 0
		for i, e := range queues {
			e.mu.Lock()
			switch after := e.exactSizeUnlocking(size.plus(e.admitted.size)).plus(size); {
			case e.refusesLocked(after, ready):
				if refusal := e.refuseLocked(a, after); !errors.Is(err, ErrExceedsLimit) {
					err = refusal
				}
			case e.admitted.size.messages > 0 && e.refusesLocked(after.plus(e.admitted.size), ready):
				contended = e
			case i == reserved:
				e.admitted.begin(size)
				reserved++
			}
			e.mu.Unlock()
		}

		granted := admission{size, queues[:reserved]}
		if reserved == len(queues) {
			return granted, nil
		}
		granted.release()
		if err != nil {
			return admission{}, err
		}

		// A publish in progress may already be part of the size, or may fail. Its outcome decides.
		contended.mu.Lock()
		contended.admitted.awaitEndUnlocking()
		contended.mu.Unlock()
	}
}

// refuseLocked counts an arrival that would bring the queue to the given size, and returns its error.
func (e *enforcer) refuseLocked(a arrival, after queueSize) error {
	if a.published && e.exceeds(a.size) {
		return e.refuseBatchLocked(a.size)
	}
	if a.counted {
		e.refused = a.size
		e.countLocked(&e.counts.Rejected, int(a.size.messages), "rejects publishes, because the queue is full")
		e.counts.LastFull = e.counts.Rejected.Last
	}
	return e.fullErrorLocked(after)
}

// fullErrorLocked names the limit that the given size exceeds.
func (e *enforcer) fullErrorLocked(size queueSize) error {
	limit := fmt.Sprintf("max-bytes %d", e.policy.MaxBytes)
	if e.policy.Exceeds(size.messages, 0) {
		limit = fmt.Sprintf("max-depth %d", e.policy.MaxDepth)
	}
	return fmt.Errorf("%w: %s would exceed %s of policy %s", ErrQueueFull, e.describe(), limit, e.policy.Selector)
}

// fullLocked reports whether the last publish was rejected and would be again. A move that no queue
// of this limit could hold counts only while it recurs.
func (e *enforcer) fullLocked(size queueSize) bool {
	if e.refused.messages == 0 || !e.exceeds(size.plus(e.refused)) {
		return false
	}
	return !e.exceeds(e.refused) || e.counts.Rejected.Recent(time.Now().Unix())
}

// dropsOldestLocked reports whether the queue has a drop-oldest limit.
func (e *enforcer) dropsOldestLocked() bool { return e.policy.Overflow == policy.DropOldest }

// overLimitLocked reports whether the queue exceeds a drop-oldest limit.
func (e *enforcer) overLimitLocked() bool {
	return e.dropsOldestLocked() && e.exceeds(e.countedLocked().minus(e.moves.queued))
}

// overflowsLocked reports whether the queue exceeds a drop-oldest limit by more than its consumers are ready
// to receive.
func (e *enforcer) overflowsLocked() bool {
	return e.overLimitLocked() && e.exceeds(e.countedLocked().minus(e.moves.queued).minus(e.sparedLocked()))
}

// armForOverflowLocked arms the timer if the queue exceeds a drop-oldest limit. Ready consumers may leave or
// stall, so the queue is checked again even if they have room for the excess.
func (e *enforcer) armForOverflowLocked(earliest int64) {
	if e.overflowsLocked() {
		e.armLocked(earliest)
	} else if e.overLimitLocked() {
		e.armLocked(max(earliest, time.Now().Add(capacityRecheck).UnixNano()))
	}
}

// dropOldestUnlocking discards about n messages at most while the queue exceeds a drop-oldest limit, and
// leaves the rest to run.
func (e *enforcer) dropOldestUnlocking(n int) {
	for n > 0 && e.overflowsLocked() {
		size := e.exactSizeUnlocking(queueSize{}).minus(e.moves.queued)
		if e.suspendedLocked() || !e.overflowsLocked() {
			break
		}

		// The oldest message must be in memory to be dropped. Reads count towards n, which bounds the work.
		e.memory.sortByAge()
		if c := e.channel; c != nil && c.oldestIsParkedLocked() {
			n -= readMessages / 2
			if !c.unparkOldestUnlocking() {
				e.readRetryAt = time.Now().Add(readRetry).UnixNano()
				break
			}
			continue
		}
		if e.oldestIsOnDiskLocked(e.deferredPublishedLocked()) {
			n -= readMessages / 2
			if !e.readOldestUnlocking() { // a read may yield only deferred messages
				break
			}
			continue
		}

		var buffer [16]*Message
		dropped := buffer[:0]
		spared := e.sparedLocked()
		for len(dropped) < n && e.exceeds(size.minus(spared)) {
			m := e.popOldestOrDeferredLocked()
			if m == nil {
				break
			}
			dropped = append(dropped, m)
			if e.recovered.size.messages == 0 || !e.recovered.includes(m.ID) {
				size = size.minus(queueSize{1, m.frameSize()})
			}
		}
		if len(dropped) == 0 {
			break
		}

		n -= len(dropped)
		e.countRemovedLocked(&e.counts.Dropped, len(dropped), "drops the oldest messages, because the queue is full")
		e.discardLocked(dropped...)
	}
	e.armForOverflowLocked(0)
}

// deferredPublishedLocked returns the publish time of the oldest deferred message in memory, or
// math.MaxInt64 if there is none.
func (e *enforcer) deferredPublishedLocked() int64 {
	if c := e.channel; c != nil && len(c.deferred.heap) > 0 {
		return c.deferred.oldest().Timestamp
	}
	return math.MaxInt64
}

// popOldestOrDeferredLocked removes the oldest message, whether it is ready or deferred. It returns nil if
// that requires reading the disk. The memory queue is sorted.
func (e *enforcer) popOldestOrDeferredLocked() *Message {
	e.memory.settleHead()
	if c := e.channel; c != nil && c.oldestIsParkedLocked() {
		return nil
	}
	limit := e.deferredPublishedLocked()
	if m := e.popOldestLocked(limit); m != nil || limit == math.MaxInt64 || e.oldestIsOnDiskLocked(limit) {
		return m
	}
	return e.channel.deferred.popOldest()
}

// retainedWeight is the weight of the messages that a drop-oldest channel keeps in memory beyond
// --mem-queue-size before it spills any. A spilled message is not dropped until it reaches the head of the
// disk queue.
const retainedWeight = 4096

// retainsExcessLocked reports whether n messages beyond --mem-queue-size stay in memory. It assumes that they
// have the average size.
func (b *backlog) retainsExcessLocked(n int64) bool {
	e := b.enforcer.Load()
	return e != nil && e.dropsOldestLocked() && weightOf(int(n), b.memory.bytes/int64(b.memory.len())*n) <= retainedWeight
}
