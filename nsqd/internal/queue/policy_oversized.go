package queue

import (
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/api/policy"
)

// A message is oversized for a queue if it alone exceeds the queue's max-bytes. drop-oldest would empty the
// queue for it in vain. A publish or a move of such a message is refused, so its sender keeps it. If the
// message cannot be refused, a drop-oldest queue discards it on arrival.

// oversized reports whether a message of the size, with its header, exceeds max-bytes. e may be nil. The
// mutex need not be held.
func (e *enforcer) oversized(size int64) bool { return e.currentPolicy().Exceeds(0, size) }

// oversizedCause describes an oversized message for an error or a warning.
func (e *enforcer) oversizedCause(size int64) string {
	return fmt.Sprintf("a message of %d bytes with its header exceeds max-bytes %d", size, e.currentPolicy().MaxBytes)
}

// beforeOversized returns the bodies of a move that precede the first oversized message. The
// error wraps ErrExceedsLimit if none of the bodies can move. channels is nil for the topic itself. No mutex
// is held.
func (d destination) beforeOversized(channels []*Channel, bodies [][]byte) ([][]byte, error) {
	if d.overLimit {
		return bodies, nil
	}
	for _, e := range d.topic.appendEnforcers(nil, channels) {
		switch i := slices.IndexFunc(bodies, func(b []byte) bool { return e.oversized(int64(frameHeader + len(b))) }); {
		case i < 0:
		case i > 0 && !d.likePublish:
			bodies = bodies[:i]
		default:
			return nil, fmt.Errorf("%w: %s of policy %s on %s; raise the limit or delete the message",
				ErrExceedsLimit, e.oversizedCause(int64(frameHeader+len(bodies[i]))), e.currentPolicy().Selector, e.describe())
		}
	}
	return bodies, nil
}

// putFitting passes a batch that the queue cannot refuse to put, without the messages that a drop-oldest
// limit discards on arrival. Those count as dropped unless put fails. mu is not held.
func (q Ref) putFitting(batch []chunk, put func([]chunk) error) error {
	e := q.enforcer.Load()
	if !slices.ContainsFunc(batch, func(ck chunk) bool { return e.dropsOnArrival(int64(ck.size())) }) {
		return put(batch)
	}

	var fitting, oversized []*Message
	for _, p := range batch {
		for _, m := range p.unpacked() {
			if e.dropsOnArrival(m.frameSize()) {
				oversized = append(oversized, m)
			} else {
				fitting = append(fitting, m)
			}
		}
	}

	// The drops come last, because the caller may repeat the whole batch after an error.
	if len(fitting) > 0 {
		if err := put(singles(fitting)); err != nil {
			return err
		}
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if c := q.channel; c != nil {
		c.messages += uint64(len(oversized))
		c.meterAtLocked(c.env.clock(), 0).Published(len(oversized))
	}
	for _, m := range oversized {
		e.dropOnArrivalLocked(m)
	}
	return nil
}

// dropsOnArrival reports whether a message of the size is oversized under a drop-oldest limit. e may be nil.
// The mutex need not be held.
func (e *enforcer) dropsOnArrival(size int64) bool {
	p := e.currentPolicy()
	return p.Overflow == policy.DropOldest && p.Exceeds(0, size)
}

// dropOnArrivalLocked counts and logs an oversized message that was not queued, and finishes it on the replica.
func (e *enforcer) dropOnArrivalLocked(m *Message) {
	e.countLocked(&e.oversizedDrops, 1, "drops message "+m.ID.String()+", because "+e.oversizedCause(m.frameSize()))
	e.counts.Dropped.Add(1, time.Now().Unix())
	e.replication.finished(m.ID)
	e.replication.flush()
	if e.channel != nil {
		e.channel.noteDroppedLocked(1)
		e.channel.meter.Removed(1)
	}
}
