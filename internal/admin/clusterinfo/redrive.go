package clusterinfo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/ctxtime"
)

const (
	// redriveBatch is the limit of one request, which nsqd also ends after about a second.
	redriveBatch = 10_000
	// redriveTimeout is the least timeout of one request, which syncs and replicates its messages.
	redriveTimeout = 30 * time.Second
	// redriveRetry is the pause after nsqd reported remaining messages but moved none.
	redriveRetry = 100 * time.Millisecond
)

// ErrNoRedrive is returned for upstream nsqd, which cannot redrive.
var ErrNoRedrive = errors.New("this version does not support redrive; upgrade it")

// A Redrive moves ready messages from the queues of one topic into one channel on the same nsqd.
type Redrive struct {
	Topic         string
	Queues        []string // channels of Topic, in the order of use; "" is the topic's own queue
	To, ToChannel string
}

// Redrive moves up to limit messages on one nsqd, and calls moved with the size of each batch. A queue
// that the nsqd does not have counts as empty. If ctx is cancelled, Redrive finishes the current batch,
// so that moved has reported every message unless the error wraps ErrUnknownOutcome.
func (c *Client) Redrive(ctx context.Context, nsqd string, r Redrive, limit int64, moved func(int64)) error {
	// Messages pass from a topic's own queue to its channels meanwhile, so every round visits all queues.
	for progressed := time.Now(); ; {
		before := limit
		var remaining int64
		for _, queue := range r.Queues {
			if limit <= 0 {
				return nil
			}
			if err := ctx.Err(); err != nil {
				return err
			}

			batch, err := c.redriveOnce(context.WithoutCancel(ctx), nsqd, r, queue, min(limit, redriveBatch))
			if err != nil {
				return err
			}
			moved(batch.Moved)
			limit -= batch.Moved
			remaining += batch.Remaining
			if batch.Blocked != "" && limit > 0 {
				return fmt.Errorf("stopped moving messages: %s", batch.Blocked)
			}
			if batch.Moved > 0 {
				break // the earlier queue has the older messages
			}
		}

		switch {
		case limit < before:
			progressed = time.Now()
		case remaining <= 0:
			return nil
		case time.Since(progressed) > c.opts.RequestTimeout:
			return fmt.Errorf("no message was moved for %v although the source has %s",
				c.opts.RequestTimeout, format.Count(remaining, "message"))
		case !ctxtime.Sleep(ctx, redriveRetry):
			return ctx.Err()
		}
	}
}

func (c *Client) redriveOnce(ctx context.Context, nsqd string, r Redrive, queue string, limit int64) (batch policy.Redriven, err error) {
	query := object{r.Topic, queue}.query()
	query.Set("to", r.To)
	query.Set("to_channel", r.ToChannel)
	query.Set("limit", strconv.FormatInt(limit, 10))
	err = c.do(ctx, nsqd, &request{
		method: http.MethodPost, path: "/messages/redrive", query: query, timeout: max(c.opts.RequestTimeout, redriveTimeout),
		read: func(body io.Reader, h http.Header) error { return decodeJSON(body, h, &batch) },
	})
	switch {
	case lacksQueue(err):
		return batch, nil
	case errorCode(err) == "NOT_FOUND":
		return batch, ErrNoRedrive
	case err == nil && (batch.Moved < 0 || batch.Moved > limit):
		return batch, invalid(fmt.Errorf("it reports %d moved messages for a limit of %d", batch.Moved, limit))
	}
	return batch, messagesError(err)
}
