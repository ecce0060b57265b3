package clusterinfo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
)

// A Message is an unfinished message, as listed by an nsqd.
type Message = wire.Message

var (
	// ErrNoMessages is returned for an nsqd that cannot list messages: upstream NSQ or an older
	// nsqraft.
	ErrNoMessages = errors.New("this nsqd does not support listing queued messages")
	// ErrNotAllowed is returned if the nsqd denies this client access to its messages.
	ErrNotAllowed = errors.New("this nsqd denies access to queued messages")
	// ErrInvalidCursor is returned for a cursor that is not the Next of a MessagePage.
	ErrInvalidCursor = errors.New("invalid page cursor")
)

var (
	errNoPaging     = errors.New("this version supports neither paging nor search; upgrade it")
	errQueueDamaged = errors.New("a corrupt part of the disk queue was skipped")
)

const (
	// messagesLimit is the maximum response size: 500 messages with base64-encoded bodies of 16 KiB.
	messagesLimit = 12 << 20
	// wholeBodyLimit is the maximum size of a response with whole bodies. It admits a message of
	// 128 MiB.
	wholeBodyLimit = 172 << 20
	// searchTimeout is the least timeout of a request by ID, for which nsqd may read its whole
	// disk queue.
	searchTimeout = time.Minute
)

// A listing is a response to GET /messages.
type listing struct {
	wire.Messages
	More *bool `json:"more"` // nil if the nsqd ignores the filters
}

// listMessages sends GET /messages for o, with the parameters, limit and timeout of q.
func (c *Client) listMessages(ctx context.Context, nsqd string, o object, q *request) (answer listing, err error) {
	if err := o.check(); err != nil {
		return answer, err
	}
	for name, values := range o.query() {
		q.query[name] = values
	}
	q.path = "/messages"
	q.read = func(body io.Reader, h http.Header) error { return decodeJSON(body, h, &answer) }
	err = c.do(ctx, nsqd, q)
	if err == nil && answer.More == nil { // a caller might delete messages that it has not selected
		return listing{}, wrapDaemonError(nsqd, errNoPaging)
	}
	return answer, wrapDaemonError(nsqd, messagesError(err))
}

// lacksQueue reports whether err says that the nsqd does not have the topic or channel.
func lacksQueue(err error) bool {
	e, ok := errors.AsType[*StatusError](err)
	return ok && (e.is(http.StatusNotFound, "TOPIC_NOT_FOUND") || e.is(http.StatusNotFound, "CHANNEL_NOT_FOUND"))
}

// Messages returns up to limit unfinished messages of a channel on one nsqd, or of a topic without
// channels, in delivery order. It does not consume them.
func (c *Client) Messages(ctx context.Context, nsqd, topic, channel string, limit int) ([]Message, error) {
	q := &request{query: url.Values{"limit": {strconv.Itoa(limit)}}, limit: messagesLimit}
	answer, err := c.listMessages(ctx, nsqd, object{topic, channel}, q)
	return answer.Messages.Messages, err
}

// A MessageQuery describes one page of the unfinished messages of a channel.
type MessageQuery struct {
	Topic       string
	Channel     string // "": the messages queued in the topic itself
	Filter      wire.MessageFilter
	Cursor      string // Next of the previous page; "" for the first
	Limit       int
	WholeBodies bool // instead of the first 16 KiB
}

// A MessagePage is the result of a MessageQuery. It may be short or empty and still have a next page.
type MessagePage struct {
	Messages   []Message
	Next       string // "" on the last page
	Incomplete error  // why messages are missing that no later page has; nil if none are
}

// MessagePage returns one page of the unfinished messages on one nsqd, without consuming them. An
// nsqd without the topic or channel has no messages.
func (c *Client) MessagePage(ctx context.Context, nsqd string, q MessageQuery) (MessagePage, error) {
	r := &request{query: url.Values{"cursor": {q.Cursor}, "limit": {strconv.Itoa(q.Limit)}}, limit: messagesLimit}
	q.Filter.AddTo(r.query)
	if q.WholeBodies {
		r.query.Set("body", "full")
		r.limit = wholeBodyLimit
	}

	answer, err := c.listMessages(ctx, nsqd, object{q.Topic, q.Channel}, r)
	if lacksQueue(err) {
		return MessagePage{}, nil
	}
	if err != nil {
		return MessagePage{}, err
	}

	page := MessagePage{Messages: answer.Messages.Messages, Next: answer.Next}
	if answer.Damaged {
		page.Incomplete = wrapDaemonError(nsqd, errQueueDamaged)
	}
	return page, nil
}

// FindMessages returns the unfinished messages with the given IDs on one nsqd, and omits the IDs that
// it does not have. If there is one ID, the body is whole. Otherwise bodies are omitted.
func (c *Client) FindMessages(ctx context.Context, nsqd, topic, channel string, ids ...string) (found []Message, err error) {
	for asked := range slices.Chunk(distinct(ids), wire.MaxMessages) {
		answer, err := c.listMessages(ctx, nsqd, object{topic, channel}, &request{
			query: url.Values{"id": asked}, limit: wholeBodyLimit, timeout: max(c.opts.RequestTimeout, searchTimeout),
		})
		if lacksQueue(err) {
			break
		}
		if err != nil {
			return nil, err
		}

		for _, m := range answer.Messages.Messages {
			if len(ids) > 1 {
				m.Body, m.Truncated = nil, true
			}
			found = append(found, m)
		}
	}
	return found, nil
}

// An UnchangedError reports that an nsqd did not change all of the requested messages.
type UnchangedError struct {
	Requested int
	wire.Changed
}

func (e *UnchangedError) Error() string {
	var reasons []string
	if e.InFlight > 0 {
		reasons = append(reasons, fmt.Sprintf("%d in flight (pause the channel and wait until they are requeued)", e.InFlight))
	}
	if e.OverMemoryLimit > 0 {
		reasons = append(reasons, fmt.Sprintf("%d over nsqd's memory limit (repeat when the others are consumed)", e.OverMemoryLimit))
	}
	if rest := e.Requested - e.Done - e.InFlight - e.OverMemoryLimit; e.Changed.Error != "" {
		reasons = append(reasons, "nsqd stopped after an error: "+e.Changed.Error)
	} else if rest > 0 {
		reasons = append(reasons, fmt.Sprintf("%d no longer queued", rest))
	}
	return fmt.Sprintf("changed %d of %s: %s", e.Done, format.Count(e.Requested, "message"), strings.Join(reasons, "; "))
}

// ChangeMessages applies verb (delete, hurry or move) to the messages with the given IDs in a channel
// on one nsqd. to is the destination topic of a move. It returns the number of messages changed, also
// after an error. If the nsqd skipped some, the error wraps an *UnchangedError.
func (c *Client) ChangeMessages(ctx context.Context, nsqd, topic, channel, verb string, ids []string, to string) (done int, err error) {
	o := object{topic, channel}
	if err := o.check(); err != nil {
		return 0, err
	}

	ids = distinct(ids)
	total := UnchangedError{Requested: len(ids)}
	for part := range slices.Chunk(ids, wire.MaxMessages) {
		query := o.query()
		query["id"] = part
		if to != "" {
			query.Set("to", to)
		}

		var answer wire.Changed
		err := c.do(ctx, nsqd, &request{
			method: http.MethodPost, path: "/messages/" + verb, query: query, timeout: max(c.opts.RequestTimeout, searchTimeout),
			read: func(body io.Reader, h http.Header) error { return decodeJSON(body, h, &answer) },
		})
		if err != nil {
			return total.Done, wrapDaemonError(nsqd, messagesError(err))
		}

		total.Done += answer.Done
		total.InFlight += answer.InFlight
		total.OverMemoryLimit += answer.OverMemoryLimit
		total.Changed.Error = answer.Error
		if answer.Error != "" {
			break
		}
	}

	if total.Done < total.Requested || total.Changed.Error != "" {
		return total.Done, wrapDaemonError(nsqd, &total)
	}
	return total.Done, nil
}

// MoveWarnings returns the consequences of moving messages to the topic to that
// an operator may not expect. Each is one or two sentences.
func (v *View) MoveWarnings(to string) (warnings []string) {
	if wire.Ephemeral(to) {
		warnings = append(warnings,
			"Topic "+to+" is ephemeral: it drops messages that do not fit in memory, and loses all of them in a restart.")
	}

	t := v.Topic(to)
	if t == nil {
		return append(warnings, "Topic "+to+" does not exist and will be created.", noChannelWarning)
	}

	var channels []string
	for _, c := range t.Receivers() {
		channels = append(channels, c.Name)
	}
	if len(channels) == 0 {
		return append(warnings, noChannelWarning)
	}

	if len(channels) > 1 {
		names := format.List(channels[:min(len(channels), 10)])
		if len(channels) > 10 {
			names = "among them " + names
		}
		warnings = append(warnings, fmt.Sprintf("Each of the %d channels of %s receives a copy (%s), "+
			"even if it has processed the message before.", len(channels), to, names))
	}
	if !slices.ContainsFunc(channels, func(name string) bool { return !wire.Ephemeral(name) }) {
		warnings = append(warnings,
			"Topic "+to+" has only ephemeral channels, which drop their messages when the last consumer disconnects.")
	}
	return warnings
}

const noChannelWarning = "The destination has no channel. " +
	"Its messages stay in the topic until you create one or move them back with nsqctl redrive."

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
	case DeniedHost(err):
		return fmt.Errorf("%w: %s", ErrNotAllowed, e.reason())
	case ok && e.Status == http.StatusForbidden && !DeniedRole(err):
		return ErrNotAllowed
	case ok && e.is(http.StatusBadRequest, "INVALID_CURSOR"):
		return ErrInvalidCursor
	}
	return err
}
