package queue

import (
	"cmp"
	"fmt"

	"nsqraft/nsqd/internal/idset"
)

// This file checks the invariants of topics and channels, which the comments of their counters' types
// state. With the build tag "invariants", a queueMutex runs the checks before it is released, and panics at
// a violation. The checks run very often, so they do not copy a queue's messages.

// checkLocked returns the first violated invariant of the topic, and the number of entries that it visited.
func (t *Topic) checkLocked() (visited int, err error) {
	if err = t.backlog.checkLocked(); err != nil {
		err = fmt.Errorf("topic %s: %w", t.name, err)
	}
	return t.backlog.entriesLocked(), err
}

// checkLocked returns the first violated invariant of the channel, and the number of entries that it
// visited.
func (c *Channel) checkLocked() (visited int, err error) {
	b := &c.backlog
	err = cmp.Or(b.checkLocked(), c.flights.check(), c.deferred.check(), b.ready.check(c.consumers), c.checkWaitsLocked())
	// During I/O and after a close, some messages are only in the variables of the goroutine that writes them.
	if settled := !b.diskInUse && b.moves.active == 0 && !c.closing; err == nil && settled {
		err = c.checkResourcesLocked()
	}
	if err != nil {
		err = fmt.Errorf("channel %s/%s: %w", c.topic.name, c.name, err)
	}
	return b.entriesLocked() + c.flights.count + len(c.deferred.heap) + len(c.consumers), err
}

// entriesLocked returns the number of the backlog's entries that a check visits.
func (b *backlog) entriesLocked() int {
	n := b.memory.chunks + int(b.held.count) + len(b.known)
	if b.store != nil {
		n += b.store.deadlines.Len()
	}
	if e := b.enforcer.Load(); e != nil {
		n += e.pending.chunks
	}
	return n
}

// checkLocked checks the counters that topics and channels have in common.
func (b *backlog) checkLocked() error {
	err := cmp.Or(b.memory.check(), b.held.check(), b.share.Check(), b.rewrites.check(b.known), b.moves.check(), b.recovered.check())
	if e := b.enforcer.Load(); e != nil && err == nil {
		return cmp.Or(e.admitted.check(), e.pending.check())
	}
	return err
}

func (r *ring) check() error {
	var size queueSize
	for i := range r.chunks {
		p := r.at(i)
		if p.single != nil && p.single.unloaded() {
			return fmt.Errorf("queued message %s has no body", p.single.ID)
		}
		size = size.plus(queueSize{int64(p.count), int64(p.size())})
	}
	if counted := (queueSize{int64(r.len()), r.bytes}); counted != size {
		return fmt.Errorf("the memory queue has %+v, but counts %+v", size, counted)
	}
	return nil
}

func (h *held) check() error {
	var unfinished, finished int
	for _, r := range h.from(0) {
		if r.finished {
			finished += r.weight
		} else {
			unfinished += r.weight
		}
	}
	if unfinished != h.unfinished || finished != h.finished {
		return fmt.Errorf("held records weigh %d unfinished and %d finished, but count as %d and %d",
			unfinished, finished, h.unfinished, h.finished)
	}
	if h.releasable != 0 || (h.count > 0 && h.at(h.first).finished) {
		return fmt.Errorf("finished records at the head were not released; %d are releasable", h.releasable)
	}
	return nil
}

func (u *unreadRewrites) check(known map[MessageID]*Message) error {
	var count, obsolete int
	for _, m := range known {
		if m.hasUnreadRewrite {
			count++
			if m.finished {
				obsolete++
			}
		}
	}
	if count != u.count || count != len(u.records) || obsolete != u.obsolete || u.bytes < 0 {
		return fmt.Errorf("%d unread rewrites, of which %d are obsolete, are counted as %+v", count, obsolete, *u)
	}
	return nil
}

func (s queueSize) negative() bool { return s != s.orZero() }

func (o *outgoingMoves) check() error {
	negative := o.active < 0 || o.pauses < 0 || o.queued.negative()
	queuedWithoutMove := o.active == 0 && o.queued != queueSize{}
	if negative || queuedWithoutMove {
		return fmt.Errorf("%d moves with %+v are active, and there are %d pauses", o.active, o.queued, o.pauses)
	}
	return nil
}

func (a *admissions) check() error {
	if a.size.negative() || (a.size.messages == 0 && a.size.bytes != 0) {
		return fmt.Errorf("the admitted publishes have the size %+v", a.size)
	}
	return nil
}

func (r *recovered) check() error {
	if r.size.negative() || r.away.negative() || r.arriving.negative() {
		return fmt.Errorf("the recovered messages have the size %+v, with %+v away and %+v arriving", r.size, r.away, r.arriving)
	}
	return nil
}

func (f *flights) check() error {
	var want flights
	for _, l := range f.lists {
		for m := l.first; m != nil; m = m.next {
			want.tally(m, 1)
			if m.unloaded() && m.ticket == 0 {
				return fmt.Errorf("unloaded message %s has no record", m.ID)
			}
		}
	}
	if want.count != f.count || want.unloaded != f.unloaded || want.bytes != f.bytes {
		return fmt.Errorf("the in-flight messages total %+v, but count as %+v", want, *f)
	}
	return nil
}

func (s *deferredSet) check() error {
	var bytes int64
	for _, m := range s.heap {
		bytes += m.frameSize()
	}
	if bytes != s.bytes {
		return fmt.Errorf("%d bytes of deferred messages are counted as %d", bytes, s.bytes)
	}
	return nil
}

func (r *readiness) check(consumers []*Consumer) error {
	var want readiness
	for _, co := range consumers {
		want.update(co, 0, co.freeSlots())
	}
	if *r != want {
		return fmt.Errorf("the consumers are ready for %+v, but count as %+v", want, *r)
	}
	return nil
}

// checkWaitsLocked checks that the channel lists or counts each waiting consumer once.
func (c *Channel) checkWaitsLocked() error {
	var unlisted [waitCoalesce + 1]int
	for _, co := range c.consumers {
		unlisted[co.waits]++
	}
	for d := range c.idle {
		unlisted[waitMessages] -= len(c.idle[d])
		unlisted[waitWoken] -= c.woken[d]
	}
	unlisted[waitCoalesce] -= len(c.pausing)
	if unlisted[waitMessages] != 0 || unlisted[waitWoken] != 0 || unlisted[waitCoalesce] != 0 {
		return fmt.Errorf("the waiting consumers differ from the channel's lists by %v", unlisted)
	}
	return nil
}

// loadedTotals sums the unfinished messages that are in memory.
type loadedTotals struct {
	count    int
	volatile int64     // see diskspace.Share
	away     queueSize // see recovered
}

func (t *loadedTotals) addMessage(m *Message) {
	t.count++
	if !m.stored() {
		t.volatile += m.diskSize()
	}
	if m.away {
		t.away = t.away.plus(queueSize{1, m.frameSize()})
	}
}

func (t *loadedTotals) addRing(r *ring) {
	for i := range r.chunks {
		if p := r.at(i); p.single != nil {
			t.addMessage(p.single)
		} else {
			t.count += p.count
			t.volatile += p.diskSize()
		}
	}
}

// checkResourcesLocked checks that the message index, the memory-only bytes, the recovered messages and the
// parked records follow the unfinished messages.
func (c *Channel) checkResourcesLocked() error {
	b := &c.backlog
	var loaded loadedTotals
	loaded.addRing(&b.memory)
	for _, l := range c.flights.lists {
		for m := l.first; m != nil; m = m.next {
			loaded.addMessage(m)
		}
	}
	for _, m := range c.deferred.heap {
		loaded.addMessage(m)
	}
	if e := b.enforcer.Load(); e != nil {
		if e.sending > 0 {
			return nil // the enforcer's goroutine has these messages
		}
		loaded.addRing(&e.pending)
	}

	if len(b.known) > loaded.count+b.rewrites.obsolete {
		return fmt.Errorf("%d messages are indexed, but only %d are in memory and %d are obsolete",
			len(b.known), loaded.count, b.rewrites.obsolete)
	}
	if loaded.volatile != b.share.Size() {
		return fmt.Errorf("%d bytes of memory-only messages are counted as %d", loaded.volatile, b.share.Size())
	}
	if loaded.away != b.recovered.away {
		return fmt.Errorf("recovered messages of the size %+v are away, but count as %+v", loaded.away, b.recovered.away)
	}

	if b.store == nil {
		return nil
	}
	return b.checkParkedLocked()
}

// checkParkedLocked checks that the index, the held records and the deadlines agree.
func (b *backlog) checkParkedLocked() error {
	var count, loaded int
	var bytes int64
	for ticket, r := range b.held.from(0) {
		if r.message != nil && r.message.holdsDeadline {
			loaded++
		}
		if !r.parked() {
			continue
		}
		if _, ok := b.parked.Get(ticket); !ok {
			return fmt.Errorf("parked record %d is not in the index", ticket)
		}
		count++
		bytes += int64(4 + b.recordOfLocked(ticket).Length)
	}
	if count != b.parked.Len() || bytes != b.parked.bytes {
		return fmt.Errorf("%d parked records of %d bytes are counted as %d and %d", count, bytes, b.parked.Len(), b.parked.bytes)
	}

	for p := range b.parked.All() {
		if !b.store.deadlines.IsParked(idset.ID(p.Key)) {
			return fmt.Errorf("the deadline of message %x is not marked as parked", p.Key)
		}
	}
	if held, parked := b.store.deadlines.Held(); held != loaded+count || parked != count {
		return fmt.Errorf("%d loaded and %d parked records have deadlines, but count as %d and %d", loaded, count, held-parked, parked)
	}
	return nil
}
