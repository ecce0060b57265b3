package nsqadmin_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/testkit"
)

// refreshUntilNodes polls the daemons until n nsqds have registered.
func refreshUntilNodes(t *testing.T, in *testkit.Instance, n int) {
	t.Helper()
	eventually(t, "the nsqds are in the View", func() bool {
		in.Backend().Refresh(t.Context(), "")
		return len(in.Backend().View().Nodes) == n
	})
}

var eventually = nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 10 * time.Millisecond}.Until

// The effect of an action appears in the next response, whatever the poll interval.
func TestActionsAreVisibleInTheNextResponse(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		a, b := nsqdtest.Start(t, lookupd.TCP), nsqdtest.Start(t, lookupd.TCP)
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.LookupdHTTPAddresses = []string{lookupd.HTTP}
			o.PollInterval = time.Minute
		})
		refreshUntilNodes(t, in, 2)
		in.MustDo("POST", "/api/topics", `{"topic":"t","channel":"c"}`)
		if got := in.MustDo("GET", "/api/topics?inactive=true", "").Body; !strings.Contains(got, `{"t":["c"]}`) {
			t.Errorf("inactive topics are %s, want t with channel c", got)
		}
		got := in.MustDo("GET", "/api/topics/t", "")
		if len(got.JSON["nodes"].([]any)) != 0 || len(got.JSON["channels"].([]any)) != 1 {
			t.Errorf("a topic without producers is %s, want no nsqds and one channel", got.Body)
		}
		in.MustDo("POST", "/api/topics", `{"topic":"t","channel":"d"}`)
		in.MustDo("GET", "/api/topics/t/d", "")
		in.MustDo("DELETE", "/api/topics/t/d", "")
		a.Publish("t", "1", "2")
		b.Publish("t", "3")
		// A topic that was created directly on an nsqd after the last View is found. Its messages are counted
		// once the nsqlookupd lists its nsqds.
		a.Publish("other", "x")
		in.MustDo("GET", "/api/topics/other", "")
		eventually(t, "all messages are counted", func() bool {
			in.Backend().Refresh(t.Context(), "t")
			return in.MustDo("GET", "/api/topics/t", "").JSON["message_count"] == 3.0
		})
		paused := func(path string) any { return in.MustDo("GET", path, "").JSON["paused"] }
		for _, path := range []string{"/api/topics/t", "/api/topics/t/c"} {
			in.MustDo("POST", path, `{"action":"pause"}`)
			if paused(path) != true {
				t.Errorf("%s is not paused", path)
			}
			in.MustDo("POST", path, `{"action":"unpause"}`)
			if paused(path) != false {
				t.Errorf("%s is paused", path)
			}
		}
		a.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 2 })
		b.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
		in.Backend().Refresh(t.Context(), "t")
		if got := in.MustDo("GET", "/api/topics/t/c", "").JSON["depth"]; got != 3.0 {
			t.Errorf("depth %v, want 3", got)
		}
		in.MustDo("POST", "/api/topics/t/c", `{"action":"empty","nodes":["`+b.HTTP+`"]}`)
		if got := in.MustDo("GET", "/api/topics/t/c", "").JSON["depth"]; got != 2.0 {
			t.Errorf("depth %v after one of two nsqds was emptied, want 2", got)
		}
		in.MustDo("POST", "/api/topics/t", `{"action":"publish","body":"x","count":5,"node":"`+b.HTTP+`"}`)
		if got := in.MustDo("GET", "/api/topics/t", "").JSON["message_count"]; got != 8.0 {
			t.Errorf("%v messages, want 8", got)
		}
		refused := in.Do("DELETE", "/api/nodes/"+b.HTTP, `{"topic":"t"}`)
		if refused.Status != 409 || !strings.Contains(refused.Body, "TOPIC_NOT_EMPTY") || !strings.Contains(refused.Body, "5 messages") {
			t.Errorf("the tombstone of a topic with messages returns %d %s, want 409 with their number", refused.Status, refused.Body)
		}
		b.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 5 })
		in.MustDo("POST", "/api/topics/t/c", `{"action":"empty","nodes":["`+b.HTTP+`"]}`)
		in.MustDo("DELETE", "/api/nodes/"+b.HTTP, `{"topic":"t"}`)
		if got := in.MustDo("GET", "/api/topics/t", "").JSON["nodes"].([]any); len(got) != 1 {
			t.Errorf("%d nodes have the topic after one was tombstoned, want 1", len(got))
		}
		in.MustDo("DELETE", "/api/topics/t/c", "")
		if got := in.Get("/api/topics/t/c"); got.Status != 404 || got.JSON["message"] != "CHANNEL_NOT_FOUND" {
			t.Errorf("a deleted channel returns %d %s, want 404 CHANNEL_NOT_FOUND", got.Status, got.Body)
		}
		in.MustDo("DELETE", "/api/topics/t", "")
		for _, method := range []string{"GET", "DELETE"} {
			if got := in.Do(method, "/api/topics/t", ""); got.Status != 404 || got.JSON["message"] != "TOPIC_NOT_FOUND" {
				t.Errorf("%s of a deleted topic returns %d %s, want 404 TOPIC_NOT_FOUND", method, got.Status, got.Body)
			}
		}
		var done []string
		for _, e := range in.Backend().Events(100, func(e *audit.Event) bool { return e.Kind == "action" }) {
			done = append(done, e.Action)
		}
		const counted = `nsqadmin_actions_total{action="create_channel",result="done"} 2`
		if got := in.Get("/metrics").Body; !strings.Contains(got, counted) {
			t.Errorf("/metrics lacks %s in:\n%s", counted, got)
		}
		want := "delete_topic delete_channel tombstone_topic_producer empty_channel publish empty_channel unpause_channel pause_channel unpause_topic pause_topic delete_channel create_channel create_channel"
		if got := strings.Join(done, " "); got != want {
			t.Errorf("activity %s, want %s", got, want)
		}
	})
}

// In a large cluster the View may be old, so an action must find the nsqds that have the topic now.
func TestActionsReachNSQDsThatTheViewLacks(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		a, b := nsqdtest.Start(t, lookupd.TCP), nsqdtest.Start(t, lookupd.TCP)
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.LookupdHTTPAddresses = []string{lookupd.HTTP}
			o.PollInterval = time.Minute
		})
		refreshUntilNodes(t, in, 2)
		a.Publish("t", "1")
		in.MustDo("POST", "/api/topics", `{"topic":"t","channel":"c"}`)
		if _, ok := a.Channel("t", "c"); !ok {
			t.Error("a channel that was created right after the first message is not on the nsqd")
		}
		b.Publish("t", "2")
		got := in.MustDo("POST", "/api/topics/t", `{"action":"pause"}`).Body
		for _, n := range []*nsqdtest.NSQD{a, b} {
			if !strings.Contains(got, n.HTTP) {
				t.Errorf("a pause right after the first message skipped %s: %s", n.HTTP, got)
			}
		}
		late := nsqdtest.Start(t, lookupd.TCP) // not in any View
		late.Publish("t", "3")
		lookupd.AwaitProducers("t", 3)
		if got := in.MustDo("DELETE", "/api/topics/t", "").Body; !strings.Contains(got, late.HTTP) {
			t.Errorf("the deletion skipped the new nsqd: %s", got)
		}
	})
}

func TestActionWithoutTargetsReportsNoChange(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		in := testkit.StartWith(t, lookupd.HTTP)
		in.MustDo("POST", "/api/topics", `{"topic":"t","channel":"c"}`)
		if got := in.Do("POST", "/api/topics/t", `{"action":"empty"}`); got.Status != 200 || got.JSON["message"] != "WARNING: nothing was changed: no nsqd has the topic or channel" {
			t.Errorf("emptying an inactive topic returns %d %s, want 200 with a warning", got.Status, got.Body)
		}
		form := func(r *http.Request) { r.Header.Set("Content-Type", "application/x-www-form-urlencoded") }
		for _, path := range []string{"/topics/t", "/topics/t/c"} {
			got := in.Do("POST", path, "action=empty&confirmed=1", form)
			if got.Status != 409 || !strings.Contains(got.Body, "Nothing was changed") || !strings.Contains(got.Body, "No nsqd has this topic or channel yet. Repeat the action after the first message is published or a consumer subscribes.") {
				t.Errorf("emptying at %s returns %d %s, want 409", path, got.Status, got.Body)
			}
		}
		if got := in.Backend().Events(1, nil)[0].Text; !strings.Contains(got, "changed nothing") {
			t.Errorf("the audit log has %q, want that the action changed nothing", got)
		}
		// The registry stores a pause for nsqds that get the topic later.
		if got := in.MustDo("POST", "/api/topics/t", `{"action":"pause"}`); !strings.Contains(got.Body, `"kind":"nsqlookupd","outcome":"done"`) {
			t.Errorf("pausing an inactive topic returns %s, want success on the nsqlookupd", got.Body)
		}
	})
}
