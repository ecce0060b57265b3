package queue

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/nsqd/internal/testkit"
)

// Listing does not consume messages, whether they are in memory or on disk. Listed messages can be deleted,
// hurried or moved.
func TestQueuedMessagesCanBeListedAndChanged(t *testing.T) {
	t.Parallel()
	for _, memory := range []int64{10_000, 0} {
		simulateSubtest(t, fmt.Sprint("mem-queue-size ", memory), func(t *testing.T) {
			o := testkit.Options(t)
			o.SyncEvery, o.MemQueueSize = 2500, memory
			s := openServer(t, o)
			c := s.httpClient()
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
			if got, answer := c.ListMessages("topic=t"); got != "waiting zero" || answer.Depth != 1 {
				t.Errorf("the topic lists %q with %+v, want one queued message", got, answer)
			}
			if _, err := topic.Channel("c"); err != nil {
				t.Fatal(err)
			}
			consumer := s.dial(testkit.Sub("t", "c"), "RDY 1\n")
			consumer.Want("OK")
			flying := consumer.WantMessage("zero", 1)
			publish(0, "one", "two", "three")
			publish(time.Hour, "later")
			got, answer := c.ListMessages("topic=t&channel=c")
			if got != "waiting one, waiting two, waiting three, deferred later, in_flight zero" {
				t.Fatalf("the channel lists %q, want three queued messages, a deferred one and one in flight", got)
			}
			id := make(map[string]string)
			for _, m := range answer.Messages {
				id[string(m.Body)] = "&id=" + m.ID
			}
			if due := time.Until(time.Unix(0, answer.Messages[3].Due)); due < 55*time.Minute || due > time.Hour {
				t.Errorf("the message is deferred for %v, want about an hour", due)
			}
			if got, _ := c.ListMessages("topic=t&channel=c&limit=2"); got != "waiting one, waiting two" {
				t.Errorf("limit=2 lists %q, want the first two messages", got)
			}
			if got, _ := c.ListMessages("topic=t&channel=c" + id["three"]); got != "waiting three" {
				t.Errorf("the listing by ID has %q, want only three", got)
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
				if got := strings.TrimSpace(c.Call("POST "+step.request, nil)); got != step.want {
					t.Errorf("%s: %s, want %s", step.request, got, step.want)
				}
			}
			if got, _ := c.ListMessages("topic=u"); got != "waiting one" {
				t.Errorf("the destination lists %q, want the moved message", got)
			}
			consumer.Fin(flying)
			consumer.Fin(consumer.WantMessage("later", 1))
			consumer.Fin(consumer.WantMessage("three", 1))
			consumer.Send("CLS\n")
			consumer.Want("CLOSE_WAIT") // the last FIN has been processed
			if got, answer := c.ListMessages("topic=t&channel=c"); got != "" || answer.Depth != 0 {
				t.Errorf("the consumed channel lists %q with %+v, want no messages", got, answer)
			}
		})
	}
}

// Bodies may be confidential, so only clients that may change /config can access them.
func TestMessageRoutesRequireTheConfigCIDR(t *testing.T) {
	simulate(t, func(t *testing.T) {
		o := testkit.Options(t)
		o.AllowConfigFromCIDR = "10.9.8.7/32"
		c := openServer(t, o).httpClient()
		for _, request := range []string{"GET /messages?topic=t", "POST /messages/delete?topic=t&channel=c&id=0123456789abcdef", "POST /messages/move?topic=t&channel=c&to=u&id=0123456789abcdef"} {
			if got := c.Call(request, nil); !strings.HasPrefix(got, `403 {"message":"FORBIDDEN - the address `) {
				t.Errorf("%s: got %s, want 403 FORBIDDEN", request, got)
			}
		}
	})
}

func TestListingLargeMessagesLoadsBoundedBytes(t *testing.T) {
	t.Parallel()
	for _, query := range []string{"topic=t", "topic=t&channel=c"} {
		simulateSubtest(t, query, func(t *testing.T) {
			const total = 32 // of 1 MiB each
			o := testkit.Options(t)
			o.SyncEvery, o.MemQueueSize = 2500, 0
			s := openServer(t, o)
			c := s.httpClient()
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
			_, first := c.ListMessages(query + "&limit=1")
			if !first.More {
				t.Error("the response does not report that it is incomplete")
			}
			for _, step := range []struct {
				param string
				want  int
			}{{"&id=" + first.Messages[0].ID, 1}, {"", 20}, {"&limit=500", 24}, {"&limit=500", 24}} {
				_, answer := c.ListMessages(query + step.param)
				if loaded := total - int(b.onDisk()); loaded != step.want || len(answer.Messages) != step.want || answer.Depth != total {
					t.Errorf("%q: %d of %d messages listed and %d loaded, want %d", step.param, len(answer.Messages), answer.Depth, loaded, step.want)
				}
			}
		})
	}
}
