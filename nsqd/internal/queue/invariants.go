package queue

import (
	"cmp"
	"fmt"
	"slices"
)

// This file states the invariants of topics and channels. With the build tag "invariants", a queueMutex
// checks them before it is released, and panics at a violation.

// checkLocked returns the first violated invariant of the topic, and the number of entries that it visited.
func (t *Topic) checkLocked() (visited int, err error) {
	if err = t.backlog.checkLocked(); err != nil {
		err = fmt.Errorf("topic %s: %w", t.name, err)
	}
	return t.backlog.memory.chunks, err
}

// checkLocked returns the first violated invariant of the channel, and the number of entries that it
// visited.
func (c *Channel) checkLocked() (visited int, err error) {
	b := &c.backlog
	err = cmp.Or(b.checkLocked(), c.checkCountersLocked())
	// During I/O and after a close, some messages are only in the variables of the goroutine that writes them.
	if settled := !b.diskInUse && b.moves == 0 && !c.closing; err == nil && settled {
		err = c.checkResourcesLocked()
	}
	if err != nil {
		err = fmt.Errorf("channel %s/%s: %w", c.topic.name, c.name, err)
	}
	visited = b.memory.chunks + c.flights.count + len(c.deferred) + len(c.consumers) + int(b.held.count)
	if b.store != nil {
		visited += b.store.deadlines.len()
	}
	return visited, err
}

// checkLocked checks the counters of the memory queue, and the backlog's share of the disk reserve.
func (b *backlog) checkLocked() error {
	var size queueSize
	for _, p := range b.memory.all() {
		size = size.plus(queueSize{int64(p.count), int64(p.size())})
	}
	if counted := (queueSize{int64(b.memory.len()), b.memory.bytes}); counted != size {
		return fmt.Errorf("the memory queue has %+v, but counts %+v", size, counted)
	}
	need := b.volatileBytes
	if need > 0 {
		need += queueOverhead
	}
	if b.store != nil && b.reservedBytes != need {
		return fmt.Errorf("%d bytes of disk space are reserved, want %d", b.reservedBytes, need)
	}
	return nil
}

// checkCountersLocked checks the counters of in-flight messages, deferred messages and ready consumers.
func (c *Channel) checkCountersLocked() error {
	if n := len(c.flights.all()); n != c.flights.count {
		return fmt.Errorf("%d in-flight messages are counted as %d", n, c.flights.count)
	}
	var deferredBytes, free int64
	for _, m := range c.deferred {
		deferredBytes += m.frameSize()
	}
	if deferredBytes != c.deferredBytes {
		return fmt.Errorf("%d bytes of deferred messages are counted as %d", deferredBytes, c.deferredBytes)
	}
	for _, co := range c.consumers {
		free += co.freeSlots()
	}
	if free != c.backlog.readyCount {
		return fmt.Errorf("the consumers are ready for %d messages, which are counted as %d", free, c.backlog.readyCount)
	}
	return nil
}

// checkResourcesLocked checks that the message index, the memory-only bytes and the parked records follow
// the unfinished messages.
func (c *Channel) checkResourcesLocked() error {
	b := &c.backlog
	loaded := slices.Concat(b.memory.all(), singles(c.flights.all()), singles(c.deferred))
	if e := b.enforcer.Load(); e != nil {
		if e.sending > 0 {
			return nil // the enforcer's goroutine has these messages
		}
		loaded = append(loaded, e.pending.all()...)
	}
	if len(b.known) > countOf(loaded)+b.obsoleteCopies {
		return fmt.Errorf("%d messages are indexed, but only %d are in memory and %d are obsolete", len(b.known), countOf(loaded), b.obsoleteCopies)
	}
	if size := volatileSize(loaded); size != b.volatileBytes {
		return fmt.Errorf("%d bytes of memory-only messages are counted as %d", size, b.volatileBytes)
	}
	if b.store == nil {
		return nil
	}
	return b.checkParkedLocked()
}

// checkParkedLocked checks that the index, the held records and the deadlines agree on the parked messages.
func (b *backlog) checkParkedLocked() error {
	var count int
	var bytes int64
	for ticket, r := range b.held.from(0) {
		if !r.parked() {
			continue
		}
		if _, ok := b.parked.get(ticket); !ok {
			return fmt.Errorf("parked record %d is not in the index", ticket)
		}
		count, bytes = count+1, bytes+int64(4+b.recordOfLocked(ticket).Length)
	}
	if count != b.parked.count || bytes != b.parkedBytes {
		return fmt.Errorf("%d parked records of %d bytes are counted as %d and %d", count, bytes, b.parked.count, b.parkedBytes)
	}
	keys := make(map[uint64]bool)
	for p := range b.parked.all() {
		keys[p.key] = true
	}
	b.store.deadlines.mu.Lock()
	defer b.store.deadlines.mu.Unlock()
	for key, until := range b.store.deadlines.byID.all() {
		if keys[key] != (until < 0) {
			return fmt.Errorf("message %x has the deadline %d, and parked is %v", key, until, keys[key])
		}
	}
	return nil
}
