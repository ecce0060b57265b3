package api_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestPeekTakesNoMessagesFromOtherChannels(t *testing.T) {
	t.Parallel()
	a, b := nsqdtest.Start(t), nsqdtest.Start(t)
	a.Publish("t", "before")
	a.Post("/channel/create?topic=t&channel=c", "")
	// A message that is still in the topic would also reach the peek's channel.
	a.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
	b.Publish("t", "waits for the first channel")
	in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{a.HTTP, b.HTTP, nsqtest.FreeAddress(t)} })
	in.Await("/api/topics/t", "both nsqds", func(r testkit.Response) bool {
		nodes, _ := r.JSON["nodes"].([]any)
		return len(nodes) == 2
	})
	done := make(chan testkit.Response, 1)
	go func() { done <- in.Get("/api/topics/t/peek?n=3&wait=30s") }()
	published := int64(1)
	for got := (testkit.Response{}); ; {
		a.Publish("t", fmt.Sprintf("message %d", published)) // until the peek has received three
		published++
		select {
		case got = <-done:
		case <-time.After(20 * time.Millisecond):
			continue
		}
		messages, _ := got.JSON["messages"].([]any)
		if got.Status != 200 || len(messages) != 3 {
			t.Fatalf("%d %s, want three messages", got.Status, got.Body)
		}
		first := messages[0].(map[string]any)
		if !strings.HasPrefix(first["body"].(string), "message ") || first["node"] != a.HTTP || first["size"].(float64) < 9 || len(first["id"].(string)) != 16 {
			t.Errorf("the first message is %v, want one published to %s during the peek", first, a.HTTP)
		}
		if !strings.Contains(got.JSON["message"].(string), "nsqd "+b.HTTP+": the topic has no channel on this nsqd") {
			t.Errorf("message %q, want a warning that the nsqd without a channel was skipped", got.JSON["message"])
		}
		break
	}
	a.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == published && c.InFlight == 0 })
	b.Post("/channel/create?topic=t&channel=c", "")
	b.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
	in.Await("/api/topics/t", "the removal of the peek's channel", func(r testkit.Response) bool { return !strings.Contains(r.Body, "nsqadmin-peek") })
}

func TestDisableMessageViewRejectsPeeks(t *testing.T) {
	t.Parallel()
	node := nsqdtest.Start(t)
	node.Publish("t", "1")
	in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses, o.DisableMessageView = []string{node.HTTP}, true })
	if got := in.Get("/api/topics/t/peek"); got.Status != 403 || got.JSON["message"] != "MESSAGE_VIEW_DISABLED" {
		t.Errorf("got %d %s, want 403 MESSAGE_VIEW_DISABLED", got.Status, got.Body)
	}
}

// As in upstream NSQ, a channel may be named peek.
func TestChannelNamedPeekIsShown(t *testing.T) {
	t.Parallel()
	node := nsqdtest.Start(t)
	node.Publish("t", "1")
	node.Post("/channel/create?topic=t&channel=peek", "")
	in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{node.HTTP} })
	in.Await("/api/topics/t/peek", "the channel", testkit.Contains(`"channel_name":"peek"`))
	if got := in.Get("/api/topics/t/peek?n=1&wait=10ms"); !strings.Contains(got.Body, `"messages":`) {
		t.Errorf("with the parameter n: %s, want a list of messages", got.Body)
	}
}
