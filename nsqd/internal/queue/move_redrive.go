package queue

import (
	"context"
	"errors"
	"math"
	"time"

	"nsqraft/internal/api/policy"
)

var errRedriveLater = errors.New("the queue is starting, draining or closing, or its disk queue cannot be read")

// Durable reports whether neither the queue nor its topic is ephemeral.
func (q Ref) Durable() bool { return !q.topic.ephemeral && q.store != nil }

// Is reports whether the queue has these names. channel is empty for a topic's own queue.
func (q Ref) Is(topic, channel string) bool {
	return topic == q.topic.name && channel == q.channelName()
}

// Redrive moves up to limit of the oldest ready messages to one channel. Both queues must be durable, and
// must differ. After ctx ends, it stops at the end of a batch. If that channel is one of the queue's sources, the
// dead letters of the others stay.
func (q Ref) Redrive(ctx context.Context, to *Channel, limit int) policy.Redriven {
	if q.topic.dead.origins.Len() > 0 {
		if result, ok := q.redriveToSource(ctx, to, limit); ok {
			return result
		}
	}
	return q.redrive(ctx, destination{topic: to.topic, channel: to}, limit)
}

// redriveToSource is Redrive for a destination that is one of the sources. For any other, it moves nothing
// and returns false.
func (q Ref) redriveToSource(ctx context.Context, to *Channel, limit int) (result policy.Redriven, ok bool) {
	dead := &q.topic.dead
	dead.selecting.Lock()
	defer dead.selecting.Unlock()

	r := q.newRemover(Removal{To: to, Limit: limit, Deadline: time.Now().Add(time.Hour)})
	var err error
	for err == nil && !r.progress.Rotating {
		err = r.scan()
	}

	// A client repeats the request, and the channel must still count as a source once its dead letters are gone.
	if r.own > 0 {
		if dead.sources == nil {
			dead.sources = make(map[queueName]bool)
		}
		dead.sources[to.queueName()] = true
	}
	if err == nil && !dead.sources[to.queueName()] && !to.sendsDeadLettersTo(q.topic) { // it neither was nor is a source
		return result, false
	}

	for ended := r.progress.Pending == 0; err == nil && !ended && r.result.Done < int64(limit); {
		if r.result.Done > 0 && ctx.Err() != nil { // as in redrive, each request makes progress
			break
		}
		ended, err = r.step()
	}

	result = policy.Redriven{Moved: r.result.Done, Remaining: max(0, r.progress.Pending), Left: r.result.OtherSources}
	if err != nil {
		result.Blocked = err.Error()
	}
	return result, true
}

// sendsDeadLettersTo reports whether t is the dead-letter topic of the channel's policy.
func (c *Channel) sendsDeadLettersTo(t *Topic) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.backlog.enforcer.Load()
	return e != nil && e.policy.DeadLetterTopic == t.name
}

// redrive moves up to limit of the oldest ready messages. After ctx ends, it stops at the end of a batch.
// mu is not held.
func (q Ref) redrive(ctx context.Context, to destination, limit int) (result policy.Redriven) {
	q.mu.Lock()
	defer q.mu.Unlock()
	ready := func() int64 { return q.depthLocked() + q.moves.queued.messages }
	if q.channel != nil {
		ready = func() int64 {
			return q.depthLocked() + q.moves.queued.messages - q.deferredOnDiskLocked(time.Now().UnixNano())
		}
	}

	var err error
	for err == nil && limit > 0 && q.depthLocked() > 0 {
		// An expired context still permits one batch, so that each request makes progress.
		if result.Moved > 0 && ctx.Err() != nil {
			break
		}
		batch := q.takeOldestUnlocking(limit, math.MaxInt64)
		if len(batch) == 0 {
			if !q.mayRemoveLocked() || time.Now().UnixNano() < q.readRetryAt {
				err = errRedriveLater
			} else if ctx.Err() != nil {
				break
			}
			continue
		}

		var n int
		n, batch, err = q.moveQueuedUnlocking(batch, to, nil)
		q.putBackLocked(batch)
		result.Moved += int64(n)
		limit -= n
	}

	result.Remaining = ready()
	if err != nil {
		result.Blocked = err.Error()
	}
	return result
}
