package api_test

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestInvalidRequestsAreRejected(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		node := nsqdtest.Start(t, lookupd.TCP)
		node.Publish("t", "1")
		node.Post("/channel/create?topic=t&channel=c", "")
		in := testkit.StartWith(t, lookupd.HTTP)
		in.Await("/api/topics/t/c", "the channel", func(a testkit.Response) bool { return a.Status == 200 })
		long := strings.Repeat("x", 65)
		tests := []struct {
			method, path, body string
			status             int
			message            string
		}{
			{"GET", "/api/topics/nope", "", 404, "TOPIC_NOT_FOUND"},
			{"GET", "/api/topics/nope/c", "", 404, "TOPIC_NOT_FOUND"},
			{"GET", "/api/topics/t/nope", "", 404, "CHANNEL_NOT_FOUND"},
			{"GET", "/api/topics/%3Cscript%3E", "", 404, "TOPIC_NOT_FOUND"},
			{"GET", "/api/nodes/127.0.0.1:1", "", 404, "NODE_NOT_FOUND"},
			{"GET", "/api/nope", "", 404, "NOT_FOUND"},
			{"GET", "/api/topics?x=%zz", "", 400, "INVALID_REQUEST"},
			{"PUT", "/api/topics", "", 405, "METHOD_NOT_ALLOWED"},
			{"POST", "/api/topics", `{"topic":"a b"}`, 400, "INVALID_TOPIC"},
			{"POST", "/api/topics", `{"topic":"` + long + `"}`, 400, "INVALID_TOPIC"},
			{"POST", "/api/topics", `{"topic":"a","channel":"b*"}`, 400, "INVALID_CHANNEL"},
			{"POST", "/api/topics", `{"topic":"a","nodes":["x:1"]}`, 404, "NODE_NOT_FOUND"},
			{"POST", "/api/topics", ``, 400, "EOF"},
			{"POST", "/api/topics", `{"topic":`, 400, "unexpected EOF"},
			{"POST", "/api/topics/t", `{"action":"explode"}`, 400, "INVALID_ACTION"},
			{"POST", "/api/topics/t/c", `{"action":"publish","body":"x"}`, 400, "INVALID_ACTION"},
			{"POST", "/api/topics/nope", `{"action":"pause"}`, 404, "TOPIC_NOT_FOUND"},
			{"POST", "/api/topics/t/nope", `{"action":"empty"}`, 404, "CHANNEL_NOT_FOUND"},
			{"POST", "/api/topics/t", `{"action":"publish"}`, 400, "MSG_EMPTY"},
			{"POST", "/api/topics/t", `{"action":"publish","body":"x","count":1001}`, 400, "INVALID_COUNT"},
			{"POST", "/api/topics/t", `{"action":"publish","body":"x","defer":-1}`, 400, "INVALID_DEFER"},
			{"POST", "/api/topics/t", `{"action":"publish","body":"x","node":"x:1"}`, 404, "NODE_NOT_FOUND"},
			{"DELETE", "/api/topics/nope", "", 404, "TOPIC_NOT_FOUND"},
			{"DELETE", "/api/topics/t/nope", "", 404, "CHANNEL_NOT_FOUND"},
			{"DELETE", "/api/nodes/" + node.HTTP, "{", 400, "INVALID_BODY"},
			{"DELETE", "/api/nodes/" + node.HTTP, `{"topic":"*"}`, 400, "INVALID_TOPIC"},
			{"DELETE", "/api/nodes/" + node.HTTP, `{"topic":"nope"}`, 404, "TOPIC_NOT_FOUND"},
			{"DELETE", "/api/nodes/127.0.0.1:1", `{"topic":"t"}`, 404, "NODE_NOT_FOUND"},
			{"POST", "/api/nodes/127.0.0.1:1", `{"action":"drain"}`, 404, "NODE_NOT_FOUND"},
			{"POST", "/api/nodes/" + node.HTTP, `{"action":"sink"}`, 400, "INVALID_ACTION"},
			{"POST", "/api/cluster", `{"action":"snapshot","node":"nope"}`, 404, "NODE_NOT_FOUND"},
			{"POST", "/api/cluster", `{"action":"publish"}`, 400, "INVALID_ACTION"},
			{"GET", "/api/topics?detail=1&q=/(/", "", 400, "INVALID_QUERY"},
			{"GET", "/api/topics?detail=1&sort=mood", "", 400, "INVALID_SORT"},
			{"GET", "/api/topics?detail=1&filter=mood", "", 400, "INVALID_FILTER"},
			{"GET", "/api/topics?detail=1&limit=0", "", 400, "INVALID_LIMIT"},
			{"GET", "/api/topics?detail=1&cursor=-1", "", 400, "INVALID_CURSOR"},
			{"GET", "/api/activity?limit=1001", "", 400, "INVALID_LIMIT"},
			{"GET", "/api/history", "", 400, "INVALID_METRIC"},
			{"GET", "/api/history?metric=depth&span=25h", "", 400, "INVALID_SPAN"},
			{"GET", "/api/topics/t/peek?n=101", "", 400, "INVALID_COUNT"},
			{"GET", "/api/topics/t/peek?wait=1h", "", 400, "INVALID_WAIT"},
			{"GET", "/api/topics/nope/peek", "", 404, "TOPIC_NOT_FOUND"},
			{"GET", "/api/graphite", "", 400, "INVALID_ARG_METRIC"},
			{"GET", "/api/graphite?metric=rate", "", 400, "INVALID_ARG_TARGET"},
			{"GET", "/config/nope", "", 400, "INVALID_OPTION"},
			{"PUT", "/config/base_path", "/x", 400, "INVALID_OPTION"},
			{"PUT", "/config/log_level", "loud", 400, "INVALID_VALUE"},
			{"PUT", "/config/log_level", "", 413, "INVALID_VALUE"},
			{"PUT", "/config/nsqlookupd_http_addresses", "a:1", 400, "INVALID_VALUE"},
			{"PUT", "/config/nsqlookupd_http_addresses", `["a"]`, 400, "INVALID_VALUE"},
		}
		for _, tt := range tests {
			got := in.Do(tt.method, tt.path, tt.body)
			if got.Status != tt.status || got.JSON["message"] != tt.message {
				t.Errorf("%s %s %s: %d %s, want %d %s", tt.method, tt.path, tt.body, got.Status, got.Body, tt.status, tt.message)
			}
			if got.Header.Get("X-Nsq-Content-Type") != "nsq; version=1.0" {
				t.Errorf("%s %s has the headers %v, want X-Nsq-Content-Type version 1.0", tt.method, tt.path, got.Header)
			}
		}
		if topics, actions := in.Get("/api/topics").Body, in.Get("/api/activity?kind=action").Body; !strings.Contains(topics, `"t"`) || actions != `{"events":[]}` {
			t.Errorf("topics are %s and actions are %s, want topic t and no action", topics, actions)
		}
	})
}

// While no nsqlookupd responds, the last known state is returned with a warning.
func TestLastKnownStateIsServedWithoutLookupds(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		node := nsqdtest.Start(t, lookupd.TCP)
		node.Publish("t", "1")
		in := testkit.StartWith(t, lookupd.HTTP)
		in.Await("/api/nodes", "the nsqd", testkit.Contains(node.HTTP))
		in.Await("/api/topics", "the topic", testkit.Contains(`"t"`))
		in.Await("/api/nodes/"+node.HTTP, "the statistics of the nsqd", testkit.Contains(`"topic_name":"t"`))
		lookupd.Close()
		got := in.Await("/api/nodes", "a warning", testkit.Contains("WARNING: nsqlookupd "+lookupd.HTTP))
		if !strings.Contains(got.Body, `"state":"up"`) {
			t.Errorf("/api/nodes returns %s, want the nsqd to be up", got.Body)
		}
		if got := in.Get("/api/topics/t"); got.Status != 200 || !strings.Contains(got.Body, "WARNING: nsqlookupd") {
			t.Errorf("the topic returns %d %s, want 200 with a warning", got.Status, got.Body)
		}
		if got := in.Do("POST", "/api/topics/t", `{"action":"pause"}`); got.Status != 200 || got.JSON["message"] != "" {
			t.Errorf("a pause returns %d %s, want 200 without a warning", got.Status, got.Body)
		}
		if got := in.Do("POST", "/api/topics", `{"topic":"u"}`); got.Status != 502 || !strings.HasPrefix(got.JSON["message"].(string), "UPSTREAM_ERROR: nsqlookupd") {
			t.Errorf("creating a topic returns %d %s, want 502", got.Status, got.Body)
		}
		if got := in.Do("DELETE", "/api/topics/t", ""); got.Status != 200 || !strings.HasPrefix(got.JSON["message"].(string), "WARNING: nsqlookupd") {
			t.Errorf("deleting a topic returns %d %s, want 200 with a warning", got.Status, got.Body)
		}

		dead := testkit.StartWith(t, lookupd.HTTP)
		for _, path := range []string{"/api/topics", "/api/nodes", "/api/topics/t", "/api/counter", "/api/overview"} {
			if got := dead.Get(path); got.Status != 502 || !strings.HasPrefix(got.JSON["message"].(string), "UPSTREAM_ERROR: nsqlookupd") {
				t.Errorf("%s without any data returns %d %s, want 502", path, got.Status, got.Body)
			}
		}
	})
}

// A script makes only one request, so the API waits longer than a page for the clients of a slow nsqd.
// TestClientListsWaitOneSecondForAnNSQD checks the limit of that wait.
func TestAPIWaitsForTheClientsOfASlowNSQD(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		node := nsqdtest.Start(t)
		node.Publish("t", "1")
		node.Post("/channel/create?topic=t&channel=c", "")
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.HTTP})
		proxy.Transport = nsqtest.HTTPClient(t).Transport
		slow := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Get("channel") == "c" {
				time.Sleep(300 * time.Millisecond) // twice as long as a page waits
			}
			proxy.ServeHTTP(w, r)
		}))
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.NSQDHTTPAddresses = []string{slow.Listener.Addr().String()}
			o.PollInterval = time.Hour
		})
		in.MustDo("GET", "/api/topics/t/c", "") // fails on the warning that clients are missing
	})
}
