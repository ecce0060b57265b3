package queue

import (
	"encoding/binary"
	"math"
	"slices"
	"time"
)

// A Ref is a channel or a topic's own queue, for the operations that treat both alike: browsing,
// policies and redrive. The last two remove the oldest messages first, whether those are in memory or on disk.
type Ref struct {
	*backlog
	topic   *Topic
	channel *Channel // nil for the topic's own queue
}

// Ref returns the topic's own queue.
func (t *Topic) Ref() Ref { return Ref{&t.backlog, t, nil} }

// Ref returns the channel's queue.
func (c *Channel) Ref() Ref { return Ref{&c.backlog, c.topic, c} }

func (q Ref) channelName() string {
	if q.channel == nil {
		return ""
	}
	return q.channel.name
}

// describe names the queue for people.
func (q Ref) describe() string {
	if q.channel == nil {
		return "topic " + q.topic.name
	}
	return "channel " + q.topic.name + "/" + q.channel.name
}

// A queueSize is a number of messages and their size in the disk queue format.
type queueSize struct{ messages, bytes int64 }

func (s queueSize) plus(other queueSize) queueSize {
	return queueSize{s.messages + other.messages, s.bytes + other.bytes}
}

func (s queueSize) minus(other queueSize) queueSize {
	return queueSize{s.messages - other.messages, s.bytes - other.bytes}
}

// orZero replaces negative values with 0.
func (s queueSize) orZero() queueSize { return queueSize{max(0, s.messages), max(0, s.bytes)} }

// frameSize returns the size of the message in the disk queue format.
func (m *Message) frameSize() int64 { return int64(frameHeader + m.bodySize()) }

// published returns the publish time of the chunk's first message, in Unix nanoseconds.
func (ck *chunk) published() int64 {
	if ck.single != nil {
		return ck.single.Timestamp
	}
	return int64(binary.BigEndian.Uint64(ck.frames[4:]))
}

// sizeLocked returns the size of the ready and deferred messages. It is exact unless diskInUse is true.
func (q Ref) sizeLocked() queueSize {
	size := queueSize{int64(q.memory.len()), q.memory.bytes}.plus(q.moves.queued).plus(q.unreadSizeLocked())
	if c := q.channel; c != nil {
		size = size.plus(c.deferredSizeLocked())
	}
	return size
}

// unreadSizeLocked returns the size of the unread messages on disk, excluding rewrites.
func (b *backlog) unreadSizeLocked() queueSize {
	if b.store == nil {
		return queueSize{}
	}
	messages, bytes := b.store.UnreadSize()
	messages -= int64(b.rewrites.count)
	if messages <= 0 {
		return queueSize{}
	}
	return queueSize{messages, max(0, bytes-b.rewrites.bytes)}
}

func (q Ref) closingLocked() bool {
	if q.channel == nil {
		return q.topic.closing
	}
	return q.channel.closing
}

// mayRemoveLocked reports whether queued messages may be dropped or moved. That requires the server to
// have all its queues, and to know which messages were finished elsewhere.
func (q Ref) mayRemoveLocked() bool {
	env := q.topic.env
	if q.closingLocked() || q.moves.pauses != 0 {
		return false
	}
	knowsMessages := env.metadata.IsLoaded() && !env.gate.closed()
	return knowsMessages && env.stopping.Err() == nil
}

// headsLocked returns the publish time of the first message in memory, and an estimate of that of the
// first one on disk. Either is math.MaxInt64 if there is no such message.
func (q Ref) headsLocked() (inMemory, onDisk int64) {
	inMemory, onDisk = math.MaxInt64, math.MaxInt64
	if q.memory.len() > 0 {
		inMemory = q.memory.buf[q.memory.head].published()
	}
	if q.onDisk() > 0 {
		onDisk = q.store.headPublished.Load()
	}
	return inMemory, onDisk
}

// oldestPublishedLocked estimates the publish time of the oldest ready message without I/O.
func (q Ref) oldestPublishedLocked() (published int64, ok bool) {
	published = min(q.headsLocked())
	return published, published != math.MaxInt64
}

// oldestIsOnDiskLocked reports whether readOldest must precede the removal of the oldest message, given
// that only messages published up to limit are wanted.
func (q Ref) oldestIsOnDiskLocked(limit int64) bool {
	inMemory, onDisk := q.headsLocked()
	return onDisk < inMemory && onDisk <= limit
}

// popOldestLocked removes the first message in memory if it was published up to limit and no older one
// is on disk. It returns nil otherwise.
func (q Ref) popOldestLocked(limit int64) *Message {
	if inMemory, onDisk := q.headsLocked(); inMemory > min(limit, onDisk) {
		return nil
	}
	return q.memory.pop()
}

// readOldestUnlocking merges the next batch from disk into the head of the memory queue by publish time.
// It reports whether it read anything.
func (q Ref) readOldestUnlocking() bool {
	if time.Now().UnixNano() < q.readRetryAt {
		return false
	}
	q.acquireDiskUnlocking()
	defer q.releaseDiskLocked()
	if !q.mayRemoveLocked() || q.onDisk() == 0 {
		return false
	}
	ready, read, err := q.readBatchUnlocking()
	if err != nil || read == 0 { // the store has reported the cause
		q.readRetryAt = time.Now().Add(readRetry).UnixNano()
	}
	if len(ready) > 0 {
		// A batch can end with an older message that was moved to the tail. The messages of one publish share their
		// timestamp, so the IDs decide among them.
		byAge := func(a, b *Message) int { return compareAge(&chunk{single: a}, &chunk{single: b}) }
		newest := chunk{single: slices.MaxFunc(ready, byAge)}
		for n := 0; n < moveMessages && q.memory.len() > 0 && compareAge(q.memory.at(0), &newest) < 0; n++ {
			ready = append(ready, q.memory.pop())
		}
		slices.SortStableFunc(ready, byAge)
	}
	q.putBackLocked(ready)
	return read > 0
}

// readBatchUnlocking is Channel.readBatch for either kind of queue.
func (q Ref) readBatchUnlocking() (ready []*Message, read int, err error) {
	if q.channel != nil {
		return q.channel.readBatchUnlocking(readMessages, nil)
	}
	q.mu.Unlock()
	messages, err := q.store.next(readMessages)
	q.mu.Lock()
	return q.holdLocked(messages), len(messages), err
}

// putBackLocked queues messages at the head of the memory queue, and resumes delivery.
func (q Ref) putBackLocked(messages []*Message) {
	q.memory.insert(0, messages)
	if c := q.channel; c != nil {
		c.round = min(c.round+len(messages), q.memory.len()) // otherwise the next round would spill them
		c.wakeForBacklogLocked()
	} else {
		q.topic.startPumpLocked()
	}
}

// The bounds of one batch of dropped or moved messages.
const (
	moveMessages = 1024
	moveBytes    = 4 << 20
)

// takeOldestUnlocking removes and returns one batch of at most n of the oldest ready messages that were
// published up to limit. The batch can be empty although such messages remain on disk.
func (q Ref) takeOldestUnlocking(n int, limit int64) (batch []*Message) {
	if q.mayRemoveLocked() && q.oldestIsOnDiskLocked(limit) {
		q.readOldestUnlocking()
	}
	for size := int64(0); q.mayRemoveLocked() && len(batch) < min(n, moveMessages) && size < moveBytes; {
		m := q.popOldestLocked(limit)
		if m == nil {
			break
		}
		batch = append(batch, m)
		size += m.frameSize()
	}
	return batch
}

// discardLocked finishes messages that were removed from the queue without being delivered.
func (q Ref) discardLocked(messages ...*Message) {
	for _, m := range messages {
		q.doneLocked(m)
		q.recycleLocked(m)
	}
	q.releaseFinishedLocked()
	q.store.Trim() // otherwise the messages that a size limit keeps would retain a whole burst
	if c := q.channel; c != nil {
		c.noteDroppedLocked(len(messages))
		c.compactLaterLocked()
	}
}
