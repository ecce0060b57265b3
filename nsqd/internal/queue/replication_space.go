package queue

import "slices"

// This file has the methods of replication.Queues that concern disk space.

// Size implements replication.Queues.
func (q *replicationQueues) Size() (shared, separate int64) {
	for _, t := range q.topics.sorted() {
		own := q.bytesOf(t.Ref())
		var largest int64
		for _, c := range t.sorted() {
			bytes := q.bytesOf(c.Ref())
			largest = max(largest, bytes)
			separate += bytes
		}
		shared = shared + own + largest
		separate += own
	}
	return shared, separate
}

// bytesOf estimates the size of a replicated queue's unfinished messages. A crash leaves finished ones
// among them, which the ledger does not count.
func (q *replicationQueues) bytesOf(queue Ref) int64 {
	if queue.replication.log == nil {
		return 0
	}
	queue.mu.Lock()
	size := queue.sizeLocked()
	queue.mu.Unlock()
	if size.messages == 0 {
		return 0
	}
	return size.bytes / size.messages * min(size.messages, q.listed(queue.replication.queue))
}

// Published implements replication.Queues.
func (q *replicationQueues) Published() bool { return q.env.published.Swap(false) }

// Awaited implements replication.Queues.
func (q *replicationQueues) Awaited(queue string) bool {
	b, found := q.find(queue)
	if !found || q.env.gate.closed() {
		return false
	} else if b.channel != nil {
		return b.isRetained() || b.channel.awaitsMessages() // a retention ends instead of filling the disk
	}
	t := b.topic
	t.mu.Lock()
	channels := t.destinations
	if t.backlog.depthLocked() > 0 {
		channels = nil
	}
	t.mu.Unlock()
	return slices.ContainsFunc(channels, (*Channel).awaitsMessages)
}

// awaitsMessages reports whether the channel has no ready message, and a consumer that could take one.
func (c *Channel) awaitsMessages() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.paused && c.backlog.ready.slots > 0 && c.backlog.depthLocked() == 0
}

// Reclaim implements replication.Queues.
func (q *replicationQueues) Reclaim(queue string) {
	if b, found := q.find(queue); found && b.store != nil {
		b.store.GiveBack()
	}
}

// EndRetentions implements replication.Queues.
func (q *replicationQueues) EndRetentions(reason error) {
	q.env.background.Go(func() { q.env.retentions.abortAll(reason) }) // the caller may hold the mutex of a queue
}
