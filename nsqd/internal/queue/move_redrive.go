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
// must differ. After ctx ends, it stops at the end of a batch.
func (q Ref) Redrive(ctx context.Context, to *Channel, limit int) policy.Redriven {
	return q.redrive(ctx, destination{topic: to.topic, channel: to}, limit)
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
	for err == nil && limit > 0 && q.depthLocked() > 0 && (result.Moved == 0 || ctx.Err() == nil) {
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
		result.Moved, limit = result.Moved+int64(n), limit-n
	}
	if result.Remaining = ready(); err != nil {
		result.Blocked = err.Error()
	}
	return result
}
