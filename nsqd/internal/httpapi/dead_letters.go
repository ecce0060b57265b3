package httpapi

import (
	"net/http"
	"net/url"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/queue"
)

// The routes under /dead-letters work on one durable queue, which the parameters topic and channel name as in
// GET /messages.

var (
	errDeleteAll = invalidParameter("INVALID_FILTER", "select the dead letters to delete, or set all=true")
	errLiveTopic = invalidParameter("DEAD_LETTER_SOURCE", "the topic holds live messages; name the dead-letter topic of its policy")
	errAnySource = invalidParameter("INVALID_FILTER", "any_source must be true or false, and requires to and to_channel")
)

// A deadLetterRequest has the parameters that all routes under /dead-letters share.
type deadLetterRequest struct {
	params url.Values
	queue  queue.Ref
	filter wire.DeadLetterFilter
}

// deadLetters returns the handler that parses a deadLetterRequest and passes it to serve. Like /messages, it
// is restricted to --allow-config-from-cidr.
func (a *API) deadLetters(serve func(deadLetterRequest) (any, error)) httpapi.Handler {
	return func(r *http.Request) (_ any, err error) {
		var d deadLetterRequest
		if d.params, err = httpapi.Query(r); err != nil {
			return nil, err
		}
		if d.filter, err = wire.ParseDeadLetterFilter(d.params); err != nil {
			return nil, invalidParameter("INVALID_FILTER", err.Error())
		}
		if d.queue, err = a.browsedQueue(r, d.params); err != nil {
			return nil, err
		} else if !d.queue.Durable() {
			return nil, errRedriveSource
		}
		return serve(d)
	}
}

// listDeadLetters handles GET /dead-letters.
func listDeadLetters(d deadLetterRequest) (any, error) {
	q, err := parsePageQuery(d.params)
	if err != nil {
		return nil, err
	} else if d.params.Get("body") == "raw" {
		return nil, errInvalidBodyMode
	}
	q.Filter = wire.MessageFilter{}
	return d.queue.DeadLetters(d.filter, q)
}

// countDeadLetters handles GET /dead-letters/counts.
func countDeadLetters(d deadLetterRequest) (any, error) {
	from, err := queue.ParseDeadLetterCursor(d.params.Get("cursor"))
	if err != nil {
		return nil, errInvalidCursor
	}
	return d.queue.CountDeadLetters(d.filter, from, time.Now().Add(pageTime))
}

func (d deadLetterRequest) removal() (r queue.Removal, err error) {
	r = queue.Removal{Filter: d.filter, Deadline: time.Now().Add(pageTime)}
	if r.From, err = queue.ParseDeadLetterCursor(d.params.Get("cursor")); err != nil {
		return r, errInvalidCursor
	}
	r.Limit, err = redriveLimit(d.params)
	return r, err
}

// deleteDeadLetters handles POST /dead-letters/delete.
func deleteDeadLetters(d deadLetterRequest) (any, error) {
	r, err := d.removal()
	if err != nil {
		return nil, err
	}
	selection := make(url.Values)
	d.filter.AddTo(selection)
	if len(selection) == 0 && d.params.Get("all") != "true" {
		return nil, errDeleteAll
	}
	if d.queue.IsDeadLetterSource() {
		return nil, errLiveTopic
	}
	r.Delete = true
	return d.queue.RemoveDeadLetters(r), nil
}

// redriveDeadLetters handles POST /dead-letters/redrive.
func (a *API) redriveDeadLetters(d deadLetterRequest) (any, error) {
	r, err := d.removal()
	if err != nil {
		return nil, err
	}
	named := d.params.Has("to") || d.params.Has("to_channel")
	switch text := d.params.Get("any_source"); {
	case text == "true" && named:
		r.AnySource = true
	case text != "" && text != "false":
		return nil, errAnySource
	}
	if named {
		if r.To, err = a.redriveTarget(d.queue, d.params); err != nil {
			return nil, err
		}
	}
	return d.queue.RemoveDeadLetters(r), nil
}
