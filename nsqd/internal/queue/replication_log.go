package queue

import (
	"errors"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/replication"
)

// This file reports the changes of topics and channels to message replication.

// A queueLog reports the changes of one topic or channel. The zero value reports nothing. It is
// guarded by the mutex of that topic or channel, except for its read-only fields.
type queueLog struct {
	log   replication.Log // read-only; nil without replication
	queue string          // read-only

	finishes []idset.Range // not reported yet
}

// finished notes a finished message for the next flush.
func (q *queueLog) finished(id MessageID) {
	if q.log != nil {
		q.finishes = idset.Append(q.finishes, idset.Key(id))
	}
}

func (q *queueLog) flush() {
	if len(q.finishes) == 0 {
		return
	}
	q.log.Finish(q.queue, q.finishes)
	q.finishes = q.finishes[:0]
	if cap(q.finishes) > readMessages {
		q.finishes = nil
	}
}

// returned reports that a message was requeued, or deferred until the given time in Unix
// nanoseconds.
func (q *queueLog) returned(m *Message, until int64) {
	if q.log != nil {
		q.log.Requeue(q.queue, idset.Key(m.ID), m.Attempts, until)
	}
}

// forwarding reports that the next finishes are for messages that were moved to a topic or its channels.
func (q *queueLog) forwarding(to *Topic) {
	if q.log != nil {
		q.flush()
		q.log.Forward(q.queue, to.name)
	}
}

func (q *queueLog) emptied() {
	if q.log != nil {
		q.log.Empty(q.queue)
	}
}

func (q *queueLog) deleted() {
	if q.log != nil {
		q.log.Delete(q.queue)
	}
}

// withdraw reports that new messages could not be queued after all. The mutex need not be held.
func (q *queueLog) withdraw(batch []chunk) {
	if q.log == nil {
		return
	}
	var keys []idset.Range
	for _, p := range batch {
		for _, m := range p.unpacked() {
			keys = idset.Append(keys, idset.Key(m.ID))
		}
	}
	q.log.Finish(q.queue, keys)
}

// awaitReplica precedes a publish or a move. No lock is held.
func (q *queueLog) awaitReplica() {
	if q.log != nil {
		q.log.AwaitReplica()
	}
}

// save makes an earlier emptied or deleted durable. The mutex is not held.
func (q *queueLog) save() {
	if q.log != nil {
		q.log.Save()
	}
}

// reportQueueLocked reports that a channel exists, or the topic if c is nil, whether it is paused on
// this nsqd alone, and its part in a retention.
func (t *Topic) reportQueueLocked(c *Channel) {
	q, name, paused := &t.backlog.replication, "", t.paused
	retains := t.retention != nil
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		q, name, paused = &c.backlog.replication, c.name, c.paused
		retains = c.backfilling
		if c.deleted {
			return
		}
	}
	if q.log != nil && !t.closing {
		q.log.Open(replication.Queue{Name: q.queue, Paused: paused && !t.subscription.Paused(name), Retention: retains})
	}
}

// excludePuts waits for the messages that are being added to the topic or its channels, and holds
// back others until resume is called. It does nothing without replication.
func (t *Topic) excludePuts() (resume func()) {
	if t.backlog.replication.log == nil {
		return func() {}
	}
	t.putting.Lock()
	return t.putting.Unlock
}

// ErrNotCopied is returned by Publish with --copies-required=2 if the replica did not acknowledge
// the messages. They are still queued locally, and will be delivered.
var ErrNotCopied = errors.New("the message is queued, but it was not replicated (--copies-required)")

// replicatedQueues returns the names of the durable queues among the destinations of a publish: the
// channels, or the topic itself if channels is nil. It returns none without replication.
func (t *Topic) replicatedQueues(channels []*Channel) (queues []string) {
	switch own := &t.backlog.replication; {
	case own.log == nil:
		return nil
	case channels == nil:
		return []string{own.queue}
	}
	for _, c := range channels {
		if q := &c.backlog.replication; q.log != nil {
			queues = append(queues, q.queue)
		}
	}
	return queues
}

// replicate appends messages to the log. The caller holds t.putting for reading until it has queued
// them. For origins, see withOrigins.
func (t *Topic) replicate(queues []string, batch []chunk, origins [][]byte) replication.Receipt {
	if len(queues) == 0 {
		return replication.Receipt{}
	}
	return t.backlog.replication.log.Append(toBatchesWithOrigins(queues, batch, origins))
}

// toBatches converts chunks for replication. Unpacked messages are packed, as long as they have the
// same deadline.
func toBatches(queues []string, batch []chunk) []replication.Batch {
	all := make([]replication.Batch, 0, min(len(batch), 8))
	packing := false
	for _, p := range batch {
		m := p.single
		if m == nil {
			all = append(all, replication.Batch{Queues: queues, Frames: p.frames})
			packing = false
			continue
		}
		if last := len(all) - 1; !packing || all[last].Until != m.notBefore || len(all[last].Frames) >= protocol.BodyChunk {
			all = append(all, replication.Batch{Queues: queues, Until: m.notBefore})
			packing = true
		}
		all[len(all)-1].Frames = m.appendFrame(all[len(all)-1].Frames)
	}
	return all
}
