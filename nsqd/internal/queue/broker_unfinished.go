package queue

// unfinishedCount returns the number of unfinished messages, summed over all durable topics and
// channels. A message that is moving between queues may be counted twice. The result is 0 only if
// there was no such message at some instant of the call, so a shutdown may rely on it.
func (tt *topicTable) unfinishedCount() int {
	for {
		moves, messages := tt.env.moves.Load(), int64(0)
		for _, t := range tt.sorted() {
			// The topic comes first, so that a message cannot pass to a channel that was already counted.
			messages += t.unfinished()
			for _, c := range t.sorted() {
				messages += c.unfinished()
			}
		}
		if messages > 0 || tt.env.moves.Load() == moves { // a move can go in any direction
			return int(messages)
		}
	}
}

// unfinished returns the number of messages in a durable topic's own queue.
func (t *Topic) unfinished() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.backlog.unfinishedLocked(t.passing)
}

// unfinished returns the number of a durable channel's messages.
func (c *Channel) unfinished() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.backlog.unfinishedLocked(int64(c.flights.count) + c.deferredSizeLocked().messages)
}

// unfinishedLocked returns the number of messages in a backlog with a store, plus the given number that
// its owner holds.
func (b *backlog) unfinishedLocked(withOwner int64) int64 {
	if b.store == nil {
		return 0
	}
	n := withOwner + b.depthLocked() + b.inTransitLocked()
	if e := b.enforcer.Load(); e != nil {
		n += int64(e.pending.len() + e.sending)
	}
	if b.moves.active > 0 || b.diskInUse && !b.store.queue.Drained() { // no counter has the batch in transit
		return max(n, 1)
	}
	return n
}
