package httpapi

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue"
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
	errInvalidID  = invalidParameter("INVALID_MESSAGE_ID", "at least one id is required, and each has 16 characters")
	errTooManyIDs = invalidParameter("TOO_MANY_MESSAGE_IDS",
		fmt.Sprintf("a request accepts at most %d id parameters", wire.MaxMessages))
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
func (a *API) messages(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	q, err := parsePageQuery(params)
	if err != nil {
		return nil, err
	}

	source, err := a.browsedQueue(r, params)
	var listed wire.Messages
	switch {
	case err != nil:
		return nil, err
	case params.Get("id") != "":
		return messagesByID(r, params, source)
	case params.Get("body") == "raw":
		return nil, errInvalidBodyMode
	case params.Has("cursor") || params.Has("body") || q.Filter != wire.MessageFilter{}:
		listed, err = source.Page(q)
	default:
		listed, err = source.Head(q.Limit, bodyShown)
	}
	source.AddOrigins(listed.Messages)
	return listed, err
}

// browsedQueue returns the channel that r names, or else its topic.
func (a *API) browsedQueue(r *http.Request, params url.Values) (queue.Ref, error) {
	if params.Has("channel") {
		channel, err := a.channel(r)
		if err != nil {
			return queue.Ref{}, err
		}
		return channel.Ref(), nil
	}
	name, err := topicArg(params)
	if err != nil {
		return queue.Ref{}, err
	}
	topic := a.queues.FindTopic(name)
	if topic == nil {
		return queue.Ref{}, errTopicNotFound
	}
	return topic.Ref(), nil
}

func parsePageQuery(params url.Values) (q queue.PageQuery, err error) {
	q = queue.PageQuery{Limit: messagesShown, MaxBody: bodyShown, Deadline: time.Now().Add(pageTime)}
	if text := params.Get("limit"); text != "" {
		if q.Limit, err = strconv.Atoi(text); err != nil || q.Limit < 1 {
			return q, errInvalidLimit
		}
		q.Limit = min(q.Limit, wire.MaxMessages)
	}

	switch params.Get("body") {
	case "":
	case "full", "raw":
		q.MaxBody = math.MaxInt
	default:
		return q, errInvalidBodyMode
	}
	if q.From, err = queue.ParseCursor(params.Get("cursor")); err != nil {
		return q, errInvalidCursor
	}
	switch q.Filter, err = wire.ParseMessageFilter(params); {
	case errors.Is(err, wire.ErrInvalidState):
		return q, errInvalidState
	case err != nil:
		return q, errInvalidAttempts
	}
	return q, nil
}

// messagesByID responds with the requested messages. Only a single message has its whole body.
func messagesByID(r *http.Request, params url.Values, source queue.Ref) (any, error) {
	ids, err := messageIDs(r)
	if err != nil {
		return nil, err
	}

	maxBody := math.MaxInt
	if len(ids) > 1 {
		maxBody = bodyShown
		if params.Get("body") != "" {
			return nil, errInvalidBodyMode
		}
	}

	found, err := source.Find(r.Context(), ids, maxBody)
	switch {
	case err != nil:
		return nil, err
	case params.Get("body") != "raw":
		source.AddOrigins(found.Messages)
		return found, nil
	case len(found.Messages) == 0:
		return nil, errMessageNotFound
	}
	return &httpapi.Response{Value: found.Messages[0].Body, Header: http.Header{
		"Content-Type": {"application/octet-stream"}, "X-Content-Type-Options": {"nosniff"},
	}}, nil
}

// messageIDs returns the message IDs in r. There must be between 1 and wire.MaxMessages of them.
func messageIDs(r *http.Request) ([]protocol.MessageID, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	switch n := len(params["id"]); {
	case n == 0:
		return nil, errInvalidID
	case n > wire.MaxMessages:
		return nil, errTooManyIDs
	}
	var ids []protocol.MessageID
	for _, text := range params["id"] {
		if len(text) != len(protocol.MessageID{}) {
			return nil, errInvalidID
		}
		ids = append(ids, protocol.MessageID([]byte(text)))
	}
	return ids, nil
}

// changeMessages returns the handler of POST /messages/...?topic=&channel=&id=&id=..., which is
// restricted to --allow-config-from-cidr.
func (a *API) changeMessages(change func(*queue.Channel, context.Context, []protocol.MessageID) (wire.Changed, error)) httpapi.Handler {
	return func(r *http.Request) (any, error) {
		channel, ids, err := a.channelAndMessages(r)
		if err != nil {
			return nil, err
		}
		return changeResponse(change(channel, r.Context(), ids))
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

func (a *API) channelAndMessages(r *http.Request) (*queue.Channel, []protocol.MessageID, error) {
	channel, err := a.channel(r)
	if err != nil {
		return nil, nil, err
	}
	ids, err := messageIDs(r)
	return channel, ids, err
}

// moveMessages handles POST /messages/move. The parameter "to" names the destination topic.
func (a *API) moveMessages(r *http.Request) (any, error) {
	channel, ids, err := a.channelAndMessages(r)
	if err != nil {
		return nil, err
	}
	name := r.URL.Query().Get("to")
	if !wire.ValidTopic(name) {
		return nil, errInvalidArgTopic
	}
	if err := channel.CheckMoveTo(name); err != nil {
		return nil, invalidParameter("INVALID_ARG_TOPIC", err.Error())
	}
	to, err := a.queues.Topic(name)
	if err != nil {
		return nil, httpError(err)
	}
	return changeResponse(channel.MoveByID(r.Context(), ids, to))
}
