package conformance

import (
	"crypto/tls"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestNSQDDeviations lists every response in which nsqraft's nsqd differs from upstream, with the
// reason, as TestDeviations does for nsqlookupd. Unusual input that existing clients send is
// accepted, and is covered by TestNSQDConformance. The expected responses are regular expressions,
// because some of upstream's vary.
//
// Two general differences have no row. nsqraft adds endpoints, and the fields that the harness
// lists in additive. It also rejects the flag values at which upstream panics, which
// TestNSQDCommandLine covers.
func TestNSQDDeviations(t *testing.T) {
	t.Parallel()
	cert, key := harness.Certificate(t)
	const wraps = "18446744073710" // in milliseconds; overflows to 0.4 ms when converted to nanoseconds
	for _, tt := range []struct {
		name  string
		why   string
		flags []string
		own   []string // flags that only nsqraft has
		// before prepares the state in which ask runs.
		before   []step
		ask      step
		upstream string // empty if ask does not run against upstream
		nsqraft  string
	}{
		{
			name:     "HEAD is served as GET without the body",
			why:      "load balancers and uptime checks send HEAD, and consider an nsqd that rejects it to be down",
			ask:      status("HEAD /ping", "HEAD /stats", "HEAD /pub"),
			upstream: "^HEAD /ping: 405; HEAD /stats: 405; HEAD /pub: 405$",
			nsqraft:  "^HEAD /ping: 200; HEAD /stats: 200; HEAD /pub: 405$",
		},
		{
			name:     "the default of --sync-every",
			why:      "upstream acknowledges messages that are only in memory, and a crash loses them",
			ask:      fetch("/config/sync_every"),
			upstream: `\b2500$`,
			nsqraft:  `\b1$`,
		},
		{
			name:     "the backend_depth of a short queue",
			why:      "by default, every acknowledged message is on disk",
			before:   []step{call("POST", "/pub?topic=t", "x")},
			ask:      fetch(allStats),
			upstream: `"backend_depth":0,.*"depth":1,`,
			nsqraft:  `"backend_depth":1,.*"depth":1,`,
		},
		{
			name:     "an MPUB that announces a small size and sends more than --max-body-size",
			why:      "one client could exhaust the memory, and the crash would lose the messages of all others",
			flags:    []string{"--max-body-size=100", "--max-msg-size=90"},
			ask:      last("a", harness.MagicV2+harness.WithSize("MPUB t", 9, harness.Batch(2, strings.Repeat("x", 51), strings.Repeat("x", 50)))),
			upstream: `: "OK" closed$`,
			nsqraft:  `: error "E_BAD_BODY MPUB body too big 101 > 100" closed$`,
		},
		{
			name:  "a chunked /mpub beyond the limit",
			why:   "one client could exhaust the memory, because upstream checks only Content-Length",
			flags: []string{"--max-body-size=100", "--max-msg-size=90"},
			ask: raw("POST /mpub?topic=t&binary=true HTTP/1.1\r\nHost: h\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\nc4\r\n" +
				harness.Batch(8, strings.Repeat("x", 20), strings.Repeat("x", 20), strings.Repeat("x", 20), strings.Repeat("x", 20), strings.Repeat("x", 20), strings.Repeat("x", 20), strings.Repeat("x", 20), strings.Repeat("x", 20)) + "\r\n0\r\n\r\n"),
			upstream: `HTTP/1.1 200 OK "OK"$`,
			nsqraft:  `HTTP/1.1 413 .*{"message":"BAD_BODY"}$`,
		},
		{
			name:     "the status of /debug/freememory and /debug/setblockrate",
			why:      "upstream performs the action and returns 500, so the caller retries or investigates an error that did not occur",
			ask:      status("POST /debug/freememory", "PUT /debug/setblockrate?rate=0"),
			upstream: "^POST /debug/freememory: 500; PUT /debug/setblockrate\\?rate=0: 500$",
			nsqraft:  "^POST /debug/freememory: 200; PUT /debug/setblockrate\\?rate=0: 200$",
		},
		{
			name:     "the topics of a producer",
			why:      "upstream lists one arbitrary topic, so a search for the producers of a topic misses some",
			before:   []step{send("p", 3, harness.MagicV2+harness.Pub("a", "x")+harness.Pub("b", "x")+harness.Pub("c", "x"))},
			ask:      fetch(allStats),
			upstream: `"pub_counts":\[{"count":1,"topic":"[abc]"}\]`,
			nsqraft:  `"pub_counts":\[{"count":1,"topic":"a"},{"count":1,"topic":"b"},{"count":1,"topic":"c"}\]`,
		},
		{
			name:     "a deferred message across a restart",
			why:      "upstream loses the due time and delivers at once, so an upgrade sends next week's reminder",
			before:   []step{post("/topic/create?topic=t"), post("/channel/create?topic=t&channel=c"), call("POST", "/pub?topic=t&defer=600000", "x"), when(allStats, `"deferred_count":1`), restart},
			ask:      waitAsConsumer,
			upstream: `a is sent message "x"`,
			nsqraft:  `a is sent nothing.*"deferred_count":1,"depth":0`,
		},
		{
			name:     "a message requeued with a delay across a restart",
			why:      "upstream loses the due time and delivers at once, so an upgrade sends next week's reminder",
			before:   []step{send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 1\n"+harness.Barrier), send("s", 2, harness.Pub("t", "x")), send("s", 1, "REQ <x> 600000\n"+harness.Barrier), restart},
			ask:      waitAsConsumer,
			upstream: `a is sent message "x"`,
			nsqraft:  `a is sent nothing.*"deferred_count":1,"depth":0`,
		},
		{
			name:     "a DPUB whose delay overflows",
			why:      "upstream wraps it to a short delay and delivers the message at once",
			ask:      last("a", harness.MagicV2+dpub("t", wraps, "x")),
			upstream: `: "OK" closed$`,
			nsqraft:  `: error "E_INVALID DPUB timeout \d+ out of range 0-3600000" closed$`,
		},
		{
			name:     "numbers beyond 64 bits",
			why:      "upstream's error reports a different number than the client sent, which misleads debugging",
			ask:      last("a", harness.MagicV2+"SUB t c\nRDY 99999999999999999999\n"),
			upstream: `"E_INVALID RDY count 7766279631452241919 out of range 0-2500" closed$`,
			nsqraft:  `"E_INVALID RDY (could not parse count 99999999999999999999|count \d+ out of range 0-2500)" closed$`,
		},
		{
			name:     "the topic of a rejected /pub",
			why:      "upstream creates the topic before it validates the request, so a rejected request registers a topic on all nsqlookupds",
			before:   []step{call("POST", "/pub?topic=only-made&defer=x", "x")},
			ask:      fetch(allStats),
			upstream: `"topic_name":"only-made"`,
			nsqraft:  `"topics":\[\]`,
		},
		{
			name:     "a list that is null",
			why:      "scripts that iterate over the list fail on null",
			ask:      call("PUT", "/config/nsqlookupd_tcp_addresses", "null"),
			upstream: "null$",
			nsqraft:  `\[\]$`,
		},
		{
			name:     "a deferred /pub whose delay overflows",
			why:      "as for DPUB",
			ask:      call("POST", "/pub?topic=t&defer="+wraps, "x"),
			upstream: ": 200\n",
			nsqraft:  ": 400\n(?s).*INVALID_DEFER",
		},
		{
			name:     "a REQ whose delay overflows",
			why:      "upstream wraps it to a short delay and redelivers the message repeatedly",
			before:   []step{send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 1\n"+harness.Barrier), send("s", 2, harness.Pub("t", "x")), send("s", 1, "RDY 0\nREQ <x> "+wraps+"\n"+harness.Barrier)},
			ask:      quietStats,
			upstream: `"deferred_count":[01],"depth":[01]`,
			nsqraft:  `"deferred_count":1,"depth":0`,
		},
		{
			name:  "a TLS 1.0 client",
			why:   "TLS 1.0 does not reliably protect the traffic (RFC 8996); --tls-min-version=tls1.0 allows it",
			flags: []string{"--tls-cert=" + cert, "--tls-key=" + key, "--https-address=127.0.0.1:0"},
			before: []step{
				send("a", 1, harness.Hello(`{"feature_negotiation":true,"tls_v1":true}`)),
			},
			ask:      upgrade("a", &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}),
			upstream: `: "OK"$`,
			nsqraft:  `no handshake$`,
		},
		{
			name:     "an IDENTIFY that asks for nonfatal_publish_errors",
			why:      "one full queue would interrupt the client's publishes to all other topics",
			ask:      last("a", harness.Hello(`{"feature_negotiation":true,"nonfatal_publish_errors":true}`)),
			upstream: `msg_timeout\\?":60000,\\?"output_buffer_size`,
			nsqraft:  `nonfatal_publish_errors\\?":true`,
		},
		{
			name:     "an IDENTIFY with publish_topic",
			why:      "to_nsq would need one fsync per line, or would outrun the consumers of an ephemeral channel",
			flags:    []string{"--sync-every=1"},
			ask:      last("a", harness.Hello(`{"feature_negotiation":true,"publish_topic":"t"}`)),
			upstream: `auth_required\\?":false,\\?"deflate`,
			nsqraft:  `batch_publishes\\?":true`,
		},
		{
			name:     "health checks with required TLS",
			why:      "load balancers and container probes have no client certificate, so they would take a healthy nsqd out of service",
			flags:    []string{"--tls-cert=" + cert, "--tls-key=" + key, "--https-address=127.0.0.1:0", "--tls-required"},
			ask:      status("GET /ping", "GET /info"),
			upstream: "^GET /ping: 403; GET /info: 403$",
			nsqraft:  "^GET /ping: 200; GET /info: 403$",
		},
		{
			name:     "additional endpoints",
			why:      "without a readiness probe, Kubernetes sends traffic to an nsqd that cannot write",
			ask:      status("GET /metrics", "GET /livez", "GET /readyz"),
			upstream: "^GET /metrics: 404; GET /livez: 404; GET /readyz: 404$",
			nsqraft:  "^GET /metrics: 200; GET /livez: 200; GET /readyz: 200$",
		},
		{
			name:    "PUT /config from another network",
			why:     "any publisher could make nsqd connect to an internal host, and hide it from all consumers",
			own:     []string{"--allow-config-from-cidr=192.0.2.0/24"},
			ask:     call("PUT", "/config/log_level", "info"),
			nsqraft: ": 403",
		},
		{
			name:  "a statsd interval of one second",
			why:   "upstream panics at an interval of a second or less, which disconnects all clients",
			flags: []string{"--statsd-address=127.0.0.1:1", "--statsd-interval=1s"},
			ask: func(s *harness.Subject) string {
				send("z", 1, harness.MagicV2+"SUB other c\n")(s)
				return quiet("z", 1500e6)(s)
			},
			nsqraft: "nothing$",
		},
		{
			name: "SIGHUP",
			why:  "upstream exits without a flush, so closing its terminal loses the messages in memory",
			ask: func(s *harness.Subject) string {
				if err := s.Signal(syscall.SIGHUP); err != nil {
					return err.Error()
				}
				return quietStats(s)
			},
			nsqraft: `GET /stats\S*: 200`,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			responses := map[string]string{"stock": tt.upstream}
			if harness.NSQDUnderTest() == "ours" {
				responses["ours"] = tt.nsqraft
			}
			for which, want := range responses {
				if want == "" {
					continue
				}
				flags := tt.flags
				if which == "ours" {
					flags = append(flags, tt.own...)
				}
				s := harness.StartNSQDSubject(t, which, flags...)
				for _, do := range tt.before {
					do(s)
				}
				if got := tt.ask(s); !regexp.MustCompile(want).MatchString(got) {
					t.Errorf("%s: %s, want %s (%s)", which, got, want, tt.why)
				}
				if err := s.Alive(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// waitAsConsumer subscribes to t/c and returns any message that arrives within 700 ms, followed by
// the counters.
func waitAsConsumer(s *harness.Subject) string {
	send("a", 1, harness.MagicV2+"SUB t c\n")(s)
	send("a", 0, "RDY 1\n")(s)
	return quiet("a", 700e6)(s) + "; " + strings.ReplaceAll(fetch(allStats)(s), "\n", " ")
}

// quietStats returns the counters after a wait of 500 ms.
func quietStats(s *harness.Subject) string {
	send("z", 1, harness.MagicV2+"SUB other c\n")(s)
	quiet("z", 500e6)(s)
	return fetch(allStats)(s)
}

// TestNSQDCommandLine runs nsqd with arguments that make it print a message and exit. Where
// upstream panics, at its start or with the first client, nsqraft must name the invalid flag.
func TestNSQDCommandLine(t *testing.T) {
	t.Parallel()
	busy := occupied(t)
	level := harness.WriteFile(t, "level.cfg", "log_level = \"loud\"\n")
	broken := harness.WriteFile(t, "broken.cfg", "tcp_address = \n")
	for name, tt := range map[string]struct {
		args    []string
		exit    int
		want    string // a regular expression that the output has to match
		nsqraft bool   // do not run upstream
	}{
		"version":              {args: []string{"--version"}, want: `^nsqd v\S+ \(built w/go1\.\S+\)\n$`},
		"version, one dash":    {args: []string{"-version"}, want: `^nsqd v`},
		"help":                 {args: []string{"--help"}, want: `(?s)auth-http-address.*tls-root-ca-file`},
		"unknown flag":         {args: []string{"--colour=red"}, exit: 2, want: `flag provided but not defined: -colour`},
		"bad duration":         {args: []string{"--msg-timeout=soon"}, exit: 2, want: `invalid value "soon" for flag -msg-timeout`},
		"bad number":           {args: []string{"--mem-queue-size=x"}, exit: 2, want: `invalid value "x" for flag -mem-queue-size`},
		"bad level in a file":  {args: []string{"--config=" + level}, exit: 1, want: `loud`},
		"malformed file":       {args: []string{"--config=" + broken}, exit: 1, want: `failed to load config file`},
		"no such file":         {args: []string{"--config=/no/such/file"}, exit: 1, want: `failed to load config file /no/such/file`},
		"tcp port in use":      {args: []string{"--tcp-address=" + busy, "--http-address=127.0.0.1:0"}, exit: 1, want: `address already in use`},
		"http port in use":     {args: []string{"--tcp-address=127.0.0.1:0", "--http-address=" + busy}, exit: 1, want: `address already in use`},
		"node id":              {args: []string{"--node-id=1024"}, exit: 1, want: `--node-id must be \[0,1024\)`},
		"negative node id":     {args: []string{"--node-id=-1"}, exit: 1, want: `--node-id must be \[0,1024\)`},
		"deflate level":        {args: []string{"--max-deflate-level=10"}, exit: 1, want: `--max-deflate-level must be \[1,9\]`},
		"percentile":           {args: []string{"--e2e-processing-latency-percentile=1.5"}, exit: 1, want: `invalid E2E processing latency percentile: 1.5`},
		"TLS without cert":     {args: []string{"--tls-required"}, exit: 1, want: `cannot require TLS client connections without TLS key and cert`},
		"policy without cert":  {args: []string{"--tls-client-auth-policy=require"}, exit: 1, want: `cannot require TLS client connections without TLS key and cert`},
		"no such cert":         {args: []string{"--tls-cert=/no/such/cert", "--tls-key=/no/such/key"}, exit: 1, want: `failed to build TLS config - open /no/such/cert`},
		"TLS version":          {args: []string{"--tls-min-version=ssl3.0"}, exit: 2, want: `"ssl3.0"`},
		"invalid TLS required": {args: []string{"--tls-required=maybe"}, exit: 2, want: `maybe`},
		"no such data path":    {args: []string{"--data-path=/no/such/folder"}, exit: 1, want: `failed to lock data-path`},

		"no output buffer timeout": {args: []string{"--output-buffer-timeout=0"}, exit: 1, want: `output-buffer-timeout`, nsqraft: true},
		"negative memory queue":    {args: []string{"--mem-queue-size=-1"}, exit: 1, want: `mem-queue-size`, nsqraft: true},
		"no statsd interval":       {args: []string{"--statsd-address=127.0.0.1:1", "--statsd-interval=0"}, exit: 1, want: `statsd-interval`, nsqraft: true},
		"sync timeout":             {args: []string{"--sync-timeout=0"}, exit: 1, want: `sync-timeout`, nsqraft: true},
		"zero message size":        {args: []string{"--max-msg-size=0"}, exit: 1, want: `max-msg-size`, nsqraft: true},
		"negative RDY limit":       {args: []string{"--max-rdy-count=-1"}, exit: 1, want: `max-rdy-count`, nsqraft: true},
		"invalid network":          {args: []string{"--allow-config-from-cidr=10.0.0.0/33"}, exit: 1, want: `allow-config-from-cidr`, nsqraft: true},
		"unknown experiment":       {args: []string{"--enable-experiment=flying"}, exit: 1, want: `flying`, nsqraft: true},
		"unknown SIGTERM mode":     {args: []string{"--sigterm-mode=later"}, exit: 1, want: `later`, nsqraft: true},
		"unknown auth method":      {args: []string{"--auth-http-request-method=put"}, exit: 1, want: `auth-http-request-method`, nsqraft: true},
	} {
		for _, which := range []string{"stock", harness.NSQDUnderTest()} {
			if which == "stock" && tt.nsqraft {
				continue
			}
			t.Run(name+"/"+which, func(t *testing.T) {
				args := append([]string{"--data-path=" + t.TempDir(), "--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0", "--https-address=127.0.0.1:0"}, tt.args...)
				out, exit := harness.RunToExit(t, harness.NSQDBin(which), args...)
				if exit != tt.exit {
					t.Errorf("exit status %d, want %d:\n%s", exit, tt.exit, out)
				}
				if !regexp.MustCompile(tt.want).Match(out) {
					t.Errorf("output\n%s\ndoes not match %s", out, tt.want)
				}
				if strings.Contains(string(out), "goroutine ") {
					t.Errorf("the output contains a stack trace:\n%s", out)
				}
			})
		}
	}
}

// TestNSQDRefusesALockedDataPath starts a second nsqd on the data directory of a running one.
func TestNSQDRefusesALockedDataPath(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"stock", harness.NSQDUnderTest()} {
		for _, second := range []string{"stock", harness.NSQDUnderTest()} {
			t.Run(fmt.Sprintf("%s after %s", second, first), func(t *testing.T) {
				s := harness.StartNSQDSubject(t, first)
				out, exit := harness.RunToExit(t, harness.NSQDBin(second), "--data-path="+s.Data, "--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0")
				if want := "failed to lock data-path: cannot flock directory "; exit != 1 || !strings.Contains(string(out), want) {
					t.Errorf("exit status %d, want 1 and %q:\n%s", exit, want, out)
				}
			})
		}
	}
}

// TestUpstreamTailLeavesTheBacklog records a deviation. Upstream nsqd gives the backlog of a topic without channels to
// nsq_tail's ephemeral channel, and deletes it when nsq_tail exits.
func TestUpstreamTailLeavesTheBacklog(t *testing.T) {
	t.Parallel()
	harness.SkipAgainstUpstream(t)
	d := harness.StartNSQDOf(t, "ours")
	want := []string{"1", "2", "3"}
	for _, body := range want {
		d.Publish("t", body)
	}
	harness.StartTool(t, "stock", "nsq_tail", nil, "--topic=t", "-n=1", "--nsqd-tcp-address="+d.TCP).WantExit(0)
	d.CreateChannel("t", "worker")
	if got := d.Take("t", "worker", len(want)); !slices.Equal(got, want) {
		t.Errorf("the worker received %q, want %q", got, want)
	}
}
