package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/queue"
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
)

// redrive handles POST /messages/redrive?topic=&channel=&to=&to_channel=&limit=. Without a channel, the
// source is the topic's own queue.
func (a *API) redrive(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	limit, err := redriveLimit(params)
	if err != nil {
		return nil, err
	}
	source, err := a.browsedQueue(r, params)
	if err != nil {
		return nil, err
	}
	to, err := a.redriveTarget(source, params)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), pageTime)
	defer cancel()
	return source.Redrive(ctx, to, limit), nil
}

func redriveLimit(params url.Values) (int, error) {
	if !params.Has("limit") {
		return redriveDefault, nil
	}
	limit, err := strconv.Atoi(params.Get("limit"))
	if err != nil || limit < 1 || limit > redriveMax {
		return 0, errRedriveLimit
	}
	return limit, nil
}

// redriveTarget returns the channel that the parameters to and to_channel name, and creates it if necessary.
func (a *API) redriveTarget(source queue.Ref, params url.Values) (*queue.Channel, error) {
	topic, channel := params.Get("to"), params.Get("to_channel")
	switch {
	case !source.Durable():
		return nil, errRedriveSource
	case !wire.ValidTopic(topic) || wire.Ephemeral(topic):
		return nil, errRedriveTopic
	case !wire.ValidChannel(channel) || wire.Ephemeral(channel) || source.Is(topic, channel):
		return nil, errRedriveTarget
	}
	toTopic, err := a.queues.Topic(topic)
	if err != nil {
		return nil, httpError(err)
	}
	to, err := toTopic.Channel(channel)
	if err != nil {
		return nil, httpError(err)
	}
	return to, nil
}
