package api

import (
	"net/http"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/units"
	"nsqraft/nsqadmin/internal/backend"
)

// A publishJSON holds the message fields of a publish request.
type publishJSON struct {
	Body       string `json:"body"`
	BodyBase64 []byte `json:"body_base64"` // alternative to Body
	Count      int    `json:"count"`       // 0: once
	DeferMS    int64  `json:"defer"`       // milliseconds, as in nsqd's API
	Node       string `json:"node"`        // "": any nsqd that has the topic
}

// applyTo turns a into the publish action that p describes.
func (p *publishJSON) applyTo(a *backend.Action) {
	a.Name = "publish"
	a.Node = p.Node
	a.Count = p.Count
	a.Deferred = time.Duration(min(max(p.DeferMS, -1), int64(maxDefer/time.Millisecond))) * time.Millisecond
	a.Body = []byte(p.Body)
	if len(p.BodyBase64) > 0 {
		a.Body = p.BodyBase64
	}
}

// maxDefer keeps a requested delay from overflowing. nsqd's own limit is far lower.
const maxDefer = 365 * 24 * time.Hour

// showMessages responds with newly published messages of a topic, once it has n messages or
// wait has elapsed. Parameters: n (default 10, at most 100) and wait (default 2s, at most 30s).
//
// If n is absent and the topic has a channel named "peek", it shows that channel instead, as
// upstream nsqadmin does.
func (a *API) showMessages(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}

	topic := chi.URLParam(r, "topic")
	if t := a.backend.FirstView(r.Context()).Topic(topic); !params.Has("n") && t != nil && t.Channel("peek") != nil {
		chi.RouteContext(r.Context()).URLParams.Add("channel", "peek")
		return a.showChannel(r)
	}

	n, err := intParam(params, "n", 1, backend.MaxPeeked, 10, backend.ErrInvalidCount)
	if err != nil {
		return nil, err
	}
	wait := 2 * time.Second
	if params.Has("wait") {
		if wait, err = units.ParseDuration(params.Get("wait")); err != nil || wait <= 0 || wait > backend.MaxPeekWait {
			return nil, errInvalidWait
		}
	}

	messages, left, err := a.backend.PeekWithWarnings(r, topic, n, wait)
	if err != nil {
		return nil, err
	}

	answer := struct {
		Messages []*messageJSON `json:"messages"` // in order of arrival
		Message  string         `json:"message"`  // warnings about skipped nsqds
	}{[]*messageJSON{}, backend.WarningOf(left)}
	for _, m := range messages {
		answer.Messages = append(answer.Messages, newMessageJSON(m))
	}
	return answer, nil
}

// A messageJSON is the API representation of a peeked message.
type messageJSON struct {
	ID        string    `json:"id"`
	Published time.Time `json:"published"`
	Attempts  uint16    `json:"attempts"`
	Node      string    `json:"node"`
	Size      int       `json:"size"` // bytes
	Body      *string   `json:"body,omitempty"`
	Base64    []byte    `json:"body_base64,omitempty"` // of a body that is not UTF-8
	Truncated bool      `json:"truncated,omitempty"`
}

func newMessageJSON(p *backend.PeekedMessage) *messageJSON {
	row := &messageJSON{ID: p.ID, Published: p.Published, Attempts: p.Attempts, Node: p.Node, Size: p.Size, Truncated: len(p.Body) < p.Size}
	if body, ok := p.UTF8(); ok {
		text := string(body)
		row.Body = &text
	} else {
		row.Base64 = p.Body
	}
	return row
}
