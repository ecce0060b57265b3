package consume

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
	"go.uber.org/goleak"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// options parses args as a utility does. The timeouts do not expire on a slow machine.
func options(t *testing.T, stderr io.Writer, args ...string) *Options {
	t.Helper()
	o := NewOptions("test", log.New(stderr, "", 0))
	o.ConnectTimeout, o.RequestTimeout = nsqtest.Timeout, nsqtest.Timeout
	o.Config.DialTimeout, o.Config.WriteTimeout = MaxDialTimeout, nsqtest.Timeout
	o.Config.LookupdPollInterval = 2 * nsqtest.Timeout
	fs := flag.NewFlagSet("test", flag.ContinueOnError)
	fs.SetOutput(stderr)
	o.Register(fs)
	if err := fs.Parse(args); err != nil {
		t.Fatal(err)
	}
	return o
}

func TestValidate(t *testing.T) {
	tests := []struct {
		args []string
		want string // part of the error; "" for none
	}{
		{[]string{"--nsqd-tcp-address=a:4150"}, ""},
		{[]string{"--nsqd-tcp-address=[::1]:4150"}, ""},
		{[]string{"--lookupd-http-address=a:4161", "--lookupd-http-address=https://b/path"}, ""},
		{nil, "--nsqd-tcp-address or --lookupd-http-address required"},
		{[]string{"--nsqd-tcp-address=a:1", "--lookupd-http-address=b:1"}, "not both"},
		{[]string{"--nsqd-tcp-address=a"}, `--nsqd-tcp-address: "a" must be host:port`},
		{[]string{"--nsqd-tcp-address=http://a:1"}, "without a scheme"},
		{[]string{"--lookupd-http-address=a"}, `--lookupd-http-address: "a" must be host:port`},
		{[]string{"--lookupd-http-address=ftp://a:1"}, "http or https"},
		{[]string{"--lookupd-http-address=http://:4161"}, ""},
		{[]string{"--nsqd-tcp-address=a:1", "--max-in-flight=-1"}, "MaxInFlight"},
	}
	for _, tt := range tests {
		err := options(t, io.Discard, tt.args...).Validate()
		if (tt.want == "" && err != nil) || (tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want))) {
			t.Errorf("%q: %v, want %q", tt.args, err, tt.want)
		}
	}
}

// An inbox receives the bodies of consumed messages, in order.
type inbox chan string

func (in inbox) HandleMessage(m *nsq.Message) error {
	in <- string(m.Body)
	return nil
}

func (in inbox) expect(t *testing.T, want string) {
	t.Helper()
	select {
	case got := <-in:
		if got != want {
			t.Fatalf("consumed %q, want %q", got, want)
		}
	case <-time.After(nsqtest.Timeout):
		t.Fatalf("timed out waiting for message %q", want)
	}
}

// start consumes topic/ch until the test ends.
func start(t *testing.T, args ...string) inbox {
	t.Helper()
	out := new(nsqtest.Output)
	out.ShowIfFailed(t)
	o := options(t, out, args...)
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	in := make(inbox, 100)
	c, err := o.Start("topic", "ch", in, 1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Stop)
	return in
}

func TestConsumesFromConfiguredNSQDs(t *testing.T) {
	t.Parallel()
	a, b := nsqdtest.Start(t), nsqdtest.Start(t)
	in := start(t, "--nsqd-tcp-address="+a.TCP, "--nsqd-tcp-address="+b.TCP, "--nsqd-tcp-address="+nsqtest.FreeAddress(t))
	a.Publish("topic", "from a")
	in.expect(t, "from a")
	b.Publish("topic", "from b")
	in.expect(t, "from b")

	// Restart b at the same address, with no data.
	b.Close()
	tcp := b.TCP
	b = nsqdtest.StartAt(t, tcp, "127.0.0.1:0")
	b.Publish("topic", "from b again")
	in.expect(t, "from b again")
}

// A consumer discovers the nsqds that any of its nsqlookupds lists, including nsqds that register
// later. It keeps them while no nsqlookupd responds.
func TestConsumesFromDiscoveredNSQDs(t *testing.T) {
	t.Parallel()
	lookupd := lookupdtest.Start(t)
	a := nsqdtest.Start(t, lookupd.TCP)
	a.Publish("topic", "from a")
	in := start(t, "--lookupd-http-address="+nsqtest.FreeAddress(t), "--lookupd-http-address="+lookupd.HTTP)
	in.expect(t, "from a")

	// The poll interval is twice nsqtest.Timeout, so only a blocking query finds b in time.
	b := nsqdtest.Start(t, lookupd.TCP)
	b.Publish("topic", "from b")
	in.expect(t, "from b")

	lookupd.Close()
	a.Publish("topic", "without nsqlookupd")
	in.expect(t, "without nsqlookupd")

	tcp, http := a.TCP, a.HTTP
	a.Close()
	a = nsqdtest.StartAt(t, tcp, http)
	a.Publish("topic", "from a again")
	in.expect(t, "from a again")
}

// Like go-nsq, the consumer also sends auth_secret to nsqlookupds, because a proxy may require it.
// An nsqlookupd address may include the path of the request.
func TestLookupRequestPathAndAuthorization(t *testing.T) {
	t.Parallel()
	requests := make(chan *http.Request, 10)
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests <- r
		w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
		io.WriteString(w, `{"channels":[],"producers":[]}`)
	}))
	defer lookupd.Close()
	for flags, want := range map[string]string{
		"":                                  "",
		"--consumer-opt=auth_secret,s3cret": "Bearer s3cret",
		"--consumer-opt=auth_secret,s3cret --consumer-opt=skip_lookupd_authorization,false": "",
	} {
		t.Run(flags, func(t *testing.T) {
			start(t, append(strings.Fields(flags), "--lookupd-http-address="+lookupd.URL+"/proxied/lookup")...)
			select {
			case r := <-requests:
				if got := r.Header.Get("Authorization"); got != want || r.URL.RequestURI() != "/proxied/lookup?topic=topic" {
					t.Errorf("requested %s with Authorization %q, want /proxied/lookup?topic=topic with %q", r.URL, got, want)
				}
			case <-time.After(nsqtest.Timeout):
				t.Error("timed out waiting for a lookup request")
			}
		})
	}
}

// The consumer must not recreate a deleted topic by subscribing again.
func TestDeletedTopicStaysDeleted(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	out := new(nsqtest.Output)
	c, err := options(t, out, "--nsqd-tcp-address="+n.TCP, "--consumer-opt=lookupd_poll_interval,10ms").Start("topic", "ch", make(inbox, 1), 1)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	c.list(t.Context(), nil)
	n.Publish("topic", "still connected")
	n.AwaitChannel("topic", "ch", func(c nsqdtest.Channel) bool { return c.Messages == 1 && c.Depth+c.InFlight == 0 })
	n.Post("/topic/delete?topic=topic", "")
	out.Await(t, "there are 0 connections left alive")
	c.Stop()
	if _, ok := n.Channel("topic", "ch"); ok {
		t.Errorf("the deleted topic was recreated:\n%s", out)
	}
}

// After a handler returns ErrNoMore, messages are requeued once. Repeated deliveries would exhaust
// their attempts and drop them.
func TestErrNoMoreRequeuesRemainingMessages(t *testing.T) {
	t.Parallel()
	a, b := nsqdtest.Start(t), nsqdtest.Start(t)
	var handled atomic.Int64
	handler := nsq.HandlerFunc(func(m *nsq.Message) error {
		if handled.Add(1) > 3 {
			return fmt.Errorf("limit reached: %w", ErrNoMore)
		}
		return nil
	})
	c, err := options(t, io.Discard, "--nsqd-tcp-address="+a.TCP, "--nsqd-tcp-address="+b.TCP).Start("topic", "ch", handler, 3)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	const each = 20
	for range each {
		a.Publish("topic", "m")
		b.Publish("topic", "m")
	}
	left := func() (depth, inFlight int64) {
		for _, n := range []*nsqdtest.NSQD{a, b} {
			c, _ := n.Channel("topic", "ch")
			depth, inFlight = depth+c.Depth, inFlight+c.InFlight
		}
		return depth, inFlight
	}
	for deadline := time.Now().Add(nsqtest.Timeout); ; time.Sleep(5 * time.Millisecond) {
		depth, inFlight := left()
		if depth == 2*each-3 && inFlight == 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("depth %d and %d in flight, want %d and 0", depth, inFlight, 2*each-3)
		}
	}
	c.Stop()
	if depth, inFlight := left(); depth != 2*each-3 || inFlight != 0 {
		t.Errorf("after Stop: depth %d and %d in flight, want %d and 0", depth, inFlight, 2*each-3)
	}
}

// awaitReadyCountZero waits until n has processed the RDY 0 of its only consumer.
func awaitReadyCountZero(t *testing.T, n *nsqdtest.NSQD) {
	t.Helper()
	nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 5 * time.Millisecond}.Until(t, "the ready count is 0", func() bool {
		resp, err := http.Get("http://" + n.HTTP + "/stats?format=json")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		stats, err := io.ReadAll(resp.Body)
		return err == nil && strings.Contains(string(stats), `"ready_count":0,`)
	})
}

// A paused consumer stays paused when it connects to another nsqd.
func TestPausedConsumerStaysPausedOnNewConnection(t *testing.T) {
	t.Parallel()
	a, b := nsqdtest.Start(t), nsqdtest.Start(t)
	out, in := new(nsqtest.Output), make(inbox, 10)
	o := options(t, out, "--nsqd-tcp-address="+a.TCP)
	c, err := o.Start("topic", "ch", in, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	a.Publish("topic", "before the pause")
	in.expect(t, "before the pause")
	c.ChangeMaxInFlight(0)
	awaitReadyCountZero(t, a)
	if err := c.connectAny([]string{b.TCP}); err != nil {
		t.Fatal(err)
	}
	for _, n := range []*nsqdtest.NSQD{a, b} {
		n.Publish("topic", "m")
		n.AwaitChannel("topic", "ch", func(c nsqdtest.Channel) bool { return c.Clients == 1 && c.Depth == 1 })
	}
	if len(in) != 0 {
		t.Errorf("received %d messages while paused, want 0", len(in))
	}
	c.ChangeMaxInFlight(5)
	in.expect(t, "m")
	in.expect(t, "m")
}

func TestStartErrors(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	dead := nsqtest.FreeAddress(t)
	tests := []struct {
		topic, channel, addr, want string
	}{
		{"to pic", "ch", n.TCP, "invalid topic name"},
		{"topic", "", n.TCP, "invalid channel name"},
		{"topic", "ch", dead, "cannot connect to any nsqd; " + dead},
	}
	for _, tt := range tests {
		c, err := options(t, io.Discard, "--nsqd-tcp-address="+tt.addr).Start(tt.topic, tt.channel, make(inbox), 1)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s/%s at %s: %v, want %q", tt.topic, tt.channel, tt.addr, err, tt.want)
		}
		if err == nil {
			c.Stop()
		}
	}
}

// Stop waits for running handlers, and sends their results to nsqd.
func TestStopWaitsForHandlers(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	begun, end := make(chan struct{}), make(chan struct{})
	once := sync.OnceFunc(func() { close(begun) })
	handler := nsq.HandlerFunc(func(m *nsq.Message) error {
		once()
		<-end
		if string(m.Body) == "bad" {
			return errors.New("refused by the test")
		}
		return nil
	})
	out := new(nsqtest.Output)
	c, err := options(t, out, "--nsqd-tcp-address="+n.TCP, "--consumer-opt=max_backoff_duration,0s").Start("topic", "ch", handler, 2)
	if err != nil {
		t.Fatal(err)
	}
	n.Publish("topic", "good", "bad")
	<-begun
	n.AwaitChannel("topic", "ch", func(c nsqdtest.Channel) bool { return c.InFlight == 2 })
	stopped := make(chan struct{})
	go func() {
		c.Stop()
		close(stopped)
	}()
	close(end)
	<-stopped
	c.Stop() // a second call has no effect
	n.AwaitChannel("topic", "ch", func(c nsqdtest.Channel) bool {
		return c.InFlight == 0 && c.Requeued == 1 && c.Deferred == 1 && c.Depth == 0
	})
	if log := out.String(); strings.Contains(log, lossAddress) || !strings.Contains(log, fmt.Sprintf("(%s) connecting to nsqd", n.TCP)) {
		t.Errorf("log:\n%s\nwant a connection to %s and no mention of %s", log, n.TCP, lossAddress)
	}
}
