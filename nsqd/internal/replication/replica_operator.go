package replication

import (
	"slices"

	"nsqraft/internal/api/cluster"
)

// This file has the changes that an operator makes to the copies of disconnected primaries.

// Remove deletes the files of a copy, and returns its number of messages, counted per channel. A primary
// that returns keeps its own messages.
func (r *Replica) Remove(primary string) (messages int64, err error) {
	c := r.acquire(primary, false)
	if c == nil {
		return 0, ErrNoCopy
	}
	defer c.mu.Unlock()
	defer c.publish()
	switch {
	case c.deleted:
		return 0, ErrNoCopy
	case c.streaming():
		return 0, ErrConnected
	case c.store != nil:
		messages = c.store.ledger.count()
	}
	return messages, c.release("an operator removes the copy of another nsqd's messages")
}

// A Removal is the deletion or emptying of a queue in the whole cluster.
type Removal struct {
	Queue  string // a topic, or "topic:channel"
	Delete bool   // the queue is deleted, with its channels if it is a topic
	DryRun bool   // only count the messages
}

func (m Removal) covers(queue string) bool {
	return queue == m.Queue || (m.Delete && topicOf(queue) == m.Queue)
}

// Discard applies a removal to the copies of disconnected primaries, so that a failover does not undo it.
// A primary that returns drops the same messages.
func (r *Replica) Discard(m Removal) cluster.Discarded {
	result := cluster.Discarded{Primaries: []string{}}
	for _, c := range r.sorted() {
		c.mu.Lock()
		switch messages, found, err := c.discard(m); {
		case err != nil:
			r.o.Log.Warn("failed to apply a deletion to the copy of another nsqd's messages",
				"primary", c.facts.Address, "queue", m.Queue, "err", err)
			result.Unreached = append(result.Unreached, c.facts.Address)
		case found:
			result.Messages += messages
			result.Primaries = append(result.Primaries, c.facts.Address)
		}
		c.mu.Unlock()
	}
	return result
}

// discard applies a removal to the copy of a disconnected primary, as an explicit finish of the removed messages
// (invariant 2). It returns their number. found reports that the removal affects a failover: it removes
// messages, or deletes a queue of a copy that has messages. Otherwise the copy stays unchanged. mu is held.
func (c *heldCopy) discard(m Removal) (messages int64, found bool, err error) {
	if c.deleted || c.dropped || c.streaming() { // the copy is gone, or its connected primary sends the removal itself
		return 0, false, nil
	}
	if c.store == nil {
		return 0, false, errNotLoaded
	}

	var records []record
	inTopic := false // some of the messages are in a topic's own queue
	for _, queue := range c.store.ledger.names() {
		a := c.store.ledger[queue]
		if !m.covers(queue) {
			continue
		}
		messages += a.unfinished.Count()
		inTopic = inTopic || (isTopic(queue) && !a.unfinished.Empty())
		records = slices.AppendSeq(records, keyRecords(recordFinish, queue, slices.Collect(a.unfinished.All())))
		if m.Delete && !a.deleted() { // a repeated deletion adds no record, and so does not count as found
			records = append(records, record{kind: recordQueue, queues: []string{queue}, flags: flagDeleted})
		}
	}
	found = len(records) > 0 && c.store.ledger.count() > 0 // the failover of an empty copy creates no queue
	if !found || m.DryRun {
		return messages, found, nil
	}

	defer c.publish()
	// A read-only or silent session may still exist. It must end, because a primary learns a holder's finishes only
	// from the greeting of a new session.
	c.endSession(false)

	// A primary normally ignores a holder's finishes in a topic's own queue, which only mean that the messages were
	// passed to the channels. Taken makes it drop those messages, as after a failover.
	if inTopic {
		if err := c.update(func(f *copyFacts) { f.Taken = true }); err != nil {
			return 0, true, err
		}
	}
	if err = c.shrink(records); err == nil {
		if err = c.sync(); err != nil {
			c.invalidate(err)
		}
	}
	return messages, true, err
}
