package queue

import (
	"slices"
	"sync/atomic"
	"time"
)

// A deliveryGate lets replication stop deliveries while a replica may deliver the same messages. The zero
// value is open.
type deliveryGate struct {
	held     atomic.Bool
	quiesced atomic.Bool               // for a hand-over
	ended    atomic.Bool               // see Broker.EndDeliveries
	until    atomic.Pointer[time.Time] // see replication.Queues.DeliverUntil; nil without a limit
	consumed atomic.Bool               // a consumer has sent a command since replicationQueues.Consumed
}

func (g *deliveryGate) closed() bool {
	return g.held.Load() || g.quiesced.Load() || hasPassed(g.until.Load())
}

// closedTo reports whether c must not deliver messages to its consumers.
func (g *deliveryGate) closedTo(c *Channel) bool {
	return g.closed() || (g.ended.Load() && !c.ephemeral)
}

// EndDeliveries permanently stops the deliveries of durable channels, for a shutdown. Ephemeral channels
// continue, because they lose the messages that they have not delivered.
func (b *Broker) EndDeliveries() { b.env.gate.ended.Store(true) }

// AwaitsConsumers reports whether a connected consumer of a durable channel has a message in flight.
func (b *Broker) AwaitsConsumers() bool {
	return slices.ContainsFunc(b.topics.sorted(), func(t *Topic) bool {
		return slices.ContainsFunc(t.sorted(), (*Channel).awaitsConsumers)
	})
}

func (c *Channel) awaitsConsumers() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.ephemeral && slices.ContainsFunc(c.consumers, func(co *Consumer) bool { return co.inFlight > 0 })
}

func hasPassed(deadline *time.Time) bool { return deadline != nil && time.Until(*deadline) <= 0 }

// NoteConsumerCommand records that a consumer can reach this nsqd.
func (b *Broker) NoteConsumerCommand() {
	if consumed := &b.env.gate.consumed; !consumed.Load() { // consumers do not contend for a value that they only read
		consumed.Store(true)
	}
}

// Consumed implements replication.Queues.
func (q *replicationQueues) Consumed() bool { return q.env.gate.consumed.Swap(false) }

// Hold implements replication.Queues.
func (q *replicationQueues) Hold() { q.env.gate.held.Store(true) }

// Resume implements replication.Queues.
func (q *replicationQueues) Resume() {
	q.env.gate.held.Store(false)
	q.env.background.Go(q.skipFinished)
	q.wakeAll()
}

// DeliverUntil implements replication.Queues.
func (q *replicationQueues) DeliverUntil(deadline time.Time) {
	if hasPassed(q.env.gate.until.Swap(&deadline)) {
		q.wakeAll()
	}
}

// AwaitTransfers implements replication.Queues.
func (q *replicationQueues) AwaitTransfers() {
	for _, t := range q.topics.sorted() {
		t.awaitPump()
		t.Ref().awaitMoves()
		for _, c := range t.sorted() {
			c.Ref().awaitMoves()
		}
	}
}

// Quiesce implements replication.Queues.
func (q *replicationQueues) Quiesce() bool {
	if !q.env.gate.quiesced.Swap(true) {
		return false // the drain must look for messages in flight again, now that no delivery begins
	}
	return !slices.ContainsFunc(q.topics.sorted(), (*Topic).transferring)
}

// transferring reports whether messages are passing from the topic or its channels to another queue. It wakes a
// waiting pump, so that the pump finds the gate closed. mu is not held.
func (t *Topic) transferring() bool {
	t.wakePump()
	t.mu.Lock()
	pumping := t.pumping
	t.mu.Unlock()
	return pumping || t.Ref().moving() || slices.ContainsFunc(t.sorted(), func(c *Channel) bool { return c.Ref().moving() })
}

// EndQuiescence implements replication.Queues.
func (q *replicationQueues) EndQuiescence() {
	if q.env.gate.quiesced.Swap(false) {
		q.wakeAll()
	}
}

// wakeAll restarts the pumps and the consumers that have found the gate closed.
func (q *replicationQueues) wakeAll() {
	for _, t := range q.topics.sorted() {
		t.mu.Lock()
		t.startPumpLocked()
		t.mu.Unlock()
		for _, c := range t.sorted() {
			c.mu.Lock()
			c.wakeForBacklogLocked()
			c.mu.Unlock()
		}
	}
}
