package nsqadmin

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin/internal/audit"
)

// An instance is a running nsqadmin and an HTTP client for it.
type instance struct {
	*Server
	t   *testing.T
	url string
}

// start starts an nsqadmin on a free port, after change has adjusted its options. The test's cleanup
// closes it.
func start(t *testing.T, change func(o *Options)) *instance {
	t.Helper()
	o := DefaultOptions()
	o.HTTPAddress = "127.0.0.1:0"
	o.PollInterval = 100 * time.Millisecond
	change(o)
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	s := New(o, hclog.New(&hclog.LoggerOptions{Output: io.Discard}))
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		http.DefaultClient.CloseIdleConnections()
	})
	return &instance{s, t, "http://" + s.HTTPAddr().String() + s.base}
}

// startWith starts an nsqadmin that polls lookupds.
func startWith(t *testing.T, lookupds ...*lookupdtest.Lookupd) *instance {
	t.Helper()
	return start(t, func(o *Options) {
		for _, l := range lookupds {
			o.LookupdHTTPAddresses = append(o.LookupdHTTPAddresses, l.HTTP)
		}
	})
}

// A reply is an HTTP response with its body.
type reply struct {
	status int
	header http.Header
	body   string
	JSON   map[string]any
}

// ask sends a request after applying each change to it. It does not follow redirects.
func (in *instance) ask(method, path, body string, change ...func(*http.Request)) reply {
	in.t.Helper()
	ctx, cancel := context.WithTimeout(in.t.Context(), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, in.url+path, strings.NewReader(body))
	if err != nil {
		in.t.Fatal(err)
	}
	for _, c := range change {
		c(r)
	}
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		in.t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		in.t.Fatalf("%s %s: %v", method, path, err)
	}
	a := reply{status: resp.StatusCode, header: resp.Header, body: string(text)}
	json.Unmarshal(text, &a.JSON) // the body need not be JSON
	return a
}

func (in *instance) get(path string) reply { in.t.Helper(); return in.ask("GET", path, "") }

// do200 sends a request that must return 200 without a warning.
func (in *instance) do200(method, path, body string) reply {
	in.t.Helper()
	a := in.ask(method, path, body)
	if a.status != http.StatusOK || a.JSON["message"] != "" {
		in.t.Fatalf("%s %s returns %d %s, want 200 without a warning", method, path, a.status, a.body)
	}
	return a
}

// await requests path until is accepts the response. what describes the condition in a failure.
func (in *instance) await(path, what string, is func(reply) bool) reply {
	in.t.Helper()
	var a reply
	poll := nsqtest.Poll{Timeout: 30 * time.Second, Interval: 10 * time.Millisecond}
	if !poll.Try(func() bool { a = in.get(path); return is(a) }) {
		in.t.Fatalf("%s never shows %s: %d %s", path, what, a.status, a.body)
	}
	return a
}

func has(text string) func(reply) bool {
	return func(a reply) bool { return strings.Contains(a.body, text) }
}

// The effect of an action appears in the next response, whatever the poll interval.
func TestActionsAreVisibleInTheNextResponse(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	a, b := nsqdtest.Start(t, lookupd.TCP), nsqdtest.Start(t, lookupd.TCP)
	in := start(t, func(o *Options) {
		o.LookupdHTTPAddresses = []string{lookupd.HTTP}
		o.PollInterval = time.Minute
	})
	in.do200("POST", "/api/topics", `{"topic":"t","channel":"c"}`)
	if got := in.do200("GET", "/api/topics?inactive=true", "").body; !strings.Contains(got, `{"t":["c"]}`) {
		t.Errorf("inactive topics are %s, want t with channel c", got)
	}
	got := in.do200("GET", "/api/topics/t", "")
	if len(got.JSON["nodes"].([]any)) != 0 || len(got.JSON["channels"].([]any)) != 1 {
		t.Errorf("a topic without producers is %s, want no nsqds and one channel", got.body)
	}
	in.do200("POST", "/api/topics", `{"topic":"t","channel":"d"}`)
	in.do200("GET", "/api/topics/t/d", "")
	in.do200("DELETE", "/api/topics/t/d", "")
	a.Publish("t", "1", "2")
	b.Publish("t", "3")
	// A topic that was created directly on an nsqd after the last View is found. Its messages are counted
	// once the nsqlookupd lists its nsqds.
	a.Publish("other", "x")
	in.do200("GET", "/api/topics/other", "")
	for in.do200("GET", "/api/topics/t", "").JSON["message_count"] != 3.0 {
		in.monitor.refresh(t.Context(), "t")
	}
	paused := func(path string) any { return in.do200("GET", path, "").JSON["paused"] }
	for _, path := range []string{"/api/topics/t", "/api/topics/t/c"} {
		in.do200("POST", path, `{"action":"pause"}`)
		if paused(path) != true {
			t.Errorf("%s is not paused", path)
		}
		in.do200("POST", path, `{"action":"unpause"}`)
		if paused(path) != false {
			t.Errorf("%s is paused", path)
		}
	}
	a.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 2 })
	b.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
	in.monitor.refresh(t.Context(), "t")
	if got := in.do200("GET", "/api/topics/t/c", "").JSON["depth"]; got != 3.0 {
		t.Errorf("depth %v, want 3", got)
	}
	in.do200("POST", "/api/topics/t/c", `{"action":"empty","nodes":["`+b.HTTP+`"]}`)
	if got := in.do200("GET", "/api/topics/t/c", "").JSON["depth"]; got != 2.0 {
		t.Errorf("depth %v after one of two nsqds was emptied, want 2", got)
	}
	in.do200("POST", "/api/topics/t", `{"action":"publish","body":"x","count":5,"node":"`+b.HTTP+`"}`)
	if got := in.do200("GET", "/api/topics/t", "").JSON["message_count"]; got != 8.0 {
		t.Errorf("%v messages, want 8", got)
	}
	in.do200("DELETE", "/api/nodes/"+b.HTTP, `{"topic":"t"}`)
	if got := in.do200("GET", "/api/topics/t", "").JSON["nodes"].([]any); len(got) != 1 {
		t.Errorf("%d nodes have the topic after one was tombstoned, want 1", len(got))
	}
	in.do200("DELETE", "/api/topics/t/c", "")
	if got := in.get("/api/topics/t/c"); got.status != 404 || got.JSON["message"] != "CHANNEL_NOT_FOUND" {
		t.Errorf("a deleted channel returns %d %s, want 404 CHANNEL_NOT_FOUND", got.status, got.body)
	}
	in.do200("DELETE", "/api/topics/t", "")
	for _, method := range []string{"GET", "DELETE"} {
		if got := in.ask(method, "/api/topics/t", ""); got.status != 404 || got.JSON["message"] != "TOPIC_NOT_FOUND" {
			t.Errorf("%s of a deleted topic returns %d %s, want 404 TOPIC_NOT_FOUND", method, got.status, got.body)
		}
	}
	var done []string
	for _, e := range in.recorder.events(100, func(e *audit.Event) bool { return e.Kind == "action" }) {
		done = append(done, e.Action)
	}
	want := "delete_topic delete_channel tombstone_topic_producer publish empty_channel unpause_channel pause_channel unpause_topic pause_topic delete_channel create_channel create_channel"
	if got := strings.Join(done, " "); got != want {
		t.Errorf("activity %s, want %s", got, want)
	}
}

// In a large cluster the View may be old, so an action must find the nsqds that have the topic now.
func TestActionsReachNSQDsThatTheViewLacks(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	a, b := nsqdtest.Start(t, lookupd.TCP), nsqdtest.Start(t, lookupd.TCP)
	in := start(t, func(o *Options) {
		o.LookupdHTTPAddresses = []string{lookupd.HTTP}
		o.PollInterval = time.Minute
	})
	for len(in.monitor.view().Nodes) != 2 {
		in.monitor.refresh(t.Context(), "")
	}
	a.Publish("t", "1")
	in.do200("POST", "/api/topics", `{"topic":"t","channel":"c"}`)
	if _, ok := a.Channel("t", "c"); !ok {
		t.Error("a channel that was created right after the first message is not on the nsqd")
	}
	b.Publish("t", "2")
	got := in.do200("POST", "/api/topics/t", `{"action":"pause"}`).body
	for _, n := range []*nsqdtest.NSQD{a, b} {
		if !strings.Contains(got, n.HTTP) {
			t.Errorf("a pause right after the first message skipped %s: %s", n.HTTP, got)
		}
	}
	late := nsqdtest.Start(t, lookupd.TCP) // not in any View
	late.Publish("t", "3")
	lookupd.AwaitProducers("t", 3)
	if got := in.do200("DELETE", "/api/topics/t", "").body; !strings.Contains(got, late.HTTP) {
		t.Errorf("the deletion skipped the new nsqd: %s", got)
	}
}

func TestActionWithoutTargetsReportsNoChange(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	in := startWith(t, lookupd)
	in.do200("POST", "/api/topics", `{"topic":"t","channel":"c"}`)
	if got := in.ask("POST", "/api/topics/t", `{"action":"empty"}`); got.status != 200 || got.JSON["message"] != "WARNING: nothing was changed: no nsqd has the topic or channel" {
		t.Errorf("emptying an inactive topic returns %d %s, want 200 with a warning", got.status, got.body)
	}
	form := func(r *http.Request) { r.Header.Set("Content-Type", "application/x-www-form-urlencoded") }
	for _, path := range []string{"/topics/t", "/topics/t/c"} {
		got := in.ask("POST", path, "action=empty&confirmed=1", form)
		if got.status != 409 || !strings.Contains(got.body, "Nothing was changed") || !strings.Contains(got.body, "No nsqd has this topic or channel yet. Repeat the action after the first message is published or a consumer subscribes.") {
			t.Errorf("emptying at %s returns %d %s, want 409", path, got.status, got.body)
		}
	}
	if got := in.recorder.events(1, nil)[0].Text; !strings.Contains(got, "changed nothing") {
		t.Errorf("the audit log has %q, want that the action changed nothing", got)
	}
	// The registry stores a pause for nsqds that get the topic later.
	if got := in.do200("POST", "/api/topics/t", `{"action":"pause"}`); !strings.Contains(got.body, `"kind":"nsqlookupd","outcome":"done"`) {
		t.Errorf("pausing an inactive topic returns %s, want success on the nsqlookupd", got.body)
	}
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	node := nsqdtest.Start(t, lookupd.TCP)
	node.Publish("t", "1")
	node.Post("/channel/create?topic=t&channel=c", "")
	in := startWith(t, lookupd)
	in.await("/api/topics/t/c", "the channel", func(a reply) bool { return a.status == 200 })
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
		got := in.ask(tt.method, tt.path, tt.body)
		if got.status != tt.status || got.JSON["message"] != tt.message {
			t.Errorf("%s %s %s: %d %s, want %d %s", tt.method, tt.path, tt.body, got.status, got.body, tt.status, tt.message)
		}
		if got.header.Get("X-Nsq-Content-Type") != "nsq; version=1.0" {
			t.Errorf("%s %s has the headers %v, want X-Nsq-Content-Type version 1.0", tt.method, tt.path, got.header)
		}
	}
	if topics, actions := in.get("/api/topics").body, in.get("/api/activity?kind=action").body; !strings.Contains(topics, `"t"`) || actions != `{"events":[]}` {
		t.Errorf("topics are %s and actions are %s, want topic t and no action", topics, actions)
	}
}

func TestRoutingBelowABasePath(t *testing.T) {
	in := start(t, func(o *Options) {
		o.NSQDHTTPAddresses = []string{nsqdtest.Start(t).HTTP}
		o.BasePath = "a/b/"
	})
	if !strings.HasSuffix(in.url, "/a/b") {
		t.Fatalf("URL is %s, want the base path /a/b", in.url)
	}
	tests := []struct {
		method, path string
		status       int
		header, want string // "": any
	}{
		{"GET", "/ping", 200, "", ""},
		{"HEAD", "/ping", 200, "", ""},
		{"GET", "/livez", 200, "", ""},
		{"GET", "/metrics", 200, "", ""},
		{"GET", "/", 200, "Content-Security-Policy", contentPolicy}, // some proxies redirect /a/b here
		{"GET", "", 200, "Content-Security-Policy", contentPolicy},
		{"HEAD", "/topics", 200, "Content-Type", "text/html; charset=utf-8"},
		{"GET", "/topics/", 301, "Location", "/a/b/topics"},
		{"GET", "/api/topics/", 301, "Location", "/a/b/api/topics"},
		{"OPTIONS", "/api/topics", 200, "Allow", ""},
		{"GET", "/../../api/topics", 404, "", ""},
		{"GET", "/nope", 404, "Content-Type", "text/html; charset=utf-8"},
	}
	for _, tt := range tests {
		got := in.ask(tt.method, tt.path, "")
		if got.status != tt.status || tt.want != "" && got.header.Get(tt.header) != tt.want {
			t.Errorf("%s %s: %d %v, want %d with %s: %s", tt.method, tt.path, got.status, got.header, tt.status, tt.header, tt.want)
		}
	}
	in.await("/readyz", "readiness", func(a reply) bool { return a.status == 200 })
}

func TestLargeResponsesAreCompressed(t *testing.T) {
	node := nsqdtest.Start(t)
	for i := range 20 {
		node.Publish(fmt.Sprintf("topic-%02d", i), "x")
	}
	in := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{node.HTTP} })
	in.await("/api/topics", "all topics", has("topic-19"))
	zipped := func(r *http.Request) { r.Header.Set("Accept-Encoding", "gzip") }
	got := in.ask("GET", "/api/nodes/"+node.HTTP, "", zipped)
	if got.header.Get("Content-Encoding") != "gzip" {
		t.Fatalf("a response of %d bytes has the headers %v, want gzip encoding", len(got.body), got.header)
	}
	r, err := gzip.NewReader(bytes.NewBufferString(got.body))
	if err != nil {
		t.Fatal(err)
	}
	var answer struct{ Topics []any }
	if err := json.NewDecoder(r).Decode(&answer); err != nil || len(answer.Topics) != 20 {
		t.Errorf("decompressed %d topics, error %v; want 20", len(answer.Topics), err)
	}
	if got := in.ask("GET", "/ping", "", zipped); got.body != "OK" {
		t.Errorf("a small response is %q, want an uncompressed OK", got.body)
	}
}

// A response that waited for the hung nsqd would take a minute.
func TestHungNSQDDelaysNoResponse(t *testing.T) {
	hung, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections and never responds
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	node := nsqdtest.Start(t)
	node.Publish("t", "1")
	node.Post("/channel/create?topic=t&channel=c", "")
	in := start(t, func(o *Options) {
		o.NSQDHTTPAddresses = []string{node.HTTP, hung.Addr().String()}
		o.RequestTimeout = time.Minute
	})
	started := time.Now()
	in.await("/api/topics/t/c", "the channel", func(a reply) bool { return a.status == 200 })
	for _, path := range []string{"/api/topics", "/api/topics/t", "/api/topics/t/c", "/api/nodes",
		"/api/counter", "/api/overview", "/topics", "/topics/t", "/topics/t/c", "/nodes", "/nodes/" + hung.Addr().String(), "/"} {
		if got := in.get(path); got.status != 200 {
			t.Errorf("%s returns %d %s, want 200", path, got.status, got.body)
		}
	}
	in.wantStatus(http.StatusBadGateway, "/api/nodes/"+hung.Addr().String())
	if took := time.Since(started); took > 30*time.Second {
		t.Errorf("the requests took %v, want at most 30s", took)
	}
	in.await("/api/topics/t", "a warning about the hung nsqd", has("WARNING: nsqd "+hung.Addr().String()))
}

// A script makes only one request, so the API waits longer than a page for the clients of a slow nsqd.
func TestAPIWaitsForTheClientsOfASlowNSQD(t *testing.T) {
	node := nsqdtest.Start(t)
	node.Publish("t", "1")
	node.Post("/channel/create?topic=t&channel=c", "")
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.HTTP})
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("channel") == "c" {
			time.Sleep(300 * time.Millisecond) // twice as long as a page waits
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(slow.Close)
	in := start(t, func(o *Options) {
		o.NSQDHTTPAddresses = []string{slow.Listener.Addr().String()}
		o.PollInterval = time.Minute
	})
	in.do200("GET", "/api/topics/t/c", "") // fails on the warning that clients are missing
}

// Just after startup, a page waits for the first poll, as the API does.
func TestPagesWaitForTheFirstPoll(t *testing.T) {
	node := nsqdtest.Start(t)
	node.Publish("t", "1")
	node.Post("/channel/create?topic=t&channel=c", "")
	for _, path := range []string{"/topics/t", "/topics/t/c", "/nodes/" + node.HTTP} {
		in := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{node.HTTP} })
		if got := in.get(path); got.status != 200 {
			t.Errorf("%s returns %d, want 200", path, got.status)
		}
	}
	in := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{nsqtest.FreeAddress(t)} })
	if got := in.get("/topics/t"); got.status != 503 || got.header.Get("Retry-After") != "2" {
		t.Errorf("with no daemon responding: %d %v, want 503 with Retry-After: 2", got.status, got.header)
	}
}

// While no nsqlookupd responds, the last known state is returned with a warning.
func TestLastKnownStateIsServedWithoutLookupds(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	node := nsqdtest.Start(t, lookupd.TCP)
	node.Publish("t", "1")
	in := startWith(t, lookupd)
	in.await("/api/nodes", "the nsqd", has(node.HTTP))
	in.await("/api/topics", "the topic", has(`"t"`))
	lookupd.Close()
	got := in.await("/api/nodes", "a warning", has("WARNING: nsqlookupd "+lookupd.HTTP))
	if !strings.Contains(got.body, `"state":"up"`) {
		t.Errorf("/api/nodes returns %s, want the nsqd to be up", got.body)
	}
	if got := in.get("/api/topics/t"); got.status != 200 || !strings.Contains(got.body, "WARNING: nsqlookupd") {
		t.Errorf("the topic returns %d %s, want 200 with a warning", got.status, got.body)
	}
	if got := in.ask("POST", "/api/topics/t", `{"action":"pause"}`); got.status != 200 || got.JSON["message"] != "" {
		t.Errorf("a pause returns %d %s, want 200 without a warning", got.status, got.body)
	}
	if got := in.ask("POST", "/api/topics", `{"topic":"u"}`); got.status != 502 || !strings.HasPrefix(got.JSON["message"].(string), "UPSTREAM_ERROR: nsqlookupd") {
		t.Errorf("creating a topic returns %d %s, want 502", got.status, got.body)
	}
	if got := in.ask("DELETE", "/api/topics/t", ""); got.status != 200 || !strings.HasPrefix(got.JSON["message"].(string), "WARNING: nsqlookupd") {
		t.Errorf("deleting a topic returns %d %s, want 200 with a warning", got.status, got.body)
	}

	dead := startWith(t, lookupd)
	for _, path := range []string{"/api/topics", "/api/nodes", "/api/topics/t", "/api/counter", "/api/overview"} {
		if got := dead.get(path); got.status != 502 || !strings.HasPrefix(got.JSON["message"].(string), "UPSTREAM_ERROR: nsqlookupd") {
			t.Errorf("%s without any data returns %d %s, want 502", path, got.status, got.body)
		}
	}
}

func TestOptionsAreReadAndChangedAtRunTime(t *testing.T) {
	first, second := lookupdtest.Start(t), lookupdtest.Start(t)
	node := nsqdtest.Start(t, second.TCP)
	in := startWith(t, first)
	for path, want := range map[string]string{
		"/config/nsqlookupd_http_addresses":   `["` + first.HTTP + `"]`,
		"/config/nsqd_http_addresses":         "[]",
		"/config/http_client_request_timeout": "5000000000",
		"/config/statsd_prefix":               "nsq.%s",
		"/config/proxy_graphite":              "false",
		"/config/admin_users":                 "[]",
	} {
		if got := in.get(path); got.status != 200 || got.body != want {
			t.Errorf("%s: %d %s, want %s", path, got.status, got.body, want)
		}
	}
	if got := in.ask("PUT", "/config/log_level", "debug"); got.body != "1" {
		t.Errorf("log level %s, want 1", got.body)
	}
	addresses := `["` + second.HTTP + `"]`
	if got := in.ask("PUT", "/config/nsqlookupd_http_addresses", addresses); got.body != addresses {
		t.Errorf("addresses %s, want %s", got.body, addresses)
	}
	in.await("/api/nodes", "the nsqd of the other nsqlookupd", has(node.HTTP))
}

func TestConfigIsRestrictedToTheAllowedNetworks(t *testing.T) {
	for cidr, want := range map[string]int{"": 200, "127.0.0.1/8": 200, "192.0.2.0/24": 403, "::/0": 403} {
		in := start(t, func(o *Options) {
			o.NSQDHTTPAddresses = []string{"127.0.0.1:1"}
			o.AllowConfigFromCIDR = cidr
		})
		if got := in.get("/config/log_level"); got.status != want {
			t.Errorf("--allow-config-from-cidr %q: %d, want %d", cidr, got.status, want)
		}
		if got := in.ask("PUT", "/config/log_level", "warn"); got.status != want {
			t.Errorf("--allow-config-from-cidr %q: %d to PUT, want %d", cidr, got.status, want)
		}
	}
}

// A line is one field of a server-sent event.
type line struct{ name, value string }

// listen opens /api/events and returns its fields until the server ends the stream. lastID, unless it
// is empty, is sent as Last-Event-ID.
func (in *instance) listen(lastID string) <-chan line {
	in.t.Helper()
	r, err := http.NewRequestWithContext(in.t.Context(), "GET", in.url+"/api/events", nil)
	if err != nil {
		in.t.Fatal(err)
	}
	if lastID != "" {
		r.Header.Set("Last-Event-ID", lastID)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		in.t.Fatal(err)
	}
	if got := resp.Header.Get("Content-Type"); resp.StatusCode != 200 || !strings.HasPrefix(got, "text/event-stream") {
		in.t.Fatalf("/api/events returns %s with %s, want 200 with text/event-stream", resp.Status, got)
	}
	lines := make(chan line, 1000)
	go func() {
		defer resp.Body.Close()
		defer close(lines)
		for s := bufio.NewScanner(resp.Body); s.Scan(); {
			if name, value, ok := strings.Cut(s.Text(), ": "); ok {
				lines <- line{name, value}
			}
		}
	}()
	return lines
}

// next returns the value of the next field with that name.
func next(t *testing.T, lines <-chan line, name string) string {
	t.Helper()
	timeout := time.After(30 * time.Second)
	for {
		select {
		case l, ok := <-lines:
			if !ok {
				t.Fatalf("the stream ended without the field %s", name)
			}
			if l.name == name {
				return l.value
			}
		case <-timeout:
			t.Fatalf("timed out waiting for the field %s", name)
		}
	}
}

func TestEventStreamDeliversAndResumes(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	in := startWith(t, lookupd)
	in.await("/readyz", "readiness", func(a reply) bool { return a.status == 200 })
	lines := in.listen("")
	var view struct{ At time.Time }
	for next(t, lines, "event") != "view" {
	}
	if err := json.Unmarshal([]byte(next(t, lines, "data")), &view); err != nil || time.Since(view.At) > time.Minute {
		t.Errorf("the View's time is %v, error %v; want a recent time", view.At, err)
	}
	in.do200("POST", "/api/topics", `{"topic":"t"}`)
	id := next(t, lines, "id")
	if got := next(t, lines, "data"); !strings.Contains(got, `"create_topic"`) {
		t.Errorf("event %s, want create_topic", got)
	}
	in.do200("DELETE", "/api/topics/t", "")
	in.do200("POST", "/api/topics", `{"topic":"u"}`)
	again := in.listen(id) // a client that reconnects
	for _, want := range []string{"delete_topic", "create_topic"} {
		next(t, again, "id")
		if got := next(t, again, "data"); !strings.Contains(got, `"`+want+`"`) {
			t.Errorf("event %s, want %s", got, want)
		}
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	timeout := time.After(30 * time.Second)
	for open := true; open; {
		select {
		case _, open = <-again:
		case <-timeout:
			t.Fatal("a stream is still open after Close")
		}
	}
}

func TestStreamsAreBounded(t *testing.T) {
	in := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{"127.0.0.1:1"} })
	for range maxStreams {
		in.streams.slots <- struct{}{}
	}
	if got := in.get("/api/events"); got.status != 503 {
		t.Errorf("one stream too many: %d", got.status)
	}
	<-in.streams.slots
	next(t, in.listen(""), "retry")
}

// Close may be called twice, and after Open has failed.
func TestCloseIsIdempotentAndWorksAfterAFailedOpen(t *testing.T) {
	in := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{"127.0.0.1:1"} })
	for range 2 {
		if err := in.Close(); err != nil {
			t.Error(err)
		}
	}
	if _, err := net.DialTimeout("tcp", in.HTTPAddr().String(), time.Second); err == nil {
		t.Error("the server still accepts connections after Close")
	}
	o := DefaultOptions()
	o.HTTPAddress, o.NSQDHTTPAddresses = "256.0.0.1:1", []string{"127.0.0.1:1"}
	s := New(o, hclog.NewNullLogger())
	if err := s.Open(); err == nil {
		t.Fatal("Open succeeded with an invalid address")
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
