package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/commandtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// runWithLongTimeouts is run with timeouts that do not expire on a slow machine.
var runWithLongTimeouts = commandtest.With(run, commandtest.HTTPTimeouts())

func TestInvalidFlags(t *testing.T) {
	const from = "--topic=t --channel=c --nsqd-http-address=a:1 "
	commandtest.Refuse(t, run, []commandtest.WrongFlags{
		{"--no-such-flag", 2, "not defined: -no-such-flag"},
		{"--count=many", 2, "many"},
		{"--interval=2", 2, "interval"},
		{"--topic=t --channel=c", 1, "--nsqd-http-address or --lookupd-http-address required"},
		{from + "--lookupd-http-address=b:1", 1, "use --nsqd-http-address or --lookupd-http-address, not both"},
		{from + "--interval=0s", 1, "--interval should be positive"},
		{from + "--count=0", 1, "--count should be positive"},
		{from + "--http-client-connect-timeout=0s", 1, "--http-client-connect-timeout should be positive"},
		{from + "--http-client-request-timeout=-1s", 1, "--http-client-request-timeout should be positive"},
		{"--nsqd-http-address=a:70000", 1, `--nsqd-http-address: "a:70000" must be host:port`},
		{from + "--consumer-opt=no_such_option,1", 2, "no_such_option"},
		{from + "--consumer-opt=tls_root_ca_file,nowhere.pem", 2, "nowhere.pem"},
		{"--lookupd-http-address=ftp://a:1", 1, "--lookupd-http-address: "},
	})
}

// A row's rates are sums over the nsqds that are in both samples. Each nsqd's rate uses the
// interval between its own responses.
func TestRatesBetweenSamples(t *testing.T) {
	begun := time.Now()
	at := func(seconds int, published, left int64) nodeSample {
		return nodeSample{begun.Add(time.Duration(seconds) * time.Second), counts{published: published, left: left}}
	}
	before := &sample{nodes: map[string]nodeSample{
		"steady": at(0, 100, 50), "slow": at(1, 100, 100), "restarted": at(0, 1000, 1000), "gone": at(0, 5, 5), "requeued": at(0, 7, 7),
	}}
	now := &sample{failed: 1, nodes: map[string]nodeSample{
		"steady": at(2, 120, 90), "slow": at(5, 140, 104), "restarted": at(2, 10, 10), "new": at(2, 1, 1), "requeued": at(2, 7, 3),
	}}
	r := now.since(before)
	if r.ingress != 20 || r.egress != 21 { // per second: 20/2+40/4 and 40/2+4/4
		t.Errorf("rates %v and %v, want 20 and 21", r.ingress, r.egress)
	}
	if r.published != 120+140+10+1+7 || r.nodes != 5 || r.failed != 1 {
		t.Errorf("row %+v, want 278 published, 5 nodes and 1 failed node", r)
	}
}

const header = `------rate------+----------------depth----------------+--------------metadata---------------
ingress  egress |   total     mem    disk inflt   def |     req     t-o         msgs clients
`

func TestHeaderIsRepeatedBetweenRows(t *testing.T) {
	var out strings.Builder
	p := &printer{opts: &options{}, w: &out}
	if err := p.begin(); err != nil {
		t.Fatal(err)
	}
	r := row{ingress: 9.6, egress: 0.4, counts: counts{published: 12345, depth: 30, backendDepth: 10, inFlight: 4, deferred: 5, requeued: 6, timedOut: 7, clients: 8}}
	for range headerEvery {
		if err := p.print(r); err != nil {
			t.Fatal(err)
		}
	}
	const line = "     10       0 |      30      20      10     4     5 |       6       7        12345       8\n"
	if want := header + strings.Repeat(line, headerEvery-1) + header + line; out.String() != want {
		t.Errorf("printed\n%swant\n%s", out.String(), want)
	}
}

// fill starts two nsqds. Both have topic a with channels c and d, and x also has topic b.
func fill(t *testing.T, lookupds ...string) (x, y *nsqdtest.NSQD) {
	x, y = nsqdtest.Start(t, lookupds...), nsqdtest.Start(t, lookupds...)
	for _, n := range []*nsqdtest.NSQD{x, y} {
		n.Post("/topic/create?topic=a", "")
		n.Post("/channel/create?topic=a&channel=c", "")
		n.Post("/channel/create?topic=a&channel=d", "")
	}
	x.Publish("a", "1", "2")
	y.Publish("a", "3")
	x.Publish("b", "4")
	return x, y
}

// rows decodes the output of --json.
func rows(t *testing.T, c *commandtest.Command) (objects []object) {
	t.Helper()
	for line := range strings.Lines(c.Stdout.String()) {
		var o object
		if err := json.Unmarshal([]byte(line), &o); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		objects = append(objects, o)
	}
	return objects
}

func TestCountsAreSummedOverNSQDs(t *testing.T) {
	x, y := fill(t)
	for _, tt := range []struct {
		args            string
		depth, messages int64
	}{
		{"--topic=a --channel=c", 3, 3},
		{"--topic=a", 6, 3}, // queued in both channels
		{"", 7, 4},          // includes topic b, which has no channel
		{"--channel=d", 3, 3},
	} {
		args := append(strings.Fields(tt.args), "--json", "--count=2", "--interval=10ms", "--nsqd-http-address="+x.HTTP, "--nsqd-http-address="+y.HTTP)
		c := commandtest.Start(t, runWithLongTimeouts, args...)
		if code := c.Wait(); code != 0 {
			t.Errorf("%s: exit code %d, want 0", tt.args, code)
		}
		got := rows(t, c)
		if len(got) != 2 {
			t.Fatalf("%s: %d rows, want 2", tt.args, len(got))
		}
		for _, o := range got {
			if o.Depth != tt.depth || o.BackendDepth != tt.depth || o.MemoryDepth != 0 || o.Messages != tt.messages || o.Nodes != 2 || o.FailedNodes != 0 || o.Ingress != 0 || o.Egress != 0 {
				t.Errorf("%s: %+v, want depth %d of %d messages", tt.args, o, tt.depth, tt.messages)
			}
		}
	}
}

// The rates reflect messages that enter and leave a channel. TestRatesBetweenSamples checks their values.
func TestRatesReflectTraffic(t *testing.T) {
	x, y := fill(t)
	c := commandtest.Start(t, runWithLongTimeouts, "--topic=a", "--channel=c", "--json", "--interval=50ms", "--nsqd-http-address="+x.HTTP, "--nsqd-http-address="+y.HTTP)
	c.Stdout.Await(t, `"message_count":3`)
	for i := range 20 {
		y.Publish("a", fmt.Sprint(i))
	}
	c.Stdout.Await(t, `"message_count":23`)
	x.Post("/channel/empty?topic=a&channel=c", "")
	c.Stdout.Await(t, `"depth":21,.*"message_count":23`) // the depth before the channel was emptied is 23
	if code := c.Stop(); code != 0 {
		t.Errorf("exit code %d after a signal, want 0", code)
	}
	var in, out float64
	for _, o := range rows(t, c) {
		in, out = in+o.Ingress, out+o.Egress
	}
	if in <= 0 || out <= 0 {
		t.Errorf("total ingress %v and egress %v, want both positive:\n%s", in, out, c.Stdout.String())
	}
}

func TestFailsIfQueueOrDaemonIsMissing(t *testing.T) {
	x, _ := fill(t)
	dead := nsqtest.FreeAddress(t)
	for _, tt := range []struct{ args, want string }{
		{"--topic=zz --nsqd-http-address=" + x.HTTP, `ERROR: failed to find topic "zz" on any nsqd`},
		{"--topic=b --channel=c --nsqd-http-address=" + x.HTTP, `ERROR: failed to find channel "c" of topic "b" on any nsqd`},
		{"--topic=a --nsqd-http-address=" + dead, "ERROR: failed to get nsqd stats: " + dead},
		{"--topic=a --lookupd-http-address=" + dead, "ERROR: failed to get topic producers: .*" + dead},
	} {
		c := commandtest.Start(t, runWithLongTimeouts, strings.Fields(tt.args)...)
		if code := c.Wait(); code != 1 || c.Stdout.String() != "" {
			t.Errorf("%s: exit code %d, stdout %q; want 1 and no output", tt.args, code, c.Stdout.String())
		}
		c.Stderr.Await(t, tt.want)
	}
}

// nsq_stat warns about an unreachable nsqlookupd or nsqd and queries the others. If no nsqlookupd
// responds, it uses the previous list of nsqds.
func TestContinuesWhileSomeDaemonsAreDown(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	x, y := fill(t, lookupd.TCP)
	lookupd.AwaitProducers("a", 2)
	c := commandtest.Start(t, runWithLongTimeouts, "--topic=a", "--channel=c", "--json", "--interval=20ms",
		"--lookupd-http-address="+nsqtest.FreeAddress(t), "--lookupd-http-address="+lookupd.HTTP)
	c.Stdout.Await(t, `"depth":3,.*"nodes":2,"failed_nodes":0`)
	c.Stderr.Await(t, "WARNING: nsqlookupd: 1 of 2 requests failed: ")
	lookupd.Close()
	c.Stderr.Await(t, "WARNING: failed to get topic producers; using the previous list: ")
	y.Close()
	c.Stdout.Await(t, `"depth":2,.*"nodes":1,"failed_nodes":1`)
	x.Close()
	if code := c.Wait(); code != 1 {
		t.Errorf("exit code %d after all daemons stopped, want 1", code)
	}
}

// nsq_stat authenticates with a certificate or a token to an nsqlookupd that requires TLS and
// credentials.
func TestSecuredLookupd(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	for _, name := range []string{"queue", "watcher", "nobody"} {
		ca.Leaf(name)
	}
	lookupd := lookupdtest.StartClosed(t, ca, fmt.Sprintf(`
[users.queue]
role = "nsqd"
certificate = "queue"
[users.watcher]
role = "viewer"
certificate = "watcher"
token_sha256 = "%x"
`, sha256.Sum256([]byte("s3cret"))))
	nsqdtest.StartWith(t, func(o *nsqd.Options) {
		o.LookupdTCPAddresses, o.LookupdTLS = []string{lookupd.TCP}, true
		o.TLSCert, o.TLSKey, o.TLSRootCAFile = ca.File("queue.pem"), ca.File("queue.key"), ca.File("ca.pem")
	})
	certificate := func(name string) string {
		return " --consumer-opt=tls_cert," + ca.File(name+".pem") + " --consumer-opt=tls_key," + ca.File(name+".key")
	}
	trust := " --consumer-opt=tls_root_ca_file," + ca.File("ca.pem")
	for _, tt := range []struct{ name, args, refusal string }{
		{"certificate", trust + certificate("watcher"), ""},
		{"token", trust + " --consumer-opt=auth_secret,s3cret", ""},
		{"no credentials", trust, "401 UNAUTHORIZED"},
		{"unknown certificate", trust + certificate("nobody"), "no user in --auth-file matches the certificate of nobody"},
		{"wrong token", trust + " --consumer-opt=auth_secret,guess", "the token is unknown"},
		{"token only for nsqds", trust + " --consumer-opt=auth_secret,s3cret --consumer-opt=skip_lookupd_authorization,false", "401 UNAUTHORIZED"},
		{"no CA", certificate("watcher"), "certificate signed by unknown authority"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := commandtest.Start(t, runWithLongTimeouts, append(strings.Fields(tt.args), "--json", "--interval=20ms", "--lookupd-http-address=https://"+lookupd.HTTP)...)
			if tt.refusal == "" {
				c.Stdout.Await(t, `"nodes":1,"failed_nodes":0`) // once the nsqd has registered
				if code := c.Stop(); code != 0 {
					t.Errorf("exit code %d after a signal, want 0", code)
				}
				return
			}
			if code := c.Wait(); code != 1 {
				t.Errorf("exit code %d, want 1", code)
			}
			c.Stderr.Await(t, tt.refusal)
		})
	}
}

func TestExitsWhenStdoutIsClosed(t *testing.T) {
	x, _ := fill(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	c := commandtest.StartWith(t, runWithLongTimeouts, nil, w, "--interval=5ms", "--nsqd-http-address="+(&url.URL{Scheme: "http", Host: x.HTTP}).String())
	if _, err := r.Read(make([]byte, 10)); err != nil {
		t.Fatal(err)
	}
	r.Close()
	if code := c.Wait(); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
}
