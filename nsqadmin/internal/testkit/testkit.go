package testkit

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/adminenv"
)

// An Instance is a running nsqadmin and an HTTP client for it.
type Instance struct {
	*nsqadmin.Server
	URL string // includes the base path, without a trailing slash

	t         *testing.T
	transport *http.Transport // not shared, because the cleanup closes its connections
}

// Via returns a client that reaches the same nsqadmin at url, such as that of a proxy.
func (in *Instance) Via(url string) *Instance {
	return &Instance{Server: in.Server, URL: url, t: in.t, transport: in.transport}
}

// Start starts an nsqadmin on a free port, after change has adjusted its options. The test's cleanup
// closes it.
//
// In nsqtest.Simulate, it uses the simulated network and the timeouts of production. On the real clock, its
// requests to daemons do not time out, but its short waits for their results can expire. Such a test must Await
// each result.
func Start(t *testing.T, change func(o *nsqadmin.Options)) *Instance {
	t.Helper()
	o := nsqadmin.DefaultOptions()
	o.HTTPAddress = "127.0.0.1:0"
	o.PollInterval = 100 * time.Millisecond
	var env adminenv.Env
	dial := nsqtest.Dial(t)
	if nsqtest.Simulated(t) {
		env = adminenv.Env{Listen: nsqtest.Listen(t), Dial: dial}
	} else {
		o.ConnectTimeout = nsqtest.Timeout
		o.RequestTimeout = nsqtest.Timeout
		env.MinTimeout = nsqtest.Timeout
	}
	change(o)
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	s := nsqadmin.NewInEnv(o, hclog.New(&hclog.LoggerOptions{Output: io.Discard}), env)
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
	}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return &Instance{Server: s, URL: "http://" + s.HTTPAddr().String() + strings.TrimSuffix(o.BasePath, "/"), t: t, transport: transport}
}

// StartWith starts an nsqadmin that polls the nsqlookupds at the HTTP addresses.
func StartWith(t *testing.T, lookupds ...string) *Instance {
	t.Helper()
	return Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = lookupds })
}

// A Response is an HTTP response with its body.
type Response struct {
	Status int
	Header http.Header
	Body   string
	JSON   map[string]any
}

// Do sends a request after applying each change to it. It does not follow redirects.
func (in *Instance) Do(method, path, body string, change ...func(*http.Request)) Response {
	in.t.Helper()
	ctx, cancel := context.WithTimeout(in.t.Context(), nsqtest.Timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, in.URL+path, strings.NewReader(body))
	if err != nil {
		in.t.Fatal(err)
	}
	for _, c := range change {
		c(r)
	}
	resp, err := in.transport.RoundTrip(r)
	if err != nil {
		in.t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		in.t.Fatalf("%s %s: %v", method, path, err)
	}
	a := Response{Status: resp.StatusCode, Header: resp.Header, Body: string(text)}
	json.Unmarshal(text, &a.JSON) // the body need not be JSON
	return a
}

// Get sends a GET request.
func (in *Instance) Get(path string) Response { in.t.Helper(); return in.Do("GET", path, "") }

// MustDo sends a request that must return 200 without a warning.
func (in *Instance) MustDo(method, path, body string) Response {
	in.t.Helper()
	a := in.Do(method, path, body)
	if a.Status != http.StatusOK || a.JSON["message"] != "" {
		in.t.Fatalf("%s %s returns %d %s, want 200 without a warning", method, path, a.Status, a.Body)
	}
	return a
}

// Await requests path until ok accepts the response. what describes the condition in a failure.
func (in *Instance) Await(path, what string, ok func(Response) bool) Response {
	in.t.Helper()
	for deadline := time.Now().Add(nsqtest.Timeout); ; time.Sleep(10 * time.Millisecond) {
		a := in.Get(path)
		if ok(a) {
			return a
		}
		if time.Now().After(deadline) {
			in.t.Fatalf("timed out waiting for %s in %s: %d %s", what, path, a.Status, a.Body)
		}
	}
}

// Contains returns a condition for Await: the body contains text.
func Contains(text string) func(Response) bool {
	return func(a Response) bool { return strings.Contains(a.Body, text) }
}

// WantStatus checks the status of a GET of each path. A 502 must name an nsqd as its cause.
func (in *Instance) WantStatus(status int, paths ...string) {
	in.t.Helper()
	for _, path := range paths {
		got := in.Get(path)
		if got.Status != status || (status == http.StatusBadGateway && !strings.Contains(got.Body, "UPSTREAM_ERROR: nsqd ")) {
			in.t.Errorf("%s returns %d %s, want %d", path, got.Status, got.Body, status)
		}
	}
}

// StubDaemon starts a fake daemon and returns its address. It responds with answers[path], and with 404 for
// other paths.
func StubDaemon(t *testing.T, answers map[string]string) string {
	t.Helper()
	srv := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, ok := answers[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
		fmt.Fprint(w, answer)
	}))
	return strings.TrimPrefix(srv.URL, "http://")
}
