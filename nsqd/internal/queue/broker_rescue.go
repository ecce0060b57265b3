package queue

import (
	"fmt"
	"strings"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// salvage is the last attempt to write the messages that exist only in memory, when their queue closes.
// It saves as many as possible. If it must choose, it keeps a deferred message and gives up its deadline,
// because an early delivery is better than a loss.
//
// It first writes the whole batch, and then the remaining chunks one at a time: with the deadline if
// that can still succeed, and otherwise without it. It stops at the first chunk that cannot be written
// either way. The error reports the number of lost messages. mu is not held.
func (b *backlog) salvage(batch []chunk) error {
	left, err := b.write(batch) // a lasting error recurs below

	// On a full disk, the remaining space is for messages. After any other error, an append to the deadline
	// file may still succeed, because it needs no fsync.
	withDeadlines := hasDeferred(left) && !datadir.IsFull(err) && b.store.deadlines.ResumeFile() == nil

	for i, p := range left {
		if withDeadlines {
			if _, err := b.write(left[i : i+1]); err == nil {
				continue
			}
		}
		if p.single != nil {
			p.single.notBefore = 0
		}
		if _, err := b.write(left[i : i+1]); err != nil {
			return &LossError{Messages: countOf(left[i:]), Err: err}
		}
	}
	return nil
}

// salvageOrRescue is salvage for a queue with a reserve, which takes the messages that do not fit. mu is
// not held.
func (b *backlog) salvageOrRescue(batch []chunk) error {
	left, err := b.write(batch)
	if !datadir.IsFull(err) {
		return b.salvage(left)
	}
	queue := diskspace.RescuedQueue{Name: b.store.name}
	eachMessage(left, func(m *Message) {
		queue.Messages = append(queue.Messages, diskspace.RescuedMessage{Header: m.appendHeader(nil), Body: m.Body, Until: m.notBefore})
	})
	b.store.reserve.Rescue(queue)
	return nil
}

func batchOfRescued(q diskspace.RescuedQueue) []chunk {
	messages := make([]*Message, len(q.Messages))
	for i, rescued := range q.Messages {
		m := &Message{notBefore: rescued.Until}
		m.decode(rescued.Header) // cannot fail for a whole header
		m.Body = rescued.Body
		messages[i] = m
	}
	return singles(messages)
}

// requeueRescued queues the messages durably, or else in memory, and reports the latter. It creates the
// queue if the shutdown could not write nsqd.dat.
func (tt *topicTable) requeueRescued(q diskspace.RescuedQueue) (inMemory bool, err error) {
	topic, channel, isChannel := strings.Cut(q.Name, ":")
	t, err := tt.create(topic, initialPauses{})
	if err != nil {
		return false, err
	}
	b, enqueue := &t.backlog, t.enqueue
	if isChannel {
		c := t.FindChannel(channel) // a copy stays a copy
		if c == nil || c.ephemeral {
			if c, err = t.openStored(channel); err != nil {
				return false, err
			}
		}
		b, enqueue = &c.backlog, c.enqueue
	}

	// nsqd.dat goes first, because a start opens only the queues that it lists.
	if err = tt.env.metadata.Persist(); err == nil {
		if _, err = enqueue(batchOfRescued(q), movedOnDisk); err == nil {
			return false, b.store.Sync()
		}
	}
	if !datadir.IsFull(err) {
		return false, err
	}
	if tt.env.reserve == nil {
		return false, fmt.Errorf("%w; free some disk space", err)
	}

	// No limit of the memory queue applies, because the disk is full and the messages are in memory already.
	raiseLimit := func(n int) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.limit += n
		b.restoring = n > 0
	}
	raiseLimit(len(q.Messages))
	defer raiseLimit(-len(q.Messages))

	// An interrupted start may have written these messages to disk, and FIN must identify one message.
	batch := batchOfRescued(q)
	first := tt.env.ids.Take(time.Now(), len(batch))
	for i, p := range batch {
		p.single.ID = tt.env.ids.ID(first + uint64(i))
	}
	_, err = enqueue(batch, memoryFirst)
	return true, err
}
