package nsqd

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"nsqraft/internal/httpapi"
	"nsqraft/internal/wire"
)

const (
	// messagesShown is the default limit of GET /messages.
	messagesShown = 20
	// bodyShown is the number of bytes to which a listing truncates each body. A request for a
	// single ID returns the whole body.
	bodyShown = 16 << 10
)

var errInvalidID = httpapi.NewError(http.StatusBadRequest, "INVALID_MESSAGE_ID")

// messages handles GET /messages?topic=&channel=&limit=, or &id= for a single message. It lists
// unfinished messages without consuming them. Without a channel, it lists the messages queued in
// the topic. Because bodies may contain secrets, it is restricted to --allow-config-from-cidr.
func (a *httpAPI) messages(r *http.Request) (any, error) {
	if !a.mayConfigure(r) {
		return nil, errForbidden
	}
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	most, one := messagesShown, params.Get("id")
	if text := params.Get("limit"); text != "" {
		if most, err = strconv.Atoi(text); err != nil || most < 1 {
			return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_LIMIT")
		}
	}
	if one != "" {
		most = maxListed
	}
	seen, depth, err := a.listMessages(r, params, most, one == "")
	if err == nil && one != "" && !slices.ContainsFunc(seen, func(m WaitingMessage) bool { return m.ID.String() == one }) {
		seen, depth, err = a.listMessages(r, params, most, true)
	}
	if err != nil {
		return nil, err
	}
	answer := wire.Messages{Depth: depth, Messages: []wire.Message{}}
	for _, m := range seen {
		if one != "" && m.ID.String() != one {
			continue
		}
		shown := wire.Message{ID: m.ID.String(), Timestamp: m.Time.UnixNano(), Attempts: m.Attempts, State: m.State, Size: len(m.Body), Body: m.Body}
		if !m.Due.IsZero() {
			shown.Due = m.Due.UnixNano()
		}
		if one == "" {
			shown.Body = m.Body[:min(len(m.Body), bodyShown)]
		}
		answer.Messages = append(answer.Messages, shown)
	}
	return answer, nil
}

// listMessages returns the messages and the depth of the channel, or of the topic if no channel is
// named. It reads from disk only if fetch is set.
func (a *httpAPI) listMessages(r *http.Request, params url.Values, most int, fetch bool) (seen []WaitingMessage, depth int64, err error) {
	if params.Has("channel") {
		channel, err := a.channel(r)
		if err != nil {
			return nil, 0, err
		}
		seen, err = channel.list(most, fetch)
		return seen, channel.depth(), err
	}
	name, err := topicArg(params)
	if err != nil {
		return nil, 0, err
	}
	topic := a.topics.find(name)
	if topic == nil {
		return nil, 0, errTopicNotFound
	}
	seen, err = topic.list(most, fetch)
	return seen, topic.depth(), err
}

func (c *Channel) depth() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.backlog.depth()
}

func (t *Topic) depth() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.backlog.depth()
}

// messageIDs returns the message IDs in r. There must be between 1 and maxListed of them.
func messageIDs(r *http.Request) ([]MessageID, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	if n := len(params["id"]); n == 0 || n > maxListed {
		return nil, errInvalidID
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
func (a *httpAPI) changeMessages(change func(*Channel, []MessageID) int) httpapi.Handler {
	return func(r *http.Request) (any, error) {
		channel, ids, err := a.channelAndMessages(r)
		if err != nil {
			return nil, err
		}
		return wire.Changed{Done: change(channel, ids)}, nil
	}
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
	to, err := a.topics.getOrCreate(name)
	if err != nil {
		return nil, httpError(err)
	}
	n, err := channel.MoveMessages(ids, to)
	if errors.Is(err, errSameTopic) {
		return nil, errInvalidArgTopic
	}
	return wire.Changed{Done: n}, httpError(err)
}
