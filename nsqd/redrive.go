package nsqd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"time"

	"nsqraft/internal/httpapi"
	"nsqraft/internal/policy"
	"nsqraft/internal/wire"
)

// The default and the maximum of the parameter limit of POST /messages/redrive.
const (
	redriveDefault = 1000
	redriveMax     = 100_000
)

var (
	errRedriveLimit  = invalidParameter("INVALID_LIMIT", fmt.Sprintf("limit must be between 1 and %d", redriveMax))
	errRedriveSource = invalidParameter("INVALID_ARG_TOPIC", "the source must not be ephemeral")
	errRedriveTopic  = invalidParameter("INVALID_ARG_TOPIC", "to must name a topic that is not ephemeral")
	errRedriveTarget = invalidParameter("INVALID_ARG_CHANNEL", "to_channel must name a channel that is neither ephemeral nor the source")

	errRedriveLater = errors.New("the queue is starting, draining or closing, or its disk queue cannot be read")
)

// redrive handles POST /messages/redrive?topic=&channel=&to=&to_channel=&limit=. Without a channel, the
// source is the topic's own queue.
func (a *httpAPI) redrive(r *http.Request) (any, error) {
	if !a.mayConfigure(r) {
		return nil, errForbidden
	}
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	limit := redriveDefault
	if params.Has("limit") {
		if limit, err = strconv.Atoi(params.Get("limit")); err != nil || limit < 1 || limit > redriveMax {
			return nil, errRedriveLimit
		}
	}
	found, err := a.browsedQueue(r, params)
	if err != nil {
		return nil, err
	}
	source, topic, channel := found.queue(), params.Get("to"), params.Get("to_channel")
	switch {
	case source.topic.ephemeral || source.store == nil:
		return nil, errRedriveSource
	case !wire.ValidTopic(topic) || wire.Ephemeral(topic):
		return nil, errRedriveTopic
	case !wire.ValidChannel(channel) || wire.Ephemeral(channel) || topic == source.topic.name && channel == source.channelName():
		return nil, errRedriveTarget
	}
	var to destination
	if to.topic, err = a.topics.getOrCreate(topic); err == nil {
		to.channel, err = to.topic.Channel(channel)
	}
	if err != nil {
		return nil, httpError(err)
	}
	ctx, cancel := context.WithTimeout(r.Context(), pageTime)
	defer cancel()
	return source.redrive(ctx, to, limit), nil
}

// redrive moves up to limit of the oldest ready messages. After ctx ends, it stops at the end of a batch.
// mu is not held.
func (q queueRef) redrive(ctx context.Context, to destination, limit int) (result policy.Redriven) {
	q.mu.Lock()
	defer q.mu.Unlock()
	ready := func() int64 { return q.depth() + q.outgoing.messages }
	if q.channel != nil {
		ready = func() int64 { return q.depth() + q.outgoing.messages - q.deferredOnDisk(time.Now().UnixNano()) }
	}
	var err error
	for err == nil && limit > 0 && q.depth() > 0 && (result.Moved == 0 || ctx.Err() == nil) {
		batch := q.takeOldest(limit, math.MaxInt64)
		if len(batch) == 0 {
			if !q.mayRemove() || time.Now().UnixNano() < q.readRetryAt {
				err = errRedriveLater
			} else if ctx.Err() != nil {
				break
			}
			continue
		}
		var n int
		n, batch, err = q.moveQueued(batch, to, nil)
		q.putBack(batch)
		result.Moved, limit = result.Moved+int64(n), limit-n
	}
	if result.Remaining = ready(); err != nil {
		result.Blocked = err.Error()
	}
	return result
}
