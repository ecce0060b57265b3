package clusterinfo

import (
	"context"
	"encoding/binary"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// PublishMany is like Publish for several messages, which nsqd accepts or refuses together. A body may
// contain any bytes. If deferred is not 0, the caller must first check DefersBatches.
func (c *Client) PublishMany(ctx context.Context, nsqd, topic string, bodies [][]byte, deferred time.Duration) error {
	if err := (object{topic: topic}).check(); err != nil {
		return err
	}
	query := url.Values{"topic": {topic}, "binary": {"true"}}
	if deferred != 0 {
		query.Set("defer", strconv.FormatInt(deferred.Milliseconds(), 10))
	}

	batch := binary.BigEndian.AppendUint32(nil, uint32(len(bodies)))
	for _, body := range bodies {
		batch = binary.BigEndian.AppendUint32(batch, uint32(len(body)))
		batch = append(batch, body...)
	}
	return wrapDaemonError(nsqd, c.do(ctx, nsqd, &request{method: http.MethodPost, path: "/mpub", query: query, body: batch}))
}

// DefersBatches reports whether an nsqd applies the delay of PublishMany. Every nsqraft version does.
// Upstream's nsqd ignores the delay, and delivers the messages immediately.
func (c *Client) DefersBatches(ctx context.Context, nsqd string) (bool, error) {
	info, err := c.infoOf(ctx, nsqd)
	if err != nil {
		return false, wrapDaemonError(nsqd, err)
	}
	return strings.Contains(info.Version, "+raft."), nil
}
