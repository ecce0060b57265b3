package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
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
	source, err := a.browsedQueue(r, params)
	if err != nil {
		return nil, err
	}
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
	ctx, cancel := context.WithTimeout(r.Context(), pageTime)
	defer cancel()
	return source.Redrive(ctx, to, limit), nil
}
