package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/commandtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/internal/version"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// runWithLongTimeouts is run with timeouts that do not expire on a slow machine.
var runWithLongTimeouts = commandtest.With(run, commandtest.ClientTimeouts("--consumer-opt"), commandtest.HTTPTimeouts())

func TestInvalidFlags(t *testing.T) {
	const from = "--topic=t --nsqd-tcp-address=a:1 "
	commandtest.Refuse(t, run, []commandtest.WrongFlags{
		{"--no-such-flag", 2, "not defined: -no-such-flag"},
		{"--sample=half", 2, "half"},
		{"--topic=t --post=http://a", 1, "--nsqd-tcp-address or --lookupd-http-address required"},
		{"--nsqd-tcp-address=a:1 --post=http://a", 1, "--topic and --channel are required"},
		{from + "--post=http://a --channel=", 1, "--topic and --channel are required"},
		{from, 1, "--get or --post required"},
		{from + "--post=http://a --get=http://a/%s", 1, "use --get or --post, not both"},
		{"--topic=t --lookupd-http-address=127.0.0.1:1 --post=http://a --mode=hostpol", 0, `WARNING: --mode "hostpol"`},
		{from + "--post=http://a --post=b --mode=all", 1, `--post: "b"`},
		{from + "--post=http://a/,http://b/", 1, "several URLs"},
		{from + "--post=http://a --sample=1.5", 1, "--sample must be between 0.0 and 1.0"},
		{"--topic=t --lookupd-http-address=127.0.0.1:1 --post=http://a --sample=NaN", 0, "WARNING: --sample"},
		{from + "--post=http://a -n=0", 1, "-n must be at least 1"},
		{from + "--post=a.example/x", 1, `--post: "a.example/x" is not an http or https URL`},
		{from + "--post=http://a:port", 1, "--post: "},
		{from + "--get=http://a/", 1, "must contain %s exactly once"},
		{from + "--get=http://a/%s/%s", 1, "must contain %s exactly once"},
		{from + "--get=http://a/%s --content-type=text/plain", 1, "--content-type is only used with --post"},
		{from + "--post=http://a --content-type=", 1, "--content-type requires a value"},
		{from + "--post=http://a --header=novalue", 1, "--header number 1 is not of the form name: value"},
		{from + "--post=http://a --header=a(b):c", 1, "--header"},
		{from + "--post=http://a --http-client-connect-timeout=-1s", 1, "--http-client-connect-timeout must not be negative"},
		{"--topic=t --lookupd-http-address=127.0.0.1:1 --post=http://a --http-client-request-timeout=-1s", 0, "WARNING: --http-client-request-timeout"},
	})
}

// A request holds the parts of an HTTP request that the tests check.
type request struct {
	method, uri, body string
	header            http.Header
}

// A fakeServer is an HTTP server that records its requests.
type fakeServer struct {
	*httptest.Server
	status   atomic.Int64 // of its responses
	mu       sync.Mutex
	requests []request
}

func newFakeServer(t *testing.T) *fakeServer {
	s := new(fakeServer)
	s.status.Store(http.StatusOK)
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		s.requests = append(s.requests, request{r.Method, r.RequestURI, string(body), r.Header})
		s.mu.Unlock()
		w.WriteHeader(int(s.status.Load()))
		fmt.Fprint(w, "an answer")
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *fakeServer) received() []request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

// start runs nsq_to_http on topic t of n, with backoff disabled.
func start(t *testing.T, n *nsqdtest.NSQD, args ...string) *commandtest.Command {
	return commandtest.Start(t, runWithLongTimeouts, append([]string{"--topic=t", "--channel=c", "--nsqd-tcp-address=" + n.TCP,
		"--consumer-opt=max_backoff_duration,0s", "--consumer-opt=default_requeue_delay,0s"}, args...)...)
}

func finished(messages int64) func(nsqdtest.Channel) bool {
	return func(c nsqdtest.Channel) bool { return c.Messages == messages && c.Depth+c.InFlight+c.Deferred == 0 }
}

func TestPost(t *testing.T) {
	t.Parallel()
	n, s := nsqdtest.Start(t), newFakeServer(t)
	s.status.Store(http.StatusAccepted)
	c := start(t, n, "--post="+s.URL+"/in?a=%20b", "--content-type=text/x", "--header=X-Key: v: w ", "--header=user-agent:me")
	n.Publish("t", "a message\n")
	n.AwaitChannel("t", "c", finished(1))
	if code := c.Stop(); code != 0 {
		t.Errorf("exit code %d after a signal, want 0", code)
	}
	received := s.received()
	if len(received) != 1 {
		t.Fatalf("requests %v, want 1", received)
	}
	r := received[0]
	if r.method != "POST" || r.uri != "/in?a=%20b" || r.body != "a message\n" || r.header.Get("Content-Type") != "text/x" ||
		r.header.Get("X-Key") != "v: w" || r.header.Get("User-Agent") != "me" {
		t.Errorf("request %+v, want a POST with the configured URL, the message and the configured headers", r)
	}
}

func TestGet(t *testing.T) {
	t.Parallel()
	n, s := nsqdtest.Start(t), newFakeServer(t)
	start(t, n, "--get="+s.URL+"/%20%%20?m=%s&n=1")
	n.Publish("t", "a & b%s")
	n.AwaitChannel("t", "c", finished(1))
	r := s.received()[0]
	if want := "/%20%20?m=" + url.QueryEscape("a & b%s") + "&n=1"; r.method != "GET" || r.uri != want || r.body != "" {
		t.Errorf("request %+v, want GET %s", r, want)
	}
	if got, want := r.header.Get("User-Agent"), "nsq_to_http v"+version.Version; got != want || r.header.Get("Content-Type") != "" {
		t.Errorf("header %v, want User-Agent %s and no Content-Type", r.header, want)
	}
}

// After a redirect, a moved endpoint receives the same method, message and headers.
func TestRedirectKeepsTheMessage(t *testing.T) {
	t.Parallel()
	const message = "a & b/c"
	for status, path := range map[int]string{301: "/old/", 302: "/old", 307: "/old", 308: "/old"} {
		for _, flag := range []string{"--post=%s/old", "--get=%s/old?m=%%s"} {
			n, s := nsqdtest.Start(t), newFakeServer(t)
			old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				http.Redirect(w, r, s.URL+path+"?"+r.URL.RawQuery, status)
			}))
			defer old.Close()
			start(t, n, fmt.Sprintf(flag, old.URL), "--header=X-Key: v")
			n.Publish("t", message)
			n.AwaitChannel("t", "c", finished(1))
			received := s.received()
			if len(received) != 1 {
				t.Fatalf("%d, %s: requests %v, want 1", status, flag, received)
			}
			r := received[0]
			want := request{method: "POST", uri: path + "?", body: message}
			if strings.HasPrefix(flag, "--get") {
				want = request{method: "GET", uri: path + "?m=" + url.QueryEscape(message)}
			}
			if r.method != want.method || r.uri != want.uri || r.body != want.body || r.header.Get("X-Key") != "v" {
				t.Errorf("%d, %s: request %+v, want %+v", status, flag, r, want)
			}
			if got := r.header.Get("Content-Type"); want.method == "POST" && got != defaultContentType {
				t.Errorf("%d: Content-Type %q, want %q", status, got, defaultContentType)
			}
		}
	}
}

// If a redirect would drop the message, the message is requeued. The log gives the reason but not
// the message body.
func TestRedirectWithoutTheMessageFails(t *testing.T) {
	t.Parallel()
	n, s := nsqdtest.Start(t), newFakeServer(t)
	old := httptest.NewServer(http.RedirectHandler(s.URL+"/login/secret-words", http.StatusMovedPermanently))
	defer old.Close()
	c := start(t, n, "--get="+old.URL+"/?m=%s")
	n.Publish("t", "secret-words")
	n.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Requeued > 1 })
	c.Stderr.Await(t, `GET \S+: 301 Moved Permanently: redirected to a page at `+s.URL+` that`)
	if len(s.received()) > 0 || strings.Contains(c.Stderr.String(), "secret") {
		t.Errorf("requests %v, want none, and a log without the message body:\n%s", s.received(), c.Stderr.String())
	}
}

func TestRedirectToALoginPageKeepsTheMessageQueued(t *testing.T) {
	t.Parallel()
	n, login := nsqdtest.Start(t), newFakeServer(t)
	endpoint := httptest.NewServer(http.RedirectHandler(login.URL+"/login", http.StatusFound))
	defer endpoint.Close()
	c := start(t, n, "--post="+endpoint.URL+"/in")
	n.Publish("t", "m")
	n.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Requeued > 1 })
	c.Stderr.Await(t, `302 Found: redirected to a page at `+login.URL+`/login .* must answer 200, .* 303`)
	if received := login.received(); len(received) > 0 {
		t.Errorf("the login page received %v", received)
	}
}

func TestRetriesWithoutALimitByDefault(t *testing.T) {
	t.Parallel()
	n, s := nsqdtest.Start(t), newFakeServer(t)
	s.status.Store(http.StatusServiceUnavailable)
	start(t, n, "--post="+s.URL)
	n.Publish("t", "m")
	n.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Requeued > 6 }) // go-nsq's own limit is 5
	s.status.Store(http.StatusOK)
	n.AwaitChannel("t", "c", finished(1))
}

// A message is requeued unless a GET returns 200 or a POST returns a 2xx status.
func TestRejectedMessageIsRequeued(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		flag   string
		status int64
	}{
		{"--get=%s/%%s", http.StatusAccepted},
		{"--post=%s", http.StatusBadRequest},
	} {
		n, s := nsqdtest.Start(t), newFakeServer(t)
		s.status.Store(tt.status)
		c := start(t, n, fmt.Sprintf(tt.flag, s.URL))
		n.Publish("t", "secret-words")
		n.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Requeued > 1 })
		s.status.Store(http.StatusOK)
		n.AwaitChannel("t", "c", finished(1))
		if received := len(s.received()); received < 3 {
			t.Errorf("%s: %d requests, want at least 3", tt.flag, received)
		}
		c.Stderr.Await(t, fmt.Sprintf(`(GET|POST) \S+: server returned %d `, tt.status))
	}
}

// startFull starts an nsqd whose channel t/sink is at its limit, and returns the URL that publishes to it.
func startFull(t *testing.T) (_ *nsqdtest.NSQD, url string) {
	n := nsqdtest.StartWithPolicies(t, policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxDepth: 1})
	n.Post("/topic/create?topic=t", "")
	n.Post("/channel/create?topic=t&channel=sink", "")
	n.Publish("t", "0")
	return n, "http://" + n.HTTP + "/pub?topic=t"
}

// More messages wait than there are handlers. They use no attempt, and another destination receives each once.
func TestWaitsForAFullNSQD(t *testing.T) {
	t.Parallel()
	from, other := nsqdtest.Start(t), newFakeServer(t)
	to, full := startFull(t)
	from.Publish("t", "1", "2", "3")
	c := start(t, from, "--post="+other.URL, "--post="+full, "--mode=all", "-n=1", "--status-every=10", "--consumer-opt=max_attempts,1")
	c.Stderr.Await(t, `WARNING: waiting for space: POST \S+: queue is full`)
	c.Stderr.Await(t, `finished 10 .* failed: 10`)
	from.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.InFlight == 3 })
	if got := slices.Sorted(slices.Values(to.Take("t", "sink", 4))); !slices.Equal(got, []string{"0", "1", "2", "3"}) {
		t.Errorf("received %q, want 0 to 3", got)
	}
	from.AwaitChannel("t", "c", finished(3))
	if got, _ := from.Channel("t", "c"); got.Requeued != 0 || len(other.received()) != 3 {
		t.Errorf("%d requeues and %d requests to the other destination, want 0 and 3", got.Requeued, len(other.received()))
	}
}

// Each stop returns the waiting message to its channel and uses an attempt, but the next run still sends it.
func TestWaitingMessageOutlastsMaxAttempts(t *testing.T) {
	t.Parallel()
	from := nsqdtest.Start(t)
	_, full := startFull(t)
	from.Publish("t", "m")
	for range 3 {
		c := start(t, from, "--post="+full, "--consumer-opt=max_attempts,1")
		c.Stderr.Await(t, "waiting for space")
		if code := c.Stop(); code != 0 {
			t.Errorf("exit code %d after a signal, want 0", code)
		}
		from.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
	}
}

func TestDropsAfterMaxAttempts(t *testing.T) {
	t.Parallel()
	n, s := nsqdtest.Start(t), newFakeServer(t)
	s.status.Store(http.StatusTooManyRequests) // the body shows that this is not nsqd
	c := start(t, n, "--post="+s.URL, "--consumer-opt=max_attempts,5")
	n.Publish("t", "m")
	c.Stderr.Await(t, `dropping message \w{16} after 5 attempts: POST \S+: server returned 429`)
	n.AwaitChannel("t", "c", finished(1))
	if received := len(s.received()); received != 5 {
		t.Errorf("%d requests, want 5", received)
	}
}

// The log of a failed request contains neither the message nor secrets from the URL.
func TestConnectionErrorIsLoggedWithoutSecrets(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	c := start(t, n, "--get=http://"+nsqtest.FreeAddress(t)+"/%s?api_key=secret")
	n.Publish("t", "secret-words")
	c.Stderr.Await(t, `GET \S+/%s\?api_key=\*\*\*: dial tcp \S+: connect`)
	if strings.Contains(c.Stderr.String(), "secret") {
		t.Errorf("the log contains a secret:\n%s", c.Stderr.String())
	}
}

func TestSampleRateZeroSendsNothing(t *testing.T) {
	t.Parallel()
	n, s := nsqdtest.Start(t), newFakeServer(t)
	start(t, n, "--post="+s.URL, "--sample=0")
	n.Publish("t", "1", "2", "3")
	n.AwaitChannel("t", "c", finished(3))
	if received := s.received(); len(received) != 0 {
		t.Errorf("requests %v, want none", received)
	}
}

func TestRoundRobin(t *testing.T) {
	t.Parallel()
	n, a, b := nsqdtest.Start(t), newFakeServer(t), newFakeServer(t)
	c := start(t, n, "--mode=round-robin", "--post="+a.URL, "--post="+b.URL, "--status-every=5")
	for i := range 10 {
		n.Publish("t", fmt.Sprint(i))
	}
	n.AwaitChannel("t", "c", finished(10))
	if len(a.received()) != 5 || len(b.received()) != 5 {
		t.Errorf("%d and %d requests, want 5 each", len(a.received()), len(b.received()))
	}
	c.Stderr.Await(t, `\[aggregate\]: finished 5 - 99th: `)
	c.Stderr.Await(t, `\[`+b.URL+`\]: finished 5 - `)
}

// After a signal, active requests complete and their messages are finished.
func TestStopWaitsForActiveRequests(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	begun, end := make(chan struct{}), make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		close(begun)
		<-end
	}))
	defer slow.Close()
	c := start(t, n, "--post="+slow.URL)
	n.Publish("t", "m")
	<-begun
	code := make(chan int)
	go func() { code <- c.Stop() }()
	select {
	case <-code:
		t.Error("exited during a request")
	case <-time.After(50 * time.Millisecond):
	}
	close(end)
	if code := <-code; code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
	n.AwaitChannel("t", "c", finished(1))
}

func TestLastFailedAttemptCanBecomeADeadLetter(t *testing.T) {
	t.Parallel()
	n := nsqdtest.StartWithPolicies(t, policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxAttempts: 5, DeadLetterTopic: "dead"})
	s := newFakeServer(t)
	s.status.Store(http.StatusInternalServerError)
	start(t, n, "--post="+s.URL, "--consumer-opt=max_attempts,5")
	n.Publish("t", "m")
	if got := n.Take("dead", "c", 1); got[0] != "m" || len(s.received()) != 5 {
		t.Errorf("dead letter %q after %d requests, want m after 5", got, len(s.received()))
	}
}

func TestLongResponseIsReadToItsEnd(t *testing.T) {
	t.Parallel()
	written := make(chan error, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, err := w.Write(make([]byte, 32<<20)) // exceeds the socket buffers
		written <- err
	}))
	defer server.Close()
	if err := sendOnce(t, server.URL); err != nil {
		t.Fatal(err)
	}
	if err := <-written; err != nil {
		t.Errorf("the server could not complete its response: %v", err)
	}
}

func TestOnlyTwoConnectionsStayIdle(t *testing.T) {
	t.Parallel()
	const concurrent = 10
	var arrived, sending sync.WaitGroup
	arrived.Add(concurrent)
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		arrived.Done()
		arrived.Wait()
	}))
	defer server.Close()

	var idle atomic.Int64
	trace := &httptrace.ClientTrace{PutIdleConn: func(err error) {
		if err == nil {
			idle.Add(1)
		}
	}}
	o := &options{publishers: concurrent}
	s := &sender{opts: o, client: o.client(), requests: httptrace.WithClientTrace(t.Context(), trace)}
	defer s.client.CloseIdleConnections()
	for range concurrent {
		sending.Go(func() {
			if err := s.send(server.URL, []byte("m")); err != nil {
				t.Error(err)
			}
		})
	}
	sending.Wait()
	if idle.Load() != 2 {
		t.Errorf("%d idle connections, want 2", idle.Load())
	}
}
