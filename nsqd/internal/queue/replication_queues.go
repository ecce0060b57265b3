package queue

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/replication"
)

// replicationQueues implements replication.Queues for a server's topics and channels.
type replicationQueues struct {
	env     *queueEnv
	topics  *topicTable
	trend   *diskspace.Trend
	listed  func(queue string) int64 // the unfinished messages in the ledger; set before Resume
	serving atomic.Bool              // the server has finished loading
}

// find returns the named topic or channel, and reports whether it exists.
func (q *replicationQueues) find(queue string) (_ Ref, found bool) {
	topic, channel, isChannel := strings.Cut(queue, ":")
	t := q.topics.find(topic)
	if t == nil {
		return Ref{}, false
	}
	if !isChannel {
		return t.Ref(), true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.channels[channel]
	if channel == replication.RetainedChannel {
		c = t.retainedLocked()
	}
	if c == nil {
		return Ref{}, false
	}
	return c.Ref(), true
}

// IDs implements replication.Queues.
func (q *replicationQueues) IDs() replication.IDs { return q.env.ids }

// Create implements replication.Queues.
func (q *replicationQueues) Create(queues []replication.Queue) error {
	topics := make(map[string]bool)
	channels := make(map[string][]datapath.SavedChannel)
	retaining := make(map[string]bool) // by topic: whether it has retained messages
	for _, queue := range queues {
		topic, channel, isChannel := strings.Cut(queue.Name, ":")
		topics[topic] = topics[topic] || (!isChannel && queue.Paused)
		switch {
		case channel == replication.RetainedChannel:
			retaining[topic] = true
		case isChannel:
			channels[topic] = append(channels[topic], datapath.SavedChannel{Name: channel, Paused: queue.Paused})
		case queue.Retention && !retaining[topic]:
			retaining[topic] = false
		}
	}

	for _, name := range slices.Sorted(maps.Keys(topics)) {
		pauses := initialPauses{topic: topics[name], channels: make(map[string]bool)}
		for _, c := range channels[name] {
			if c.Paused {
				pauses.channels[c.Name] = true
			}
		}

		t, err := q.topics.create(name, pauses)
		if err == nil && len(channels[name]) > 0 {
			err = t.addChannels(channels[name])
		}
		if err != nil {
			return err
		}
		if used, retains := retaining[name]; retains { // last, so that the channels above get no backfill
			t.retain(used)
		}
	}
	return nil
}

// Suppress implements replication.Queues.
func (q *replicationQueues) Suppress(queue string, keys *idset.Set) {
	b, found := q.find(queue)
	if !found {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.discardKeysUnlocking(keys)
}

// Distrust implements replication.Queues.
func (q *replicationQueues) Distrust(queue string, keys *idset.Set) {
	if b, found := q.find(queue); found && b.store != nil {
		b.store.distrust(keys)
	}
}

// Discard implements replication.Queues.
func (q *replicationQueues) Discard(queue string, keys *idset.Set) {
	b, found := q.find(queue)
	if !found {
		return
	}
	if b.channel == nil && b.store != nil {
		// After a crash, the ledger drops a channel's messages again, but not a topic's.
		defer b.store.Sync() // the store reports a failure
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.discardKeysUnlocking(keys)
	if q.serving.Load() { // otherwise see skipFinished
		b.skipDiscardedUnlocking()
		b.acquireDiskUnlocking() // another reader may have the last of them
		b.releaseDiskLocked()
	}
}

// skipDiscardedUnlocking reads the queue up to its first message that is not discarded. That corrects the depth
// without a consumer.
func (q Ref) skipDiscardedUnlocking() {
	read := q.topic.readAheadUnlocking
	if q.channel != nil {
		read = q.channel.readAheadUnlocking
	}
	for unfinished := q.held.unfinished; q.discarded != nil && q.held.unfinished <= unfinished && q.onDisk() > 0; {
		if read() != nil { // the store has reported it
			return
		}
	}
}

// skipFinished calls skipDiscarded for the channels in which a crash has left finished messages.
func (q *replicationQueues) skipFinished() {
	for _, t := range q.topics.sorted() {
		for _, c := range t.sorted() {
			c.mu.Lock()
			if !c.closing && c.backlog.onDisk() > q.listed(c.backlog.replication.queue) {
				c.Ref().skipDiscardedUnlocking()
			}
			c.mu.Unlock()
		}
	}
}

// replicationName is the key of replication's failure in the server's health. No queue has this name.
const replicationName = " replication"

// SetFailure implements replication.Queues.
func (q *replicationQueues) SetFailure(err error) {
	if err == nil {
		q.env.health.Succeeded(replicationName)
	} else {
		q.env.health.FailedUntilSuccess(replicationName, errors.New(err.Error())) // unwrapped, so that a full disk counts too
	}
}

// Unfinished implements replication.Queues.
func (q *replicationQueues) Unfinished() int { return q.topics.unfinishedCount() }

// Health implements replication.Queues.
func (q *replicationQueues) Health() error { return q.env.health.Err() }
