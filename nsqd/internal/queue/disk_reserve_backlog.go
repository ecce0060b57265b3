package queue

import (
	"fmt"
	"slices"
)

// All queues share the reserve's headroom. A topic with a backlog must leave a part of it unused, so that
// it cannot stop the topics whose consumers keep up.

var errBacklogged = fmt.Errorf("%w, and for topics without a backlog", ErrReserved)

// maxBacklogMargin returns the bytes that a topic without consumers must leave unused.
func (r *reserve) maxBacklogMargin() int64 {
	return min(r.file.size.Load(), r.file.headroom.Load()) / 4
}

// backlogMargin returns the bytes that new messages for the channels must leave unused: as many as the
// channels already use, up to maxBacklogMargin. That maximum applies if a durable channel cannot deliver,
// and to the topic's own queue, for which channels is nil. No queue's mutex is held.
func (r *reserve) backlogMargin(channels []*Channel) int64 {
	most := r.maxBacklogMargin()
	if channels == nil {
		return most
	}
	var used int64
	for _, c := range channels {
		c.mu.Lock()
		used += c.backlog.share.volatile
		unread := !c.ephemeral && (c.paused || len(c.consumers) == 0)
		c.mu.Unlock()
		if unread {
			return most
		}
	}
	return min(used, most)
}

// servesConsumers reports whether the refusal of a publish for its backlog leaves a durable topic whose
// consumers can receive new messages. The server then stays healthy, so that publishers still reach that
// topic. No queue's mutex is held.
func (r *reserve) servesConsumers(refused *spaceRequest) bool {
	if refused.backlogged == nil {
		return false
	}
	_, inMemory := r.spare()
	return slices.ContainsFunc(refused.backlogged.table.sorted(), func(t *Topic) bool {
		t.mu.Lock()
		channels := t.receiversLocked(0)
		t.mu.Unlock()
		queues, margin := t.durableBacklogs(channels), r.backlogMargin(channels)
		if len(queues) == 0 || margin >= r.maxBacklogMargin() {
			return false
		}
		if t == refused.backlogged {
			margin += refused.size
		}
		slots, _ := freeSlotsOf(queues, 0)
		return slots > 0 && inMemory >= margin+publishMargin+int64(len(queues))*queueOverhead
	})
}
