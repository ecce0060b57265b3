package nsqd

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"nsqraft/internal/httpapi"
	"nsqraft/internal/wire"
)

const (
	// messagesShown is the default limit of GET /messages.
	messagesShown = 20
	// bodyShown is the number of bytes to which a listing truncates each body by default.
	bodyShown = 16 << 10
	// pageTime is how long nsqd searches for the messages of one page. It is well below the
	// request timeout of nsqadmin and nsqctl.
	pageTime = time.Second
)

var (
	errInvalidID       = invalidParameter("INVALID_MESSAGE_ID", "at least one id is required, and each has 16 characters")
	errTooManyIDs      = invalidParameter("TOO_MANY_MESSAGE_IDS", fmt.Sprintf("a request accepts at most %d id parameters", maxListed))
	errInvalidLimit    = invalidParameter("INVALID_LIMIT", "limit must be a positive integer")
	errInvalidCursor   = invalidParameter("INVALID_CURSOR", "cursor must be empty, or the value of next in the previous response")
	errInvalidState    = invalidParameter("INVALID_STATE", wire.ErrInvalidState.Error())
	errInvalidAttempts = invalidParameter("INVALID_MIN_ATTEMPTS", wire.ErrInvalidAttempts.Error())
	errInvalidBodyMode = invalidParameter("INVALID_ARG_BODY", "body must be full for a listing, and full or raw for a single id")
	errMessageNotFound = httpapi.NewError(http.StatusNotFound, "MESSAGE_NOT_FOUND")
)

func invalidParameter(code, reason string) *httpapi.Error {
	return &httpapi.Error{Status: http.StatusBadRequest, Text: code, Header: http.Header{"X-Nsq-Reason": {reason}}}
}

// messages handles GET /messages?topic=&channel=. It lists unfinished messages without consuming
// them. Without a channel, it lists the messages queued in the topic. Because bodies may contain
// secrets, it is restricted to --allow-config-from-cidr.
func (a *httpAPI) messages(r *http.Request) (any, error) {
	if !a.mayConfigure(r) {
		return nil, errForbidden
	}
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	q, err := parsePageQuery(params)
	if err != nil {
		return nil, err
	}
	queue, err := a.browsedQueue(r, params)
	switch {
	case err != nil:
		return nil, err
	case params.Get("id") != "":
		return messagesByID(r, params, queue.browser())
	case params.Get("body") == "raw":
		return nil, errInvalidBodyMode
	case params.Has("cursor") || params.Has("body") || q.filter != wire.MessageFilter{}:
		return messagePage(queue.browser(), q)
	}
	return nextMessages(queue, q.limit)
}

// A browsable is a topic or a channel.
type browsable interface {
	Messages(most int) ([]WaitingMessage, error)
	browser() browser
	queue() queueRef
}

// browsedQueue returns the channel that r names, or else its topic.
func (a *httpAPI) browsedQueue(r *http.Request, params url.Values) (browsable, error) {
	if params.Has("channel") {
		return a.channel(r)
	}
	name, err := topicArg(params)
	if err != nil {
		return nil, err
	}
	topic := a.topics.find(name)
	if topic == nil {
		return nil, errTopicNotFound
	}
	return topic, nil
}

func parsePageQuery(params url.Values) (q pageQuery, err error) {
	q = pageQuery{limit: messagesShown, maxBody: bodyShown, deadline: time.Now().Add(pageTime)}
	if text := params.Get("limit"); text != "" {
		if q.limit, err = strconv.Atoi(text); err != nil || q.limit < 1 {
			return q, errInvalidLimit
		}
		q.limit = min(q.limit, maxListed)
	}
	switch params.Get("body") {
	case "":
	case "full", "raw":
		q.maxBody = math.MaxInt
	default:
		return q, errInvalidBodyMode
	}
	if q.from, err = parseCursor(params.Get("cursor")); err != nil {
		return q, errInvalidCursor
	}
	switch q.filter, err = wire.ParseMessageFilter(params); {
	case errors.Is(err, wire.ErrInvalidState):
		return q, errInvalidState
	case err != nil:
		return q, errInvalidAttempts
	}
	return q, nil
}

// nextMessages responds with the head of the queue in delivery order.
func nextMessages(queue browsable, limit int) (wire.Messages, error) {
	seen, err := queue.Messages(limit)
	depth, unfinished := queue.browser().counts()
	answer := wire.Messages{Depth: depth, Messages: make([]wire.Message, len(seen)), More: unfinished > int64(len(seen))}
	for i := range seen {
		answer.Messages[i] = seen[i].describe(bodyShown)
	}
	return answer, err
}

// messagePage responds with one page of a paged listing.
func messagePage(br browser, q pageQuery) (wire.Messages, error) {
	p, err := br.page(q)
	answer := wire.Messages{Messages: p.messages, Damaged: p.damaged}
	answer.Depth, _ = br.counts()
	if p.next != nil {
		answer.More, answer.Next = true, p.next.String()
	}
	return answer, err
}

// messagesByID responds with the requested messages. Only a single message has its whole body.
func messagesByID(r *http.Request, params url.Values, br browser) (any, error) {
	ids, err := messageIDs(r)
	if err != nil {
		return nil, err
	}
	maxBody := math.MaxInt
	if len(ids) > 1 {
		if maxBody = bodyShown; params.Get("body") != "" {
			return nil, errInvalidBodyMode
		}
	}
	found, err := br.find(r.Context(), ids, maxBody)
	switch {
	case err != nil:
		return nil, err
	case params.Get("body") != "raw":
		depth, _ := br.counts()
		return wire.Messages{Depth: depth, Messages: found}, nil
	case len(found) == 0:
		return nil, errMessageNotFound
	}
	return &httpapi.Response{Value: found[0].Body, Header: http.Header{
		"Content-Type": {"application/octet-stream"}, "X-Content-Type-Options": {"nosniff"},
	}}, nil
}

// messageIDs returns the message IDs in r. There must be between 1 and maxListed of them.
func messageIDs(r *http.Request) ([]MessageID, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	switch n := len(params["id"]); {
	case n == 0:
		return nil, errInvalidID
	case n > maxListed:
		return nil, errTooManyIDs
	}
	var ids []MessageID
	for _, text := range params["id"] {
		if len(text) != len(MessageID{}) {
			return nil, errInvalidID
		}
		ids = append(ids, MessageID([]byte(text)))
	}
	return ids, nil
}

// changeMessages returns the handler of POST /messages/...?topic=&channel=&id=&id=..., which is
// restricted to --allow-config-from-cidr.
func (a *httpAPI) changeMessages(op func(*Channel) messageChange) httpapi.Handler {
	return func(r *http.Request) (any, error) {
		channel, ids, err := a.channelAndMessages(r)
		if err != nil {
			return nil, err
		}
		return changeResponse(channel.change(r.Context(), ids, op(channel)))
	}
}

// changeResponse reports an error in the result if some messages were changed before it, because an
// error status would tell the client that none was.
func changeResponse(result wire.Changed, err error) (wire.Changed, error) {
	if err != nil && result.Done > 0 {
		result.Error, err = err.Error(), nil
	}
	return result, httpError(err)
}

func (a *httpAPI) channelAndMessages(r *http.Request) (*Channel, []MessageID, error) {
	if !a.mayConfigure(r) {
		return nil, nil, errForbidden
	}
	channel, err := a.channel(r)
	if err != nil {
		return nil, nil, err
	}
	ids, err := messageIDs(r)
	return channel, ids, err
}

// moveMessages handles POST /messages/move. The parameter "to" names the destination topic.
func (a *httpAPI) moveMessages(r *http.Request) (any, error) {
	channel, ids, err := a.channelAndMessages(r)
	if err != nil {
		return nil, err
	}
	name := r.URL.Query().Get("to")
	if !wire.ValidTopic(name) {
		return nil, errInvalidArgTopic
	}
	if err := channel.checkMoveTo(name); err != nil {
		return nil, invalidParameter("INVALID_ARG_TOPIC", err.Error())
	}
	to, err := a.topics.getOrCreate(name)
	if err != nil {
		return nil, httpError(err)
	}
	return changeResponse(channel.change(r.Context(), ids, channel.moving(to)))
}
