package nsqadmin

import (
	"strings"
	"testing"
	"time"
)

// What waits is shown with where it is, and can be deleted, hurried or moved by who may.
func TestWaitingMessages(t *testing.T) {
	f := healthyFake()
	f.waits = []*queuedMessage{
		{peekedMessage: peekedMessage{ID: "0123456789abcdef", Node: "10.0.0.1:4151", Published: now.Add(-time.Hour), Attempts: 3, Body: []byte(`{"a":"<b>"}`), Size: 11}, State: "waiting"},
		{peekedMessage: peekedMessage{ID: "fedcba9876543210", Node: "10.0.0.2:4151", Published: now, Body: []byte("later"), Size: 5}, State: "deferred", Due: now.Add(time.Minute)},
	}
	f.missing = []string{"nsqd 10.0.0.3:4151: this nsqd does not support listing queued messages"}
	s := newSite(t, f, "")
	page := s.get("/waiting?topic=orders&channel=billing")
	page.want(t, 200, "0123456789abcdef queued", "attempts 3", `{ "a": "<b>" }`, "deferred", "until 15:10:26", "10.0.0.3:4151: this nsqd does not support", "Deliver next", "Delete")
	if fs := faults(page.body, ""); fs != nil {
		t.Error(fs)
	}
	s.get("/topics/orders/billing").want(t, 200, "Browse queued messages")
	s.get("/waiting?topic=absent").want(t, 404)

	one := []string{"topic", "orders", "channel", "billing", "message", "10.0.0.1:4151 0123456789abcdef"}
	for _, tt := range []struct {
		fields []string
		status int
		want   string
	}{
		{append([]string{"action", "hurry"}, one...), 303, "hurry_messages"},
		{append([]string{"action", "delete"}, one...), 200, "Delete 1 message of "},
		{append([]string{"action", "delete", "confirmed", "1"}, one...), 303, "delete_messages"},
		{append([]string{"action", "move", "to", "dead-letters"}, one...), 303, "move_messages"},
		{append([]string{"action", "move", "to", "orders"}, one...), 422, "Enter a different topic"},
		{append([]string{"action", "move", "to", "a b!"}, one...), 422, "Invalid topic name"},
		{[]string{"action", "delete", "topic", "orders", "channel", "billing"}, 422, "No message is selected. Nothing was done."},
		{append([]string{"action", "eat"}, one...), 400, ""},
	} {
		f.done = nil
		got := s.post("/waiting", tt.fields...)
		if got.status != tt.status {
			t.Errorf("%v: %d", tt.fields, got.status)
		}
		switch {
		case tt.status == 303:
			if len(f.done) != 1 || f.done[0].name != tt.want || len(f.done[0].messages) != 1 || f.done[0].channel != "billing" {
				t.Errorf("%v: did %+v", tt.fields, f.done)
			}
		case f.done != nil || !strings.Contains(got.body, tt.want):
			t.Errorf("%v: did %+v", tt.fields, f.done)
		}
	}
}
