package queue

import "nsqraft/nsqd/internal/idset"

// Distrust implements replication.Queues.
func (q *replicationQueues) Distrust(queue string, keys *idset.Set) {
	t, c := q.find(queue)
	if t == nil {
		return
	}
	s := t.backlog.store
	if c != nil {
		s = c.backlog.store
	}
	if s != nil {
		s.queue.Distrust(func(record []byte) bool {
			return keys.Has(idset.Key(MessageID(record[headerSize-len(MessageID{}):])))
		})
	}
}
