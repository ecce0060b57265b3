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

// A Message is one that nobody has finished yet, as an nsqd shows it.
type Message = wire.Message

var (
	// ErrNoMessages is returned by an nsqd that does not show messages: stock's, or one of a
	// version before ours.
	ErrNoMessages = errors.New("this nsqd does not support listing queued messages")
	// ErrNotAllowed is returned by an nsqd that shows them to others.
	ErrNotAllowed = errors.New("this nsqd allows access to queued messages only from addresses in its --allow-config-from-cidr")
)

// messagesLimit bounds an answer: 500 messages with 16 KiB of body each, as base64.
const messagesLimit = 12 << 20

// Messages returns up to limit messages of a channel, or of a topic that has none, that
// wait on one nsqd. It takes them from nobody.
func (c *Client) Messages(ctx context.Context, nsqd, topic, channel string, limit int) ([]Message, error) {
	o := object{topic, channel}
	if err := o.check(); err != nil {
		return nil, err
	}
	query := o.query()
	query.Set("limit", strconv.Itoa(limit))
	var answer wire.Messages
	if _, err := c.getJSON(ctx, nsqd, "/messages", query, messagesLimit, &answer); err != nil {
		return nil, of(nsqd, messagesError(err))
	}
	return answer.Messages, nil
}

// ChangeMessages has an nsqd do verb (delete, hurry or move, to another topic) to those of
// the messages that wait in a channel, and returns how many those were.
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
	err = c.do(ctx, nsqd, &question{method: http.MethodPost, path: "/messages/" + verb, query: query, limit: messagesLimit, read: func(body io.Reader, h http.Header) error {
		return decodeJSON(body, h, &answer)
	}})
	return answer.Done, of(nsqd, messagesError(err))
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
