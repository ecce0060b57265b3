package queue

// unfinishedCount returns the number of unfinished messages, summed over all durable topics and
// channels. A message that is moving between queues may be counted twice. The result is 0 only if
// there was no such message at some instant of the call, so a shutdown may rely on it.
func (tt *topicTable) unfinishedCount() int {
	for {
		moves := tt.env.moves.Load()
		var messages int64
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
func (t *Topic) unfinished() int64 { return t.Ref().unfinished() }

// unfinished returns the number of a durable channel's messages.
func (c *Channel) unfinished() int64 { return c.Ref().unfinished() }

func (q Ref) unfinished() int64 {
	if q.store == nil {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	n := q.countAllLocked()
	reading := q.diskInUse && !q.store.Drained()
	if q.moves.active > 0 || reading { // no counter has the batch in transit
		return max(n, 1)
	}
	return n
}
