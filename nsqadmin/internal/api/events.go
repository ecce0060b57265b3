package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/backend"
)

const (
	// maxStreams limits the number of concurrent event streams.
	maxStreams = 512
	// viewEvery is the minimum interval between two view events.
	viewEvery = time.Second
	// heartbeat is the interval between heartbeat events. They keep proxies from closing an
	// idle stream, reveal disconnected clients, and let pages detect within 5 s that nsqadmin
	// is down.
	heartbeat = 2 * time.Second
	// streamTimeout limits each write. The listener's timeout is not enough for HTTP/2, where
	// one stream can be stuck while its connection is not.
	streamTimeout = 30 * time.Second
)

var errTooManyStreams = &httpapi.Error{
	Status: http.StatusServiceUnavailable,
	Text:   "TOO_MANY_STREAMS",
	Header: http.Header{"Retry-After": {"5"}},
}

// eventStreams is the handler of /api/events.
type eventStreams struct {
	backend    *backend.Backend
	writeError func(http.ResponseWriter, *http.Request, error)
	slots      chan struct{}   // semaphore for streams
	stopping   context.Context // ends all streams
}

// ServeHTTP sends server-sent events until the client disconnects or the server stops:
//
//	event: view        data: {"at": "..."}   a newer View exists; at most once a second
//	event: activity    data: an audit log event, with its id
//	event: heartbeat   data: {}              every 2 s
//
// A client that reconnects with Last-Event-ID receives the retained audit log events since
// then. There is no queue per client: each stream tracks its own position. A slow client
// therefore skips Views, but no audit log events. A client that stops reading is disconnected
// after 30 s.
func (es *eventStreams) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	select {
	case es.slots <- struct{}{}:
		defer func() { <-es.slots }()
	default:
		es.writeError(w, r, errTooManyStreams)
		return
	}
	header := w.Header()
	header.Set("Content-Type", "text/event-stream; charset=utf-8")
	header.Set("Cache-Control", "no-store")
	header.Set("X-Accel-Buffering", "no") // nginx
	if r.Method == http.MethodHead {
		return
	}
	stream := &stream{w: w, conn: http.NewResponseController(w)}
	seen := es.backend.Activity().LastPosition()
	if id, err := strconv.ParseUint(r.Header.Get("Last-Event-ID"), 10, 64); err == nil {
		seen = es.backend.Activity().PositionOf(id)
	}
	fmt.Fprint(&stream.buf, "retry: 2000\n\n")
	es.stream(r, stream, seen)
}

// stream sends new events until the request ends or the server stops. seen is the position of the
// last audit log event that the client has.
func (es *eventStreams) stream(r *http.Request, stream *stream, seen uint64) {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()

	visible := backend.VisibleEvents(r)
	var viewed time.Time // time of the last View that was announced
	var next <-chan time.Time
	announced := time.Now().Add(-viewEvery)
	for {
		events, more := es.backend.Activity().After(seen)
		for _, e := range events {
			if visible(e) {
				stream.event("activity", strconv.FormatUint(e.ID, 10), e)
			}
			seen = e.Position()
		}

		changed := es.backend.Changed()
		if v, now := es.backend.View(), time.Now(); v.At.After(viewed) {
			if wait := announced.Add(viewEvery).Sub(now); wait <= 0 {
				stream.event("view", "", struct {
					At time.Time `json:"at"`
				}{v.At.UTC()})
				viewed = v.At
				announced = now
				next = nil
			} else {
				changed = nil
				next = time.After(wait)
			}
		}

		if stream.flush() != nil {
			return
		}

		select {
		case <-changed:
		case <-more:
		case <-next:
		case <-tick.C:
			stream.event("heartbeat", "", struct{}{})
		case <-r.Context().Done():
			return
		case <-es.stopping.Done():
			return
		}
	}
}

// A stream buffers and sends the events of one client.
type stream struct {
	w    http.ResponseWriter
	conn *http.ResponseController
	buf  bytes.Buffer
}

// event buffers an event. data is encoded as JSON, which contains no line breaks.
func (s *stream) event(name, id string, data any) {
	body, err := json.Marshal(data)
	if err != nil {
		return // cannot happen: data contains only strings, numbers and times
	}
	if id != "" {
		fmt.Fprintf(&s.buf, "id: %s\n", id)
	}
	fmt.Fprintf(&s.buf, "event: %s\ndata: %s\n\n", name, body)
}

// flush sends the buffered events.
func (s *stream) flush() error {
	if s.buf.Len() == 0 {
		return nil
	}
	s.conn.SetWriteDeadline(time.Now().Add(streamTimeout)) // a test's writer does not support deadlines
	if _, err := s.w.Write(s.buf.Bytes()); err != nil {
		return err
	}
	s.buf.Reset()
	return s.conn.Flush()
}
