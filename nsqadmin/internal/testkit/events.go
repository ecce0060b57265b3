package testkit

import (
	"bufio"
	"net/http"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// An EventField is one field of a server-sent event.
type EventField struct{ Name, Value string }

// OpenEvents opens /api/events and returns its fields until the server ends the stream. lastID, unless it
// is empty, is sent as Last-Event-ID.
func (in *Instance) OpenEvents(lastID string) <-chan EventField {
	in.t.Helper()
	r, err := http.NewRequestWithContext(in.t.Context(), "GET", in.URL+"/api/events", nil)
	if err != nil {
		in.t.Fatal(err)
	}
	if lastID != "" {
		r.Header.Set("Last-Event-ID", lastID)
	}

	resp, err := in.transport.RoundTrip(r)
	if err != nil {
		in.t.Fatal(err)
	}
	if got := resp.Header.Get("Content-Type"); resp.StatusCode != 200 || !strings.HasPrefix(got, "text/event-stream") {
		in.t.Fatalf("/api/events returns %s with %s, want 200 with text/event-stream", resp.Status, got)
	}

	lines := make(chan EventField, 1000)
	go func() {
		defer resp.Body.Close()
		defer close(lines)
		for s := bufio.NewScanner(resp.Body); s.Scan(); {
			if name, value, ok := strings.Cut(s.Text(), ": "); ok {
				lines <- EventField{name, value}
			}
		}
	}()
	return lines
}

// NextField returns the value of the next field with that name.
func NextField(t *testing.T, lines <-chan EventField, name string) string {
	t.Helper()
	timeout := time.After(nsqtest.Timeout)
	for {
		select {
		case l, ok := <-lines:
			if !ok {
				t.Fatalf("the stream ended without the field %s", name)
			}
			if l.Name == name {
				return l.Value
			}
		case <-timeout:
			t.Fatalf("timed out waiting for the field %s", name)
		}
	}
}
