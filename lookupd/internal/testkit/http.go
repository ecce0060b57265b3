package testkit

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Request sends one request without a body, such as "GET /ping", to h.
func Request(h http.Handler, request string) *httptest.ResponseRecorder {
	return RequestWithBody(h, request, "")
}

// RequestWithBody is Request with a request body.
func RequestWithBody(h http.Handler, request, body string) *httptest.ResponseRecorder {
	method, target, _ := strings.Cut(request, " ")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	return w
}

// Post sends a POST request to h.
func Post(h http.Handler, target, body string) *httptest.ResponseRecorder {
	return RequestWithBody(h, "POST "+target, body)
}

// ErrorBody returns the body of an error response with the given message.
func ErrorBody(message string) string { return `{"message":"` + message + `"}` }

// WantResponse fails the test unless w has the status and its body contains part.
func WantResponse(t *testing.T, w *httptest.ResponseRecorder, status int, part string) {
	t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), part) {
		t.Errorf("response %d %s, want %d with %s", w.Code, w.Body, status, part)
	}
}

// A Subscription is an nsqd's end of a subscription.
type Subscription struct {
	net.Conn
	t      *testing.T
	events *json.Decoder
}

// NewSubscription wraps a connection that has been upgraded. in reads the rest of its input.
func NewSubscription(t *testing.T, conn net.Conn, in io.Reader) *Subscription {
	return &Subscription{conn, t, json.NewDecoder(in)}
}

// Send writes one request line.
func (s *Subscription) Send(line string) { io.WriteString(s.Conn, line+"\n") }

// Want reads one event for each part, which the event must contain.
func (s *Subscription) Want(parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		var got json.RawMessage
		if err := s.events.Decode(&got); err != nil || !strings.Contains(string(got), part) {
			s.t.Fatalf("got %s, %v; want an event that contains %s", got, err, part)
		}
	}
}
