package nsqd

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/progress"
	"nsqraft/internal/wire"
)

var (
	errNotInFlight = errors.New("ID not in flight")
	errNotOwner    = errors.New("client does not own message")
	errTooMany     = errors.New("too many consumers")
)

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

	mu             sync.Mutex
	backlog        backlog
	flights        flights
	deferred       deferred
	deferredBytes  int64                      // in the disk queue format
	consumers      []*consumer                // subscribed
	idle           [elsewhere + 1][]*consumer // consumers waiting for messages, by distance, longest wait first
	readyConsumers [elsewhere + 1]int         // number of consumers that can accept a message, by distance
	paused         bool
	unparking      bool // unparkOnTimer waits for the disk or uses it
	closing        bool
	deleted        bool
	timer          *time.Timer
	armed          int64 // when the timer fires, by queueEnv.clock; 0 if it is not armed
	latency        *latency
	meter          *progress.Meter // nil until the first event; see meterAt
	metered        int64           // see notePublished

	round        int   // deliveries left in the current round; see rounds.go
	readAfter    int64 // earliest retry of a failed disk read, by queueEnv.clock
	rewriteAfter int64 // earliest retry of a failed rewrite, by queueEnv.clock

	messages, finished, dropped    uint64
	requeues, timeouts             uint64
	zoneLocal, regionLocal, global uint64
}

// takeMessages is the maximum number of messages that a consumer takes at a time.
const takeMessages = 128

func newChannel(t *Topic, name string, paused bool) (*Channel, error) {
	c := &Channel{
		name:      name,
		topic:     t,
		env:       t.env,
		ephemeral: wire.Ephemeral(name),
		paused:    paused,
		latency:   newLatency(t.env.opts),
	}
	var s *store
	if !c.ephemeral {
		var err error
		if s, err = t.env.openStore(t.name+":"+name, nil); err != nil {
			return nil, err
		}
	}
	c.backlog.init(&c.mu, s, t.env.memoryFor(s))
	c.backlog.borrowed.lender = t
	c.backlog.known = make(map[MessageID]*Message)
	if s != nil && !t.ephemeral {
		c.backlog.replication = queueLog{log: t.env.replication, queue: s.name}
	}
	if s != nil {
		c.loadObsolete()
	}
	return c, nil
}

// put queues a batch. stored means that the messages come from a disk queue; a durable channel then
// writes them all to disk. After an error, none of the batch is queued.
func (c *Channel) put(batch []chunk, stored bool) error {
	_, err := c.enqueue(batch, stored)
	return err
}

// enqueue is put, and also reports whether the channel keeps a reference to any of the messages.
func (c *Channel) enqueue(batch []chunk, stored bool) (kept bool, err error) {
	if !stored && c.putInMemory(batch) {
		return true, nil
	}
	now, wall := c.env.clock(), time.Now().UnixNano()
	all := batch
	var later []chunk
	if !c.backlog.bypassesMemory(stored) { // otherwise they go to disk, and are deferred when they are read
		batch, later = splitDeferred(batch, wall)
	}
	inMemory, err := c.backlog.put(batch, stored)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		if c.deleted {
			return false, nil // the messages would have been deleted anyway
		}
		return false, err
	}
	c.messages += uint64(len(later))
	if !c.deleted {
		c.backlog.commitPut(inMemory)
		c.backlog.account(diskSize(later))
		for _, p := range later {
			c.deferUntil(p.single, now+p.single.notBefore-wall)
		}
	}
	c.countQueued(batch, countOf(batch))
	c.meter.Published(len(later))
	if c.ephemeral {
		c.noteDropped(countOf(batch) - countOf(inMemory))
	}
	c.backlog.enforce(all)
	return len(inMemory)+len(later) > 0, nil
}

// putNew is enqueue for newly published messages.
func (c *Channel) putNew(batch []chunk) (kept bool, err error) {
	if kept, err = c.enqueue(batch, false); err != nil {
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
	if c.deleted || c.backlog.freeSlots() < n {
		return false
	}
	c.backlog.memory.pushAll(batch)
	c.backlog.account(diskSize(batch))
	c.countQueued(batch, n)
	c.backlog.enforce(batch)
	return true
}

// countQueued counts n newly queued messages and wakes consumers for them. For batch, see notePublished.
// mu is held.
func (c *Channel) countQueued(batch []chunk, n int) {
	c.messages += uint64(n)
	c.notePublished(batch, n)
	if c.backlog.memory.chunks > packAfter && !c.topic.packer.backlogged.Load() {
		c.topic.packer.backlogged.Store(true)
	}
	c.wakeConsumers(n)
}

// splitDeferred separates the messages that are deferred beyond wall, in Unix nanoseconds, from the
// others.
func splitDeferred(batch []chunk, wall int64) (now, later []chunk) {
	isLater := func(p chunk) bool { return p.single != nil && p.single.notBefore > wall }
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

// deferUntil defers the message until due, by queueEnv.clock. It may park the message, so the caller
// must not use m afterwards. mu is held.
func (c *Channel) deferUntil(m *Message, due int64) {
	if m.due = due; c.shouldPark(m) {
		c.park(m)
	} else {
		c.pushDeferred(m)
	}
}

// pushDeferred keeps the message in memory until m.due. mu is held.
func (c *Channel) pushDeferred(m *Message) {
	m.detachBody()
	c.deferred.push(m)
	c.deferredBytes += m.frameSize()
	c.arm(m.due)
}

// popDeferred removes and returns the earliest deferred message in memory if it is due at now, by
// queueEnv.clock, and returns nil otherwise. mu is held.
func (c *Channel) popDeferred(now int64) *Message {
	m := c.deferred.popDue(now)
	if m != nil {
		c.deferredBytes -= m.frameSize()
	}
	return m
}

// A delivery holds the fields of a message that are sent to a consumer. They are copied because the
// message can time out and go to another consumer during the write.
type delivery struct {
	id        MessageID
	timestamp int64
	attempts  uint16
	body      []byte
}

// take marks the consumer's next messages as in flight and appends them to batch. If it appends
// none, the consumer must wait on its wake channel before calling again.
//
// Calls for the same consumer must not overlap.
func (c *Channel) take(co *consumer, batch []delivery) []delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	co.sending = 0
	for {
		e := c.backlog.enforcer.Load()
		if c.closing || c.paused || co.unsubscribed || c.env.held.Load() || e != nil && e.saturated() {
			c.waitForMessages(co)
			return batch
		}
		if co.inFlight >= co.ready {
			co.waits = waitReady
			if len(c.consumers) > 1 {
				c.wakeForBacklog() // another consumer may have capacity
			}
			return batch
		}
		if c.roundDue() {
			c.startRound()
			continue
		}
		if c.backlog.memory.len() == 0 || !c.mayTake(co) {
			c.waitForMessages(co)
			return batch
		}
		if batch = c.deliver(co, batch); len(batch) > 0 {
			return batch
		}
		// Sampling or a policy took all of them, and may take millions more.
		c.mu.Unlock()
		c.mu.Lock()
	}
}

func (c *Channel) waitForMessages(co *consumer) {
	if co.waits != waitMessages {
		co.waits = waitMessages
		c.idle[co.distance] = append(c.idle[co.distance], co)
	}
}

// deliver marks the consumer's share of the memory queue as in flight and appends it to batch. mu
// is held.
func (c *Channel) deliver(co *consumer, batch []delivery) []delivery {
	memory := &c.backlog.memory
	// Leave a share for the other consumers. Messages on disk count towards theirs; otherwise the
	// end of each batch read from disk would go out in writes of a few messages.
	share := (int64(memory.len())+c.backlog.onDisk())/int64(len(c.consumers)) + 1
	n := min(int(min(share, takeMessages)), memory.len(), int(min(co.ready-co.inFlight, takeMessages)))
	if c.round > 0 {
		n = min(n, c.round)
		c.round -= n
	}
	now := c.env.clock()
	due := now + co.timeout
	e, wall := c.backlog.enforcer.Load(), int64(0)
	if e != nil && e.policy.MaxAge > 0 {
		wall = time.Now().UnixNano()
	}
	for range n {
		m := memory.pop()
		if e != nil && e.divert(m, wall) {
			continue
		}
		if co.sampleRate > 0 && rand.Int32N(100) >= co.sampleRate {
			c.backlog.done(m)
			c.noteDropped(1)
			c.topic.wakePump()
			continue
		}
		m.Attempts++
		m.consumer, m.sent, m.due = co, now, due
		if m.ticket == 0 { // otherwise it was indexed when it was read from disk
			c.backlog.known[m.ID] = m
		}
		c.flights.add(m)
		batch = append(batch, delivery{m.ID, m.Timestamp, m.Attempts, m.Body})
	}
	c.backlog.releaseFinished()
	c.armForParked() // memory may have room for them now
	c.setCounts(co, co.ready, co.inFlight+int64(len(batch)))
	if len(batch) > 0 {
		co.sending = now
		co.delivered += uint64(len(batch))
		c.countLocality(co, uint64(len(batch)))
		c.arm(due)
		if c.env.zoneAware && memory.len() > 0 {
			c.arm(now + int64(blockedSendTimeout)) // more distant consumers may take the rest then
		}
	}
	return batch
}

// wakeConsumers wakes up to n idle consumers, the nearest first. mu is held.
func (c *Channel) wakeConsumers(n int) {
	if c.paused || c.closing {
		return
	}
	for d, idle := range c.idle {
		woken := min(n, len(idle))
		if woken == 0 {
			continue
		}
		for i, co := range idle[:woken] {
			co.wakeUp()
			idle[i] = nil
		}
		n -= woken
		if c.idle[d] = idle[woken:]; len(c.idle[d]) == 0 {
			c.idle[d] = nil
		}
	}
}

// wakeForBacklog wakes one idle consumer for each queued message. mu is held.
func (c *Channel) wakeForBacklog() { c.wakeConsumers(int(min(c.backlog.depth(), math.MaxInt32))) }

// setCounts sets the consumer's RDY count and in-flight count, and updates the totals that depend on
// them. mu is held.
func (c *Channel) setCounts(co *consumer, ready, inFlight int64) {
	before := co.freeSlots()
	co.ready, co.inFlight = ready, inFlight
	after := co.freeSlots()
	c.backlog.readyCount += after - before
	if c.ephemeral && after > before {
		c.topic.wakePump()
	}
	switch {
	case before == 0 && after > 0:
		c.readyConsumers[co.distance]++
	case before > 0 && after == 0:
		c.readyConsumers[co.distance]--
	}
}

// endFlight removes the message from the in-flight set, and wakes its consumer if that was at its RDY
// limit. mu is held.
func (c *Channel) endFlight(m *Message) {
	co := m.consumer
	c.flights.remove(m)
	m.consumer, m.due = nil, 0
	c.setCounts(co, co.ready, co.inFlight-1)
	if co.waits == waitReady {
		co.wakeUp()
	}
}

// inFlight returns the message with the given ID, or an error if it is not in flight to co. mu is
// held.
func (c *Channel) inFlight(co *consumer, id MessageID) (*Message, error) {
	m := c.backlog.known[id]
	switch {
	case m == nil || m.consumer == nil:
		return nil, errNotInFlight
	case m.consumer != co:
		return nil, errNotOwner
	}
	return m, nil
}

// finish finishes the messages with the given IDs. It calls failed, with mu held, for each ID that
// is not in flight to co.
func (c *Channel) finish(co *consumer, ids []MessageID, failed func(MessageID, error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var wall int64
	if c.latency != nil {
		wall = time.Now().UnixNano()
	}
	now, before := c.env.clock(), c.finished
	meter := c.meterAt(now, 0)
	for _, id := range ids {
		m, err := c.inFlight(co, id)
		if err != nil {
			failed(id, err)
			continue
		}
		c.endFlight(m)
		c.backlog.done(m)
		co.finished++
		co.lastFinish = now
		c.finished++
		if c.latency != nil {
			c.latency.add(wall - m.Timestamp)
		}
		c.backlog.recycle(m)
	}
	meter.Finished(time.Duration(now), int(c.finished-before))
	c.backlog.releaseFinished()
	c.compactLater()
}

// requeue returns an in-flight message to the channel, to be delivered again after delay.
func (c *Channel) requeue(co *consumer, id MessageID, delay time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, err := c.inFlight(co, id)
	if err != nil {
		return err
	}
	now := c.env.clock()
	c.meterAt(now, 0).Failed(time.Duration(now), 1, 0, m.Attempts)
	c.endFlight(m)
	m.detachBody()
	co.requeued++
	c.requeues++
	var until int64
	if delay > 0 {
		until = time.Now().Add(delay).UnixNano()
	}
	c.backlog.replication.returned(m, until)
	switch {
	case !c.retain(m):
	case delay > 0:
		c.deferUntil(m, now+int64(delay))
	default:
		c.backlog.pushBack(m)
		c.wakeConsumers(1)
	}
	return nil
}

// touch restarts the timeout of an in-flight message. The new deadline is at most max after the
// delivery.
func (c *Channel) touch(co *consumer, id MessageID, max time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, err := c.inFlight(co, id)
	if err != nil {
		return err
	}
	c.flights.remove(m)
	m.detachBody()
	m.due = min(c.env.clock()+co.timeout, m.sent+int64(max))
	c.flights.add(m)
	c.arm(m.due)
	return nil
}

// arm makes the timer fire at due, by queueEnv.clock, unless it already fires earlier. mu is held.
func (c *Channel) arm(due int64) {
	if c.closing || c.armed != 0 && c.armed <= due {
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
// deferred messages that are due, runs compaction and stores borrowed messages.
func (c *Channel) onTimer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return
	}
	c.armed = 0
	now := c.env.clock()
	for _, l := range c.flights.lists {
		for m := l.first; m != nil && m.due <= now; m = l.first {
			c.noteTimeout(m, now)
			c.endFlight(m)
			m.detachBody()
			c.backlog.replication.returned(m, 0)
			c.timeouts++
			if c.retain(m) {
				c.backlog.pushBack(m)
			}
		}
		if l.first != nil {
			c.arm(l.first.due)
		}
	}
	for m := c.popDeferred(now); m != nil; m = c.popDeferred(now) {
		if c.retain(m) {
			c.backlog.pushBack(m)
		}
	}
	if len(c.deferred) > 0 {
		c.arm(c.deferred[0].due)
	}
	c.wakeForBacklog()
	c.compactOnTimer()
	c.storeBorrowedOnTimer()
	c.unparkOnTimer()
}

// subscribe adds a consumer. It fails if the channel already has limit consumers; 0 means no limit.
func (c *Channel) subscribe(co *consumer, limit int) error {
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
	co.distance, co.subscribed = c.env.distance(co), c.env.clock()
	c.noteService()
	return nil
}

// unsubscribe removes a consumer. Its messages stay in flight until they time out. An ephemeral
// channel is deleted when its last consumer leaves.
func (c *Channel) unsubscribe(co *consumer) {
	c.mu.Lock()
	i := slices.Index(c.consumers, co)
	if i < 0 {
		c.mu.Unlock()
		return
	}
	c.consumers = slices.Delete(c.consumers, i, i+1)
	c.idle[co.distance] = slices.DeleteFunc(c.idle[co.distance], func(other *consumer) bool { return other == co })
	co.unsubscribed = true
	c.noteDeparture(co)
	c.setCounts(co, 0, co.inFlight)
	c.flights.leave(co.flightList)
	c.wakeForBacklog() // this consumer may have been woken for a message that another must now take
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
func (c *Channel) setReady(co *consumer, n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setCounts(co, n, co.inFlight)
	if co.waits == waitReady {
		co.wakeUp()
	}
}

// SetPaused pauses or resumes delivery to consumers, and saves the setting in nsqd.dat.
func (c *Channel) SetPaused(paused bool) error {
	c.topic.mu.Lock()
	c.topic.subscription.PauseChanging(c.name)
	c.topic.mu.Unlock()
	c.mu.Lock()
	c.paused = paused
	c.noteService()
	c.wakeForBacklog()
	c.mu.Unlock()
	c.topic.mu.Lock()
	c.topic.reportQueue(c)
	c.topic.mu.Unlock()
	c.env.metadata.version.Add(1)
	return c.env.metadata.persist()
}

// Empty drops all queued, deferred and in-flight messages.
func (c *Channel) Empty() error {
	defer c.backlog.replication.save()
	return c.empty()
}

// empty is Empty without saving the replication log.
func (c *Channel) empty() error {
	if !c.ephemeral {
		defer c.topic.excludePuts()()
	}
	err := c.backlog.empty(c.dropUnqueued)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeForBacklog() // a consumer may have found the disk locked
	c.topic.wakePump()
	return err
}

// dropUnqueued counts all messages as dropped, and drops the deferred and in-flight ones. mu is held.
func (c *Channel) dropUnqueued() {
	c.backlog.recallPending()
	c.noteDropped(int(c.backlog.depth()+c.deferredSize().messages) + c.flights.count)
	c.deferred, c.deferredBytes, c.round = nil, 0, 0
	for _, m := range c.flights.all() {
		c.endFlight(m)
	}
}

// beginClose marks the channel as closing, which stops deliveries and subscriptions, and returns its
// consumers.
func (c *Channel) beginClose(deleted bool) []*consumer {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closing = true
	c.deleted = deleted
	if c.timer != nil {
		c.timer.Stop()
	}
	return slices.Clone(c.consumers)
}

func (c *Channel) isDeleted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deleted
}

// remove deletes the channel with its messages and disconnects its consumers.
func (c *Channel) remove() error {
	for _, co := range c.beginClose(true) {
		co.evict()
	}
	err := c.empty()
	c.mu.Lock()
	c.backlog.stopEnforcing()
	c.backlog.replication.deleted()
	c.mu.Unlock()
	if c.backlog.store != nil {
		err = errors.Join(err, c.backlog.store.remove())
	}
	return err
}

// flush writes the memory-only messages to disk. Queued and deferred messages leave memory and are
// read back later. In-flight messages stay with their consumers and get a copy on disk. After
// flush, all new messages go to disk.
func (c *Channel) flush() error {
	b := &c.backlog
	if b.store == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	b.pauseMoves()
	defer b.resumeMoves()
	b.lockDisk()
	defer b.unlockDisk()
	c.storeBorrowed()
	b.recallPending()
	waiting := b.takeVolatile()
	var rest deferred
	for _, m := range c.deferred {
		if m.stored() {
			rest.push(m)
		} else {
			waiting = append(waiting, chunk{count: 1, single: m})
			c.deferredBytes -= m.frameSize()
		}
	}
	c.deferred = rest
	flying := slices.DeleteFunc(c.flights.all(), (*Message).stored)
	copies := cloneForDisk(flying, c.deferralDeadline)
	b.forgetKnown(waiting, c.deferralDeadline)
	b.moving = int64(countOf(waiting))
	c.mu.Unlock()
	// Write the copies of in-flight messages first, so that they are soon read and recognized.
	left, err := b.writeWith(b.store.put, singles(copies))
	if err == nil {
		waiting, err = b.write(waiting)
	}
	c.mu.Lock()
	b.moving = 0
	b.markRewritten(flying, copies[:len(copies)-len(left)])
	for _, p := range waiting {
		if p.single != nil && p.single.due != 0 {
			c.deferUntil(p.single, p.single.due)
		} else {
			b.memory.push(p)
		}
	}
	c.wakeForBacklog() // a consumer may have found the disk locked
	c.topic.wakePump()
	return err
}

// deferralDeadline returns the message's deferral deadline in Unix nanoseconds, or 0 if it is not
// deferred. mu is held.
func (c *Channel) deferralDeadline(m *Message) int64 {
	if now := c.env.clock(); m.consumer == nil && m.due > now {
		return time.Now().UnixNano() + m.due - now
	}
	return 0
}

// close writes all messages to disk and closes the store. All publishes to the channel must have
// finished.
func (c *Channel) close() error {
	c.beginClose(false)
	b := &c.backlog
	c.mu.Lock()
	b.stopEnforcing()
	b.pauseMoves()
	b.lockDisk() // waits for a read in progress
	b.unlockDisk()
	b.recallPending()
	c.skipObsolete()
	c.evictAllParked()
	left := slices.Concat(b.memory.take(), singles(c.flights.all()), singles(c.deferred))
	for _, p := range left {
		if p.single != nil {
			p.single.notBefore = c.deferralDeadline(p.single)
		}
	}
	c.mu.Unlock()
	defer c.saveObsolete()
	return b.close(left)
}
