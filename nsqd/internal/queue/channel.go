package queue

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
)

var errTooMany = errors.New("too many consumers")

// A Channel delivers each of its messages to one subscribed consumer, and delivers it again if that
// consumer does not finish it in time.
//
// A message is either queued (in memory or on disk), deferred, in flight or finished. Consumers
// pull messages with take, so the channel needs no goroutine. An idle channel has no timer either.
type Channel struct {
	// Read-only.
	name      string
	topic     *Topic
	env       *queueEnv
	ephemeral bool
	display   bool // it belongs to a tool that displays messages; see topic_viewers.go

	retention *retention // not nil if the channel holds its topic's retained messages; see topic_retention.go

	// listedFrom is the first version of nsqd.dat that lists the channel. It is set before the topic
	// has the channel.
	listedFrom int64

	// copied is set while the channel exists only because the registry lists it; see
	// topic_subscription.go. It is guarded by the topic's mutex.
	copied bool

	// These are guarded by the topic's mutex; see topic_backfill.go.
	backfilling    bool // the channel may lack retained messages
	awaitsSnapshot bool // its backfill will include all messages that are retained now
	isLate         bool // it was created after the first retained messages, and is owed them

	// viewer is set once the channel has been a viewer of its topic. It is guarded by the topic's mutex.
	viewer *viewer

	awaitsCompaction atomic.Bool // see requestCompactionLocked

	mu        queueMutex
	backlog   backlog
	flights   flights
	deferred  deferredSet
	consumers []*Consumer                // subscribed
	idle      [elsewhere + 1][]*Consumer // consumers waiting for messages, by distance, longest wait first
	woken     [elsewhere + 1]int         // consumers that have left idle and not called take yet, by distance
	pausing   []*Consumer                // consumers that coalesce a write, longest wait first
	paused    bool
	pausedAt  pauseStart
	unparking bool // unparkOnTimer waits for the disk or uses it
	closing   bool
	deleted   bool
	timer     *time.Timer
	armed     int64 // when the timer fires, by queueEnv.clock; 0 if it is not armed
	fired     int64 // when the timer last fired, by queueEnv.clock
	latency   *latency
	meter     *progress.Meter // nil until the first event; see meterAt
	metered   int64           // see notePublished

	lastUse int64 // by queueEnv.clock; see policy_idle.go

	round        int   // deliveries left in the current round; see channel_rounds.go
	skipping     bool  // the last round read only deferred or finished messages
	readAfter    int64 // earliest retry of a failed or refused disk read, by queueEnv.clock
	unparkAfter  int64 // earliest retry of parked messages that lacked memory, by queueEnv.clock
	rewriteAfter int64 // earliest retry of a failed rewrite, by queueEnv.clock

	messages, finished, dropped    uint64
	requeues, timeouts             uint64
	zoneLocal, regionLocal, global uint64
}

func newChannel(t *Topic, name string, paused bool, r *retention) (*Channel, error) {
	c := &Channel{
		name:      name,
		topic:     t,
		env:       t.env,
		ephemeral: wire.Ephemeral(name) && r == nil,
		retention: r,
		display:   wire.DisplayChannel(name),
		paused:    paused,
		pausedAt:  pauseStart(0).after(paused),
		lastUse:   t.env.clock(),
		latency:   newLatency(t.env.opts),
	}

	var s *store
	if !c.ephemeral {
		var err error
		if s, err = t.env.openStore(t.name+":"+name, nil); err != nil {
			return nil, err
		}
	}

	checkOnUnlock(&c.mu, c.checkLocked)
	c.backlog.init(&c.mu, s, t.env.memoryFor(s))
	t.env.probe.configure(&c.backlog)
	c.backlog.limitMemory(t.env, c)
	c.backlog.borrowed = borrowed{lender: t}
	c.backlog.recovered.inheritFrom(&t.backlog.recovered)
	c.backlog.known = make(map[MessageID]*Message)
	if s != nil && !t.ephemeral {
		c.backlog.replication = queueLog{log: t.env.replication, queue: s.name}
		c.backlog.source = t.backlog.store
	}

	// This is last, because restored messages use all of the above.
	if s != nil {
		c.openState()
	}
	return c, nil
}

// put is enqueue for messages from another queue, which the channel cannot refuse; see putFitting. toDisk
// means that a durable channel must write them all to disk.
func (c *Channel) put(batch []chunk, toDisk bool) error {
	place := memoryFirst
	if toDisk {
		place = movedOnDisk
	}
	return c.Ref().putFitting(batch, func(fitting []chunk) error {
		_, err := c.enqueue(fitting, place)
		return err
	})
}

// enqueue queues a batch, and reports whether the channel keeps a reference to any of the messages. After an error,
// none of the batch is queued.
func (c *Channel) enqueue(batch []chunk, place placement) (kept bool, err error) {
	if c.retention != nil {
		return c.retention.enqueue(c, batch, place), nil
	}
	return c.enqueueOrFail(batch, place)
}

// enqueueOrFail is enqueue without the rules for retained messages.
func (c *Channel) enqueueOrFail(batch []chunk, place placement) (kept bool, err error) {
	if place == memoryFirst && c.putInMemory(batch) {
		return true, nil
	}

	now, wall := c.env.clock(), time.Now().UnixNano()
	all := batch
	batch, later := splitDeferred(all, wall)
	var inMemory []chunk
	switch {
	case c.backlog.claimDeferred(later, place):
		inMemory, err = c.backlog.put(batch, place)
	case c.ephemeral:
		batch, later = all, nil
	default: // they are deferred when they are read
		batch, later = all, nil
		err = c.backlog.putOnDisk(batch, place)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.backlog.budget.release(later)
	if err != nil {
		if c.deleted {
			return false, nil // the messages would have been deleted anyway
		}
		return false, err
	}

	// The channel may have been deleted during the write.
	c.messages += uint64(len(later))
	if c.deleted {
		c.backlog.endPutLocked(inMemory)
	} else {
		c.backlog.commitPutLocked(inMemory)
		c.backlog.share.Add(diskSize(later))
		for _, p := range later {
			c.deferUntilLocked(p.single, now+p.single.notBefore-wall)
		}
	}

	c.countQueuedLocked(batch, countOf(batch))
	c.meter.Published(len(later))
	if c.ephemeral {
		c.noteDroppedLocked(countOf(batch) - countOf(inMemory))
	}
	c.backlog.enforceUnlocking(all)
	return len(inMemory)+len(later) > 0, nil
}

// putNew is enqueue for newly published messages.
func (c *Channel) putNew(batch []chunk, place placement) (kept bool, err error) {
	if kept, err = c.enqueue(batch, place); err != nil {
		c.backlog.replication.withdraw(batch)
	}
	return kept, err
}

// putInMemory is the fast path of put, for a batch of packed, and therefore not deferred, messages
// that all fit in memory. It reports whether it queued the batch.
func (c *Channel) putInMemory(batch []chunk) bool {
	n := 0
	for i := range batch {
		if batch[i].single != nil {
			return false
		}
		n += batch[i].count
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deleted || c.backlog.freeSlotsLocked() < n || !c.backlog.claimLocked(batch) {
		return false
	}
	c.backlog.memory.pushAll(batch)
	c.backlog.budget.release(batch)
	c.backlog.share.Add(diskSize(batch))
	c.countQueuedLocked(batch, n)
	c.backlog.enforceUnlocking(batch)
	return true
}

// countQueuedLocked counts n newly queued messages and wakes consumers for them. For batch, see
// notePublished.
func (c *Channel) countQueuedLocked(batch []chunk, n int) {
	c.messages += uint64(n)
	c.notePublishedLocked(batch, n)
	if c.backlog.memory.chunks > packAfter && !c.topic.packer.backlogged.Load() {
		c.topic.packer.backlogged.Store(true)
	}
	c.wakeConsumersLocked(n)
}

// splitDeferred separates the messages that are deferred beyond wall, in Unix nanoseconds, from the
// others.
func splitDeferred(batch []chunk, wall int64) (now, later []chunk) {
	isLater := func(ck chunk) bool { return ck.single != nil && ck.single.notBefore > wall }
	if !slices.ContainsFunc(batch, isLater) {
		return batch, nil
	}
	for _, p := range batch {
		if isLater(p) {
			later = append(later, p)
		} else {
			now = append(now, p)
		}
	}
	return now, later
}

// deferUntilLocked defers the message until due, by queueEnv.clock. It may park the message, so the
// caller must not use m afterwards.
func (c *Channel) deferUntilLocked(m *Message, due int64) {
	m.due = due
	if c.shouldParkLocked(m) {
		c.parkLocked(m)
	} else {
		c.pushDeferredLocked(m)
	}
}

// pushDeferredLocked keeps the message in memory until m.due.
func (c *Channel) pushDeferredLocked(m *Message) {
	c.backlog.detachLocked(m)
	c.deferred.push(m)
	c.armForDeferredLocked(m.due)
}

// armLocked makes the timer fire at due, by queueEnv.clock, unless it already fires earlier.
func (c *Channel) armLocked(due int64) {
	if c.closing || (c.armed != 0 && c.armed <= due) {
		return
	}
	c.armed = due
	d := time.Duration(max(0, due-c.env.clock()))
	if c.timer == nil {
		c.timer = time.AfterFunc(d, c.onTimer)
		return
	}
	c.timer.Reset(d)
}

// onTimer is the timer's callback. It requeues the in-flight messages that have timed out and the
// deferred messages that are due, requests compaction and stores borrowed messages.
func (c *Channel) onTimer() {
	c.env.pressure.refresh()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return
	}
	now := c.env.clock()
	c.armed = 0
	c.fired = now

	for _, l := range c.flights.lists {
		for m := l.first; m != nil && m.due <= now; m = l.first {
			if !m.awaitsAnswer() {
				c.endRequeuePauseLocked(m)
				continue
			}
			c.noteTimeoutLocked(m, now)
			c.countTimeoutLocked(m)
			c.endFlightLocked(m)
			c.backlog.returnedLocked(m, 0)
			c.timeouts++
			c.giveBackLocked(m, 0)
		}
		if l.first != nil {
			c.armLocked(l.first.due)
		}
	}

	for m := c.deferred.popDue(now); m != nil; m = c.deferred.popDue(now) {
		if c.retainLocked(m) {
			c.backlog.pushBackLocked(m)
		}
	}
	if len(c.deferred.heap) > 0 {
		c.armForDeferredLocked(c.deferred.heap[0].due)
	}

	// Consumers are woken first, because the remaining steps may wait for the disk.
	c.wakeForBacklogLocked()
	c.requestCompactionLocked()
	c.storeBorrowedOnTimerUnlocking()
	c.unparkOnTimerUnlocking()
}

// subscribe adds a consumer. It fails if the channel already has limit consumers; 0 means no limit.
func (c *Channel) subscribe(co *Consumer, limit int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return ErrClosing
	}
	if limit > 0 && len(c.consumers) >= limit {
		return fmt.Errorf("%w: %d", errTooMany, limit)
	}
	c.consumers = append(c.consumers, co)
	co.flightList = c.flights.join(co.timeout)
	co.channel = c
	co.distance = c.env.distance(co)
	co.subscribed = c.env.clock()
	c.noteServiceLocked()
	return nil
}

// unsubscribe removes a consumer. Its messages stay in flight until they time out. An ephemeral
// channel is deleted when its last consumer leaves.
func (c *Channel) unsubscribe(co *Consumer) {
	c.mu.Lock()
	i := slices.Index(c.consumers, co)
	if i < 0 {
		c.mu.Unlock()
		return
	}
	c.consumers = slices.Delete(c.consumers, i, i+1)
	c.endWaitLocked(co)
	co.unsubscribed = true
	c.env.pressure.endSend(co)
	c.noteDepartureLocked(co)
	c.setCountsLocked(co, 0, co.inFlight)
	c.shortenRequeuePausesLocked(co)
	c.flights.leave(co.flightList)
	c.wakeForBacklogLocked() // this consumer may have been woken for a message that another must now take
	last := c.ephemeral && len(c.consumers) == 0 && !c.closing
	c.mu.Unlock()
	if last {
		c.topic.deleteIfUnused(c)
	}
}

// closeUnused marks the channel as closing unless it has consumers, and reports whether it did.
func (c *Channel) closeUnused() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.consumers) > 0 {
		return false
	}
	c.closing = true
	return true
}

// setReady sets how many messages the consumer may have in flight.
func (c *Channel) setReady(co *Consumer, n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setCountsLocked(co, n, co.inFlight)
	c.shortenRequeuePausesLocked(co)
	if co.waits == waitReady || co.waits == waitCoalesce {
		c.wakeLocked(co)
	}
}

// SetPaused pauses or resumes delivery to consumers, and saves the setting in nsqd.dat.
func (c *Channel) SetPaused(paused bool) error {
	c.topic.mu.Lock()
	c.topic.subscription.PauseChanging(c.name)
	c.topic.mu.Unlock()
	c.mu.Lock()
	c.paused, c.pausedAt = paused, c.pausedAt.after(paused)
	c.topic.noteUnsaved(c.name)
	c.noteServiceLocked()
	c.wakeForBacklogLocked()
	c.mu.Unlock()
	c.topic.mu.Lock()
	c.topic.reportQueueLocked(c)
	c.topic.mu.Unlock()
	return c.topic.persistSetting(c.name)
}

// Empty drops all queued, deferred and in-flight messages.
func (c *Channel) Empty() error {
	c.cancelBackfill()
	defer c.backlog.replication.save()
	return c.empty()
}

// empty is Empty without saving the replication log.
func (c *Channel) empty() error {
	if !c.ephemeral {
		defer c.topic.excludePuts()()
	}
	err := c.backlog.empty(c.dropUnqueuedLocked)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeForBacklogLocked() // a consumer may have found the disk locked
	c.topic.wakePump()
	return err
}

// dropUnqueuedLocked counts all messages as dropped, and drops the deferred and in-flight ones.
func (c *Channel) dropUnqueuedLocked() {
	c.backlog.recallPendingLocked()
	c.noteDroppedLocked(int(c.Ref().countAllLocked()))
	c.deferred.takeAll()
	c.round = 0
	for _, m := range c.flights.all() {
		c.endFlightLocked(m)
	}
}
