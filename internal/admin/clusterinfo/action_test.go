package clusterinfo

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// A recorder is a daemon that records its requests.
type recorder struct {
	mu     sync.Mutex
	got    []string
	answer string // such as "404 {...}"; "" means 200
}

func (r *recorder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, _ := io.ReadAll(req.Body)
	line := req.Method + " " + req.URL.Path + "?" + req.URL.RawQuery
	if len(body) > 0 {
		line += " " + string(body)
	}
	r.mu.Lock()
	r.got = append(r.got, line)
	answer := r.answer
	r.mu.Unlock()
	daemon{req.URL.Path: answer}.ServeHTTP(w, req)
}

func (r *recorder) requests() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Join(r.got, "\n")
}

func failures(results []Result) (failed []string) {
	for _, r := range results {
		if r.Err != nil {
			failed = append(failed, r.Kind+": "+r.Err.Error())
		}
	}
	return failed
}

func TestActionsSendTheExpectedRequests(t *testing.T) {
	for name, tt := range map[string]struct {
		act           func(*Client, Targets) []Result
		lookupd, nsqd string
	}{
		"create topic":   {func(c *Client, on Targets) []Result { return c.CreateTopic(t.Context(), on, "t") }, "POST /topic/create?topic=t", "POST /topic/create?topic=t"},
		"create channel": {func(c *Client, on Targets) []Result { return c.CreateChannel(t.Context(), on, "t", "c") }, "POST /channel/create?channel=c&topic=t", "POST /topic/create?topic=t\nPOST /channel/create?channel=c&topic=t"},
		"delete topic":   {func(c *Client, on Targets) []Result { return c.DeleteTopic(t.Context(), on, "t") }, "POST /topic/delete?topic=t", "POST /topic/delete?topic=t"},
		"delete channel": {func(c *Client, on Targets) []Result { return c.DeleteChannel(t.Context(), on, "t", "c#ephemeral") }, "POST /channel/delete?channel=c%23ephemeral&topic=t", "POST /channel/delete?channel=c%23ephemeral&topic=t"},
		"pause topic":    {func(c *Client, on Targets) []Result { return c.Pause(t.Context(), on, "t", "", true) }, "POST /topic/pause?topic=t", "POST /topic/pause?topic=t"},
		"unpause":        {func(c *Client, on Targets) []Result { return c.Pause(t.Context(), on, "t", "c", false) }, "POST /channel/unpause?channel=c&topic=t", "POST /channel/unpause?channel=c&topic=t"},
		"empty topic":    {func(c *Client, on Targets) []Result { return c.Empty(t.Context(), on, "t", "") }, "POST /topic/create?", "POST /topic/empty?topic=t"},
		"empty channel":  {func(c *Client, on Targets) []Result { return c.Empty(t.Context(), on, "t", "c") }, "POST /topic/create?", "POST /channel/empty?channel=c&topic=t"},
	} {
		t.Run(name, func(t *testing.T) {
			lookupd, nsqd := new(recorder), new(recorder)
			results := tt.act(newClient(t), Targets{Lookupds: []string{serve(t, lookupd)}, NSQDs: []string{serve(t, nsqd)}})
			equal(t, "lookupd", lookupd.requests(), tt.lookupd)
			equal(t, "nsqd", nsqd.requests(), tt.nsqd)
			equal(t, "failures", failures(results), []string(nil))
			if last := results[len(results)-1]; last.Kind != "nsqd" || (len(results) == 2) != (strings.HasPrefix(name, "create") || strings.HasPrefix(name, "delete")) {
				t.Errorf("the results are %+v, want nsqd's last, and nsqlookupd's only for a creation or deletion", results)
			}
		})
	}
}

// An nsqd may have no roles, so an action that the registry denies must not be sent to it.
func TestActionDeniedByAnNSQLookupdSkipsTheNSQDs(t *testing.T) {
	for name, act := range map[string]func(*Client, Targets) []Result{
		"create channel": func(c *Client, on Targets) []Result { return c.CreateChannel(t.Context(), on, "t", "c") },
		"delete topic":   func(c *Client, on Targets) []Result { return c.DeleteTopic(t.Context(), on, "t") },
		"delete channel": func(c *Client, on Targets) []Result { return c.DeleteChannel(t.Context(), on, "t", "c") },
		"pause":          func(c *Client, on Targets) []Result { return c.Pause(t.Context(), on, "t", "", true) },
		"unpause":        func(c *Client, on Targets) []Result { return c.Pause(t.Context(), on, "t", "c", false) },
		"empty topic":    func(c *Client, on Targets) []Result { return c.Empty(t.Context(), on, "t", "") },
		"empty channel":  func(c *Client, on Targets) []Result { return c.Empty(t.Context(), on, "t", "c") },
		"tombstone":      func(c *Client, on Targets) []Result { return c.Tombstone(t.Context(), on.Lookupds, on.NSQDs[0], "t") },
	} {
		for _, status := range []string{"401", "403"} {
			t.Run(name+" "+status, func(t *testing.T) {
				nsqd := new(recorder)
				lookupd := serve(t, &recorder{answer: status + ` {"message":"FORBIDDEN: x is viewer"}`})
				results := act(newClient(t), Targets{Lookupds: []string{lookupd}, NSQDs: []string{serve(t, nsqd)}})
				equal(t, "nsqd", nsqd.requests(), "")
				equal(t, "failures", failures(results), []string{
					"nsqlookupd: returned " + status + " FORBIDDEN: x is viewer",
					"nsqd: skipped because nsqlookupd " + lookupd + " denied the action",
				})
			})
		}
	}
}

// Upstream nsqadmin aborts a deletion if no nsqlookupd lists the name, and so leaves it on the nsqds.
func TestDeleteTreatsNotFoundAsSuccess(t *testing.T) {
	for _, text := range []string{"TOPIC_NOT_FOUND", "CHANNEL_NOT_FOUND"} {
		gone := `404 {"message":"` + text + `"}`
		lookupds := []string{serve(t, &recorder{answer: gone}), serve(t, &recorder{answer: gone}), dead(t)}
		there := new(recorder)
		nsqds := []string{serve(t, &recorder{answer: gone}), dead(t), serve(t, there)}
		c := newClient(t)
		for what, results := range map[string][]Result{
			"topic":   c.DeleteTopic(t.Context(), Targets{Lookupds: lookupds, NSQDs: nsqds}, "t"),
			"channel": c.DeleteChannel(t.Context(), Targets{Lookupds: lookupds, NSQDs: nsqds}, "t", "c"),
		} {
			if len(results) != 6 {
				t.Fatalf("%s: %d results, want one per daemon", what, len(results))
			}
			for i, r := range results {
				equal(t, what+" address", r.Address, append(append([]string{}, lookupds...), nsqds...)[i])
				if failed, want := r.Err != nil, i == 2 || i == 4; failed != want {
					t.Errorf("%s: result %d has the error %v, want an error: %t", what, i, r.Err, want)
				}
			}
		}
		equal(t, "requests to the nsqd that has the topic", len(strings.Split(there.requests(), "\n")), 2)
	}
}

func TestDeletesReachLookupdsFirst(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		var mu sync.Mutex
		var order []string
		note := func(kind string, pause time.Duration) string {
			return serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(pause) // the nsqlookupd must be first although it is slower
				mu.Lock()
				defer mu.Unlock()
				order = append(order, kind)
			}))
		}
		targets := Targets{Lookupds: []string{note("l", 50*time.Millisecond)}, NSQDs: []string{note("n", 0)}}
		newClient(t).DeleteTopic(t.Context(), targets, "t")
		equal(t, "order", order, []string{"l", "n"})
	})
}

func TestHungDaemonDelaysNoOtherAction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newFakeNet()
		net.hang("hung:1", true)
		net.set("healthy:1", "/channel/empty", "")
		c := NewClient(Options{})
		c.http = &http.Client{Transport: net}
		results := c.Empty(t.Context(), Targets{NSQDs: []string{"hung:1", "healthy:1"}}, "t", "c")
		if !errors.Is(results[0].Err, context.DeadlineExceeded) || results[1].Err != nil {
			t.Errorf("got %+v, want a timeout only for the hung nsqd", results)
		}
		equal(t, "duration of the hung request", results[0].Took, 5*time.Second)
		equal(t, "duration of the other request", results[1].Took, time.Duration(0))
	})
}

func TestUnansweredActionHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		cut := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
		for name, tt := range map[string]struct {
			address string
			unknown bool
		}{
			"hangs":                      {hanging(t), true},
			"closes the connection":      {serve(t, cut), true},
			"reports an unknown outcome": {serve(t, &recorder{answer: `504 {"message":"UNKNOWN_OUTCOME"}`}), true},
			"refuses":                    {serve(t, &recorder{answer: `400 {"message":"INVALID_REQUEST"}`}), false},
			"has no leader":              {serve(t, &recorder{answer: `503 {"message":"NO_LEADER"}`}), false},
			"refuses to connect":         {dead(t), false},
			"has an invalid address":     {":", false},
		} {
			c := NewClient(Options{RequestTimeout: 200 * time.Millisecond, Dial: nsqtest.Dial(t)})
			for _, r := range []Result{
				c.Empty(t.Context(), Targets{NSQDs: []string{tt.address}}, "t", "c")[0],
				c.DeleteTopic(t.Context(), Targets{Lookupds: []string{tt.address}}, "t")[0],
				{Err: c.Publish(t.Context(), tt.address, "t", []byte("x"), 0)},
				{Err: c.Drain(t.Context(), tt.address)},
			} {
				if r.Err == nil || r.Unknown() != tt.unknown {
					t.Errorf("a daemon that %s: got %v, unknown %v, want %v", name, r.Err, r.Unknown(), tt.unknown)
				}
			}
		}
		c := NewClient(Options{RequestTimeout: 50 * time.Millisecond, Dial: nsqtest.Dial(t)})
		if _, err := c.Topics(t.Context(), []string{hanging(t)}); errors.Is(err, ErrUnknownOutcome) {
			t.Errorf("a query that timed out returned %v, want no unknown outcome", err)
		}
	})
}

func TestPauseReportsMissingTopicsAndRegistryFailures(t *testing.T) {
	nsqd := serve(t, &recorder{answer: `404 {"message":"TOPIC_NOT_FOUND"}`})
	results := newClient(t).Pause(t.Context(), Targets{NSQDs: []string{nsqd}}, "t", "", true)
	if e, ok := errors.AsType[*StatusError](results[0].Err); !ok || e.Text != "TOPIC_NOT_FOUND" {
		t.Errorf("got %v, want the refusal", results[0].Err)
	}
	// An nsqlookupd records the pause for nsqds that get the topic later. Its refusal is reported, unless it is an
	// upstream nsqlookupd.
	for _, tt := range []struct {
		lookupds []string
		failed   int
	}{
		{[]string{dead(t), serve(t, new(recorder))}, 0},
		{[]string{dead(t), serve(t, http.NotFoundHandler())}, 0},
		{[]string{dead(t)}, 0},
		{[]string{dead(t), serve(t, &recorder{answer: `503 {"message":"NO_LEADER"}`})}, 1},
	} {
		results := newClient(t).Pause(t.Context(), Targets{Lookupds: tt.lookupds, NSQDs: []string{serve(t, new(recorder))}}, "t", "", true)
		if len(failures(results)) != tt.failed || len(results) != tt.failed+1 {
			t.Errorf("got %+v, want %d failures", results, tt.failed)
		}
	}
	// If no nsqd has the topic, the only result is the nsqlookupd's.
	noted := newClient(t).Pause(t.Context(), Targets{Lookupds: []string{dead(t), serve(t, new(recorder))}}, "t", "", true)
	if len(noted) != 1 || noted[0].Kind != "nsqlookupd" || noted[0].Err != nil {
		t.Errorf("got %+v, want one successful result from an nsqlookupd", noted)
	}
	// A 404 for an unknown route does not mean that the topic is missing.
	results = newClient(t).DeleteTopic(t.Context(), Targets{NSQDs: []string{serve(t, http.NotFoundHandler())}}, "t")
	if results[0].Err == nil {
		t.Error("a deletion on a server that is not an nsqd succeeded")
	}
}

func TestInvalidNamesAreNeverSent(t *testing.T) {
	r := new(recorder)
	address := serve(t, r)
	on := Targets{Lookupds: []string{address}, NSQDs: []string{address}}
	c := newClient(t)
	for _, name := range []string{"*", "", "a b", "<script>", "a/b", strings.Repeat("x", 65)} {
		for what, results := range map[string][]Result{
			"create topic":            c.CreateTopic(t.Context(), on, name),
			"delete topic":            c.DeleteTopic(t.Context(), on, name),
			"create channel":          c.CreateChannel(t.Context(), on, "t", name),
			"create channel in topic": c.CreateChannel(t.Context(), on, name, "c"),
			"delete channel":          c.DeleteChannel(t.Context(), on, "t", name),
			"tombstone":               c.Tombstone(t.Context(), []string{address}, "n:1", name),
			"pause topic":             c.Pause(t.Context(), on, name, "", true),
			"empty channel of topic":  c.Empty(t.Context(), on, name, "c"),
		} {
			for _, result := range results {
				if result.Err == nil {
					t.Errorf("%s %q: no error", what, name)
				}
			}
		}
		if c.Publish(t.Context(), address, name, []byte("x"), 0) == nil {
			t.Errorf("publish to %q: no error", name)
		}
	}
	equal(t, "requests", r.requests(), "")
}

func TestTombstoneAlsoDeletesTheTopicOnTheNSQD(t *testing.T) {
	lookupd, nsqd := new(recorder), new(recorder)
	node := serve(t, nsqd)
	results := newClient(t).Tombstone(t.Context(), []string{serve(t, lookupd)}, "http://"+node+"/", "t")
	equal(t, "failures", failures(results), []string(nil))
	equal(t, "lookupd", lookupd.requests(), "POST /topic/tombstone?node="+strings.Replace(node, ":", "%3A", 1)+"&topic=t")
	equal(t, "nsqd", nsqd.requests(), "POST /topic/delete?topic=t")
}

func TestPublishDrainAndMembershipSendTheExpectedRequests(t *testing.T) {
	r := new(recorder)
	address := serve(t, r)
	c := newClient(t)
	for _, err := range []error{
		c.Publish(t.Context(), address, "t", []byte("hello"), 0),
		c.Publish(t.Context(), address, "t", []byte("later"), 1500*time.Millisecond),
		c.Drain(t.Context(), address),
		c.TransferLeadership(t.Context(), address, ""),
		c.TransferLeadership(t.Context(), address, "n2"),
		c.RemoveMember(t.Context(), address, "n3"),
		c.AddMember(t.Context(), address, "h:4162"),
		c.SnapshotMember(t.Context(), address),
	} {
		if err != nil {
			t.Error(err)
		}
	}
	equal(t, "requests", r.requests(), strings.Join([]string{
		"POST /pub?topic=t hello",
		"POST /pub?defer=1500&topic=t later",
		"PUT /config/drain? true",
		"POST /cluster/transfer?",
		"POST /cluster/transfer?to=n2",
		"POST /cluster/remove?node=n3",
		"POST /cluster/add?address=h%3A4162",
		"POST /cluster/snapshot?",
	}, "\n"))
	upstream := serve(t, daemon{"/config/drain": `400 {"message":"INVALID_OPTION"}`})
	if e, ok := errors.AsType[*StatusError](c.Drain(t.Context(), upstream)); !ok || e.Status != 400 {
		t.Error("the drain of an upstream nsqd did not fail with status 400")
	}
	if err := c.RemoveMember(t.Context(), upstream, "n1"); !errors.Is(err, ErrNotClustered) {
		t.Errorf("RemoveMember on upstream returned %v, want ErrNotClustered", err)
	}
}
