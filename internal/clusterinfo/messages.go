package clusterinfo

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"nsqraft/internal/wire"
)

// A Message is an unfinished message, as listed by an nsqd.
type Message = wire.Message

var (
	// ErrNoMessages is returned for an nsqd that cannot list messages: upstream NSQ or an older
	// nsqraft.
	ErrNoMessages = errors.New("this nsqd does not support listing queued messages")
	// ErrNotAllowed is returned if the nsqd denies this client access to its messages.
	ErrNotAllowed = errors.New("this nsqd allows access to queued messages only from addresses in its --allow-config-from-cidr")
)

// messagesLimit is the maximum response size: 500 messages with base64-encoded bodies of 16 KiB.
const messagesLimit = 12 << 20

// Messages returns up to limit unfinished messages of a channel on one nsqd, or of a topic without
// channels. It does not consume them.
func (c *Client) Messages(ctx context.Context, nsqd, topic, channel string, limit int) ([]Message, error) {
	o := object{topic, channel}
	if err := o.check(); err != nil {
		return nil, err
	}
	query := o.query()
	query.Set("limit", strconv.Itoa(limit))
	var answer wire.Messages
	if _, err := c.getJSON(ctx, nsqd, "/messages", query, messagesLimit, &answer); err != nil {
		return nil, wrapDaemonError(nsqd, messagesError(err))
	}
	return answer.Messages, nil
}

// ChangeMessages applies verb (delete, hurry or move) to the messages with the given IDs in a channel
// on one nsqd. to is the destination topic of a move. It returns the number of messages affected.
func (c *Client) ChangeMessages(ctx context.Context, nsqd, topic, channel, verb string, ids []string, to string) (done int, err error) {
	o := object{topic, channel}
	if err := o.check(); err != nil {
		return 0, err
	}
	query := o.query()
	query["id"] = ids
	if to != "" {
		query.Set("to", to)
	}
	var answer wire.Changed
	err = c.do(ctx, nsqd, &request{method: http.MethodPost, path: "/messages/" + verb, query: query, limit: messagesLimit, read: func(body io.Reader, h http.Header) error {
		return decodeJSON(body, h, &answer)
	}})
	return answer.Done, wrapDaemonError(nsqd, messagesError(err))
}

func (o object) query() url.Values {
	query := url.Values{"topic": {o.topic}}
	if o.channel != "" {
		query.Set("channel", o.channel)
	}
	return query
}

func messagesError(err error) error {
	e, ok := errors.AsType[*StatusError](err)
	switch {
	case ok && e.Status == http.StatusNotFound && e.Text == "NOT_FOUND":
		return ErrNoMessages
	case ok && e.Status == http.StatusForbidden:
		return ErrNotAllowed
	}
	return err
}
