package nsqd

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/wire"
)

// look returns what /messages shows, in words: "waiting one, deferred two".
func (c *httpClient) look(query string) (shown string, answer wire.Messages) {
	c.t.Helper()
	text := c.ask("GET /messages?"+query, nil)
	if err := json.Unmarshal([]byte(strings.TrimPrefix(text, "200 ")), &answer); err != nil {
		c.t.Fatalf("%s: %v", text, err)
	}
	var words []string
	for _, m := range answer.Messages {
		words = append(words, m.State+" "+string(m.Body))
	}
	return strings.Join(words, ", "), answer
}

// Who looks at messages takes them from nobody, whether they are in memory or on disk; and
// some can be deleted, delivered at once, or moved.
func TestWaitingMessages(t *testing.T) {
	for _, memory := range []int64{10_000, 0} {
		t.Run(fmt.Sprint("mem-queue-size ", memory), func(t *testing.T) {
			o := testOptions(t)
			o.MemQueueSize = memory
			s := openServer(t, o)
			c := newHTTPClient(t, s)
			topic, err := s.Topic("t")
			if err != nil {
				t.Fatal(err)
			}
			publish := func(delay time.Duration, bodies ...string) {
				t.Helper()
				for _, b := range bodies {
					if err := topic.Publish([][]byte{[]byte(b)}, delay); err != nil {
						t.Fatal(err)
					}
				}
			}
			publish(0, "zero")
			if got, answer := c.look("topic=t"); got != "waiting zero" || answer.Depth != 1 {
				t.Errorf("in the topic: %s, %+v", got, answer)
			}
			if _, err := topic.Channel("c"); err != nil {
				t.Fatal(err)
			}
			consumer := dial(t, s, sub("t", "c"), "RDY 1\n")
			consumer.want("OK")
			flying := consumer.wantMessage("zero", 1)
			publish(0, "one", "two", "three")
			publish(time.Hour, "later")
			got, answer := c.look("topic=t&channel=c")
			if got != "waiting one, waiting two, waiting three, deferred later, in_flight zero" {
				t.Fatalf("in the channel: %s", got)
			}
			id := make(map[string]string)
			for _, m := range answer.Messages {
				id[string(m.Body)] = "&id=" + m.ID
			}
			if due := time.Until(time.Unix(0, answer.Messages[3].Due)); due < 55*time.Minute || due > time.Hour {
				t.Errorf("it is deferred for %v", due)
			}
			if got, _ := c.look("topic=t&channel=c&limit=2"); got != "waiting one, waiting two" {
				t.Errorf("two: %s", got)
			}
			if got, _ := c.look("topic=t&channel=c" + id["three"]); got != "waiting three" {
				t.Errorf("one: %s", got)
			}
			for _, step := range []struct{ request, want string }{
				{"/messages/delete?topic=t&channel=c" + id["two"] + id["two"] + id["zero"], `200 {"done":1,"in_flight":1}`}, // the last is in flight
				{"/messages/hurry?topic=t&channel=c" + id["later"] + id["later"], `200 {"done":1}`},
				{"/messages/move?topic=t&channel=c&to=u" + id["one"] + id["one"], `200 {"done":1}`},
				{"/messages/move?topic=t&channel=c&to=t" + id["three"], `400 {"message":"INVALID_ARG_TOPIC"}`},
				{"/messages/delete?topic=t&channel=c", `400 {"message":"INVALID_MESSAGE_ID"}`},
				{"/messages/delete?topic=t&channel=c&id=x", `400 {"message":"INVALID_MESSAGE_ID"}`},
				{"/messages/delete?topic=t&channel=none&id=0123456789abcdef", `404 {"message":"CHANNEL_NOT_FOUND"}`},
			} {
				if got := strings.TrimSpace(c.ask("POST "+step.request, nil)); got != step.want {
					t.Errorf("%s: %s, want %s", step.request, got, step.want)
				}
			}
			if got, _ := c.look("topic=u"); got != "waiting one" {
				t.Errorf("moved: %s", got)
			}
			consumer.fin(flying)
			consumer.fin(consumer.wantMessage("later", 1))
			consumer.fin(consumer.wantMessage("three", 1))
			consumer.say("CLS\n")
			consumer.want("CLOSE_WAIT") // so the last FIN was dealt with
			if got, answer := c.look("topic=t&channel=c"); got != "" || answer.Depth != 0 {
				t.Errorf("in the end: %s, %+v", got, answer)
			}
		})
	}
}

// Bodies may be anybody's secrets: they are shown to whom /config lets change it.
func TestWaitingMessagesAreNotForAll(t *testing.T) {
	o := testOptions(t)
	o.AllowConfigFromCIDR = "10.9.8.7/32"
	c := newHTTPClient(t, openServer(t, o))
	for _, request := range []string{"GET /messages?topic=t", "POST /messages/delete?topic=t&channel=c&id=0123456789abcdef", "POST /messages/move?topic=t&channel=c&to=u&id=0123456789abcdef"} {
		if got := strings.TrimSpace(c.ask(request, nil)); got != `403 {"message":"FORBIDDEN"}` {
			t.Errorf("%s: %s", request, got)
		}
	}
}

func TestListingLargeMessagesLoadsBoundedBytes(t *testing.T) {
	for _, query := range []string{"topic=t", "topic=t&channel=c"} {
		t.Run(query, func(t *testing.T) {
			const total = 32 // of 1 MiB each
			o := testOptions(t)
			o.MemQueueSize = 0
			s := openServer(t, o)
			c := newHTTPClient(t, s)
			topic, err := s.Topic("t")
			if err != nil {
				t.Fatal(err)
			}
			b := &topic.backlog
			if query != "topic=t" {
				channel, err := topic.Channel("c")
				if err != nil {
					t.Fatal(err)
				}
				b = &channel.backlog
			}
			for range total {
				if err := topic.Publish([][]byte{make([]byte, 1<<20)}, 0); err != nil {
					t.Fatal(err)
				}
			}
			_, first := c.look(query + "&limit=1")
			if !first.More {
				t.Error("the response does not report that it is incomplete")
			}
			for _, step := range []struct {
				param string
				want  int
			}{{"&id=" + first.Messages[0].ID, 1}, {"", 20}, {"&limit=500", 24}, {"&limit=500", 24}} {
				_, answer := c.look(query + step.param)
				if loaded := total - int(b.onDisk()); loaded != step.want || len(answer.Messages) != step.want || answer.Depth != total {
					t.Errorf("%q: %d of %d messages listed and %d loaded, want %d", step.param, len(answer.Messages), answer.Depth, loaded, step.want)
				}
			}
		})
	}
}
