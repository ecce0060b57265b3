package web

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/backend"
)

func (f *fake) QueuedMessages(_ *http.Request, q backend.QueuedQuery) (*backend.QueuedList, error) {
	if f.v.Topic(q.Topic) == nil {
		return nil, httpapi.NewError(http.StatusNotFound, "TOPIC_NOT_FOUND")
	}
	return &backend.QueuedList{Messages: f.queued, Warnings: f.missing}, f.err
}

func (f *fake) QueuedBody(_ *http.Request, q backend.QueuedQuery, id string) ([]byte, error) {
	for _, m := range f.queued {
		if m.Node == q.Node && m.ID == id {
			return m.Body, nil
		}
	}
	return nil, httpapi.NewError(http.StatusNotFound, "MESSAGE_NOT_FOUND")
}

// Queued messages are listed with their nsqd, and can be deleted, prioritized or moved.
func TestQueuedMessagesAreListedAndChanged(t *testing.T) {
	f := healthyFake()
	f.queued = []*backend.QueuedMessage{
		{PeekedMessage: backend.PeekedMessage{ID: "0123456789abcdef", Node: "10.0.0.1:4151", Published: now.Add(-time.Hour), Attempts: 3, Body: []byte(`{"a":"<b>"}`), Size: 11}, State: "waiting"},
		{PeekedMessage: backend.PeekedMessage{ID: "fedcba9876543210", Node: "10.0.0.2:4151", Published: now, Body: []byte("later"), Size: 5}, State: "deferred", Due: now.Add(time.Minute)},
	}
	f.missing = []string{"nsqd 10.0.0.3:4151: this nsqd does not support listing queued messages"}
	s := newSite(t, f, "")
	page := s.get("/waiting?topic=orders&channel=billing")
	page.want(t, 200, "0123456789abcdef queued", "attempts 3", `{ "a": "<b>" }`, "deferred", "until 15:10:26", "10.0.0.3:4151: this nsqd does not support", "Deliver next", "Delete")
	if fs := htmlFaults(page.body, ""); fs != nil {
		t.Error(fs)
	}
	s.get("/topics/orders/billing").want(t, 200, "Browse queued messages")
	s.get("/waiting?topic=absent").want(t, 404)
	for _, bad := range []string{"state=gone", "min_attempts=-1", "limit=0", "limit=501", "download=0123456789abcdef", "node=10.0.0.1:4151&download=%22"} {
		s.get("/waiting?topic=orders&channel=billing&"+bad).want(t, 400, "Invalid filter or page.")
	}
	file := s.get("/waiting?topic=orders&channel=billing&node=10.0.0.1:4151&download=0123456789abcdef")
	if file.body != `{"a":"<b>"}` || file.header.Get("Content-Type") != "application/octet-stream" || file.header.Get("Content-Disposition") != "attachment; filename=orders-0123456789abcdef.bin" {
		t.Errorf("the download is %v %q, want the whole body as an attachment", file.header, file.body)
	}
	s.get("/waiting?topic=orders&channel=billing&node=10.0.0.2:4151&download=0123456789abcdef").want(t, 404, "no longer queued")

	one := []string{"topic", "orders", "channel", "billing", "message", "10.0.0.1:4151 0123456789abcdef"}
	for _, tt := range []struct {
		fields []string
		status int
		want   string
	}{
		{append([]string{"action", "hurry"}, one...), 303, "hurry_messages"},
		{append([]string{"action", "delete"}, one...), 200, "Delete 1 message of "},
		{append([]string{"action", "delete", "confirmed", "1"}, one...), 303, "delete_messages"},
		{append([]string{"action", "move", "to", "dead-letters"}, one...), 200, "Topic dead-letters does not exist and will be created."},
		{append([]string{"action", "move", "to", "dead-letters", "confirmed", "1"}, one...), 303, "move_messages"},
		{append([]string{"action", "move", "to", "orders"}, one...), 422, "Enter a different topic"},
		{append([]string{"action", "move", "to", "a b!"}, one...), 422, "Invalid topic name"},
		{[]string{"action", "delete", "topic", "orders", "channel", "billing"}, 422, "No message is selected. Nothing was done."},
		{append([]string{"action", "eat"}, one...), 400, ""},
	} {
		f.executed = nil
		got := s.post("/waiting", tt.fields...)
		if got.status != tt.status {
			t.Errorf("%v: status %d, want %d", tt.fields, got.status, tt.status)
		}
		switch {
		case tt.status == 303:
			if len(f.executed) != 1 || f.executed[0].Name != tt.want || len(f.executed[0].Messages) != 1 || f.executed[0].Channel != "billing" {
				t.Errorf("%v: executed %+v, want one %s", tt.fields, f.executed, tt.want)
			}
		case f.executed != nil || !strings.Contains(got.body, tt.want):
			t.Errorf("%v: executed %+v, want no action and %q on the page", tt.fields, f.executed, tt.want)
		}
	}
}

func TestMessageBodiesAreFormatted(t *testing.T) {
	deep := strings.Repeat("[", 4000) + strings.Repeat("]", 4000)
	for _, tt := range []struct {
		name, body string
		size       int
		form       string
		shown      int
	}{
		{"split character", "ab€"[:4], 5, "text", 2},
		{"complete last character", "ab€", 9, "text", 5},
		{"invalid end of a whole body", "ab€"[:4], 4, "hex", 4},
		{"invalid end of a truncated body", "ab\xff", 9, "hex", 3},
		{"long binary", strings.Repeat("\x00", 5000), 5000, "hex", maxHexDump},
		{"deep JSON", deep, 8000, "text", 8000},
		{"brackets in a string", `["\"` + deep + `"]`, 8006, "json", 8006},
	} {
		m := &backend.PeekedMessage{Body: []byte(tt.body), Size: tt.size}
		if form, _, shown := formatBody(m); form != tt.form || shown != tt.shown {
			t.Errorf("%s: %d bytes as %s, want %d as %s", tt.name, shown, form, tt.shown, tt.form)
		}
	}
}
