package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/fsutil"
	"nsqraft/internal/server/nsqdenv"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/listen"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue"
	"nsqraft/nsqd/internal/testkit"
)

// The wanted responses are upstream's. Each step depends on the state that the earlier ones leave.
func TestHTTPResponsesMatchUpstream(t *testing.T) {
	o := testkit.Options(t)
	o.MaxMsgSize, o.MaxBodySize = 100, 250
	o.TopologyZone = "z"
	s := testkit.OpenServer(t, o)
	c := testkit.NewHTTPClient(t, s)
	long := strings.Repeat("x", 101)
	for _, step := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"GET /ping", "", 200, "OK"},
		{"HEAD /ping", "", 200, ""},
		{"POST /ping", "", 405, testkit.ErrorBody("METHOD_NOT_ALLOWED")},
		{"GET /nowhere", "", 404, testkit.ErrorBody("NOT_FOUND")},
		{"GET /livez", "", 200, "OK"},
		{"GET /readyz", "", 200, "OK"},

		{"POST /topic/create", "", 400, testkit.ErrorBody("MISSING_ARG_TOPIC")},
		{"POST /topic/create?topic=", "", 400, testkit.ErrorBody("INVALID_TOPIC")},
		{"POST /topic/create?topic=a%20b", "", 400, testkit.ErrorBody("INVALID_TOPIC")},
		{"POST /topic/create?topic=" + strings.Repeat("a", 65), "", 400, testkit.ErrorBody("INVALID_TOPIC")},
		{"POST /topic/create?topic=%zz", "", 400, testkit.ErrorBody("INVALID_REQUEST")},
		{"POST /topic/create?topic=*", "", 400, testkit.ErrorBody("INVALID_TOPIC")},
		{"GET /topic/create?topic=t", "", 405, testkit.ErrorBody("METHOD_NOT_ALLOWED")},
		{"POST /topic/create?topic=t", "", 200, ""},
		{"POST /topic/create?topic=t", `{"ignored":true}`, 200, ""},
		{"POST /topic/pause", "", 400, testkit.ErrorBody("MISSING_ARG_TOPIC")},
		{"POST /topic/pause?topic=a%20b", "", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
		{"POST /topic/pause?topic=t", "", 200, ""},
		{"POST /topic/unpause?topic=u", "", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
		{"POST /topic/unpause?topic=t", "", 200, ""},
		{"POST /topic/empty?topic=a%20b", "", 400, testkit.ErrorBody("INVALID_TOPIC")},
		{"POST /topic/empty?topic=u", "", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
		{"POST /topic/empty?topic=t", "", 200, ""},
		{"POST /topic/delete", "", 400, testkit.ErrorBody("MISSING_ARG_TOPIC")},
		{"POST /topic/delete?topic=a%20b", "", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
		{"POST /topic/delete?topic=*", "", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},

		{"POST /channel/create?channel=c", "", 400, testkit.ErrorBody("MISSING_ARG_TOPIC")},
		{"POST /channel/create?topic=a%20b&channel=c", "", 400, testkit.ErrorBody("INVALID_ARG_TOPIC")},
		{"POST /channel/create?topic=t", "", 400, testkit.ErrorBody("MISSING_ARG_CHANNEL")},
		{"POST /channel/create?topic=t&channel=", "", 400, testkit.ErrorBody("INVALID_ARG_CHANNEL")},
		{"POST /channel/create?topic=u&channel=c", "", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
		{"POST /channel/create?topic=t&channel=c", "", 200, ""},
		{"POST /channel/create?topic=t&channel=c", "", 200, ""},
		{"POST /channel/pause?topic=t&channel=d", "", 404, testkit.ErrorBody("CHANNEL_NOT_FOUND")},
		{"POST /channel/pause?topic=t&channel=c", "", 200, ""},
		{"POST /channel/unpause?topic=t&channel=c", "", 200, ""},
		{"POST /channel/unpause?topic=u&channel=c", "", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
		{"POST /channel/empty?topic=t&channel=d", "", 404, testkit.ErrorBody("CHANNEL_NOT_FOUND")},
		{"POST /channel/empty?topic=t&channel=c", "", 200, ""},
		{"POST /channel/delete?topic=t&channel=d", "", 404, testkit.ErrorBody("CHANNEL_NOT_FOUND")},
		{"POST /channel/delete?topic=t", "", 400, testkit.ErrorBody("MISSING_ARG_CHANNEL")},

		{"POST /pub?topic=t", "", 400, testkit.ErrorBody("MSG_EMPTY")},
		{"POST /pub?topic=%zz", "", 400, testkit.ErrorBody("MSG_EMPTY")},
		{"POST /pub", "x", 400, testkit.ErrorBody("MISSING_ARG_TOPIC")},
		{"POST /pub?topic=%zz", "x", 400, testkit.ErrorBody("INVALID_REQUEST")},
		{"POST /pub?topic=", "x", 400, testkit.ErrorBody("INVALID_TOPIC")},
		{"POST /pub?topic=t&defer=-1", "x", 400, testkit.ErrorBody("INVALID_DEFER")},
		{"POST /pub?topic=t&defer=3600001", "x", 400, testkit.ErrorBody("INVALID_DEFER")},
		{"POST /pub?topic=t&defer=18446744073710", "x", 400, testkit.ErrorBody("INVALID_DEFER")},
		{"POST /pub?topic=t", long, 413, testkit.ErrorBody("MSG_TOO_BIG")},
		{"POST /pub?topic=t", long[1:], 200, "OK"},
		{"POST /pub?topic=t&defer=3600000", "x", 200, "OK"},
		{"PUT /pub?topic=t", "x", 405, testkit.ErrorBody("METHOD_NOT_ALLOWED")},

		{"POST /mpub", "x", 400, testkit.ErrorBody("MISSING_ARG_TOPIC")},
		{"POST /mpub?topic=t", "", 200, "OK"},
		{"POST /mpub?topic=t", "\n\n", 200, "OK"},
		{"POST /mpub?topic=t", "a\nb\n\nc", 200, "OK"},
		{"POST /mpub?topic=t&defer=x", "a\n", 400, testkit.ErrorBody("INVALID_DEFER")},
		{"POST /mpub?topic=t&defer=3600000", "a\n", 200, "OK"},
		{"POST /mpub?topic=t", long + "\n", 413, testkit.ErrorBody("MSG_TOO_BIG")},
		{"POST /mpub?topic=t", strings.Repeat("a\n", 126), 413, testkit.ErrorBody("BODY_TOO_BIG")},
		{"POST /mpub?topic=t&binary=true", string(testkit.MPubBody("a", "b")), 200, "OK"},
		{"POST /mpub?topic=t&binary=1", string(testkit.MPubBody("a")), 200, "OK"},
		{"POST /mpub?topic=t&binary=yes", string(testkit.MPubBody("a")), 200, "OK"},
		{"POST /mpub?topic=t&binary=", "a", 413, testkit.ErrorBody("BAD_BODY")},
		{"POST /mpub?topic=t&binary=true", "", 413, testkit.ErrorBody("BAD_BODY")},
		{"POST /mpub?topic=t&binary=true", string(testkit.MPubBody("a", "")), 413, testkit.ErrorBody("BAD_MESSAGE")},
		{"POST /mpub?topic=t&binary=true", string(testkit.MPubBody(long)), 413, testkit.ErrorBody("BAD_MESSAGE")},
		{"POST /mpub?topic=t&binary=false", "a", 200, "OK"},

		{"GET /config/max_msg_size", "", 200, "100"},
		{"GET /config/log_prefix", "", 200, "[nsqd] "},
		{"GET /config/nothing", "", 400, testkit.ErrorBody("INVALID_OPTION")},
		{"GET /config/nsqlookupd_tcp_addresses", "", 200, "[]"},
		{"GET /config/broadcast_http_port", "", 200, fmt.Sprint(listen.Port(s.HTTPAddr()))},
		{"GET /config/drain", "", 200, "false"},
		{"PUT /config/max_msg_size", "1000", 400, testkit.ErrorBody("INVALID_OPTION")},
		{"PUT /config/nothing", "x", 400, testkit.ErrorBody("INVALID_OPTION")},
		{"PUT /config/log_level", "", 413, testkit.ErrorBody("INVALID_VALUE")},
		{"PUT /config/log_level", strings.Repeat("x", maxConfigValue+1), 413, testkit.ErrorBody("INVALID_VALUE")},
		{"PUT /config/log_level", "loud", 400, testkit.ErrorBody("INVALID_VALUE")},
		{"PUT /config/nsqlookupd_tcp_addresses", "a:1", 400, testkit.ErrorBody("INVALID_VALUE")},
		{"PUT /config/nsqlookupd_tcp_addresses", `["no port"]`, 400, testkit.ErrorBody("INVALID_VALUE")},
		{"PUT /config/nsqlookupd_tcp_addresses", `["127.0.0.1:1"]`, 200, `["127.0.0.1:1"]`},
		{"GET /config/nsqlookupd_tcp_addresses", "", 200, `["127.0.0.1:1"]`},
		{"PUT /config/nsqlookupd_tcp_addresses", `[]`, 200, `[]`},
		{"PUT /config/drain", "false", 400, testkit.ErrorBody("INVALID_VALUE")},
		{"POST /config/drain", "", 405, testkit.ErrorBody("METHOD_NOT_ALLOWED")},

		{"PUT /debug/setblockrate?rate=x", "", 400, `invalid block rate : strconv.Atoi: parsing "x": invalid syntax`},
		{"PUT /debug/setblockrate?rate=0", "", 200, ""},
		{"POST /debug/freememory", "", 200, ""},
		{"GET /debug/pprof/cmdline", "", 200, strings.Join(os.Args, "\x00")},

		{"POST /channel/delete?topic=t&channel=c", "", 200, ""},
		{"POST /topic/delete?topic=t", "", 200, ""},
		{"POST /topic/delete?topic=t", "", 404, testkit.ErrorBody("TOPIC_NOT_FOUND")},
	} {
		want := fmt.Sprint(step.status, " ", step.want)
		if got := c.Call(step.request, strings.NewReader(step.body)); got != want {
			t.Errorf("%s: got %q, want %q", step.request, got, want)
		}
	}
}

func TestHTTPPublishesAreQueuedAndCounted(t *testing.T) {
	s := testkit.OpenServer(t, testkit.Options(t))
	c := testkit.NewHTTPClient(t, s)
	c.Call("POST /topic/create?topic=t", nil)
	c.Call("POST /channel/create?topic=t&channel=c", nil)
	c.Call("POST /pub?topic=t", strings.NewReader("one"))
	c.Call("POST /mpub?topic=t", strings.NewReader("two\nthree\n"))
	c.Call("POST /mpub?topic=t&binary=true", bytes.NewReader(testkit.MPubBody("four", "five\nlines")))
	c.Call("POST /pub?topic=t&defer=60000", strings.NewReader("six"))
	c.Call("POST /mpub?topic=t&defer=60000", strings.NewReader("seven\neight"))

	got := c.Stats("topic=t&include_clients=false").Topics[0]
	if got.MessageCount != 8 || got.MessageBytes != uint64(len("onetwothreefourfive\nlinessixseveneight")) || got.Depth != 0 {
		t.Errorf("the topic has %+v, want 8 published messages and none queued", got)
	}
	if ch := got.Channels[0]; ch.Name != "c" || ch.MessageCount != 8 || ch.Depth != 5 || ch.DeferredCount != 3 || ch.Clients != nil {
		t.Errorf("the channel has %+v, want 5 queued and 3 deferred messages", ch)
	}

	c.Call("POST /channel/pause?topic=t&channel=c", nil)
	c.Call("POST /topic/pause?topic=t", nil)
	got = c.Stats("").Topics[0]
	if !got.Paused || !got.Channels[0].Paused {
		t.Errorf("got %+v, want a paused topic and channel", got)
	}
	c.Call("POST /channel/empty?topic=t&channel=c", nil)
	if ch := c.Stats("").Topics[0].Channels[0]; ch.Depth != 0 || ch.DeferredCount != 0 {
		t.Errorf("got %+v, want an empty channel", ch)
	}
}

func TestHTTPStatsAppliesItsFilters(t *testing.T) {
	s := testkit.OpenServer(t, testkit.Options(t))
	c := testkit.NewHTTPClient(t, s)
	for _, request := range []string{"topic/create?topic=b", "topic/create?topic=a", "channel/create?topic=a&channel=y", "channel/create?topic=a&channel=x"} {
		c.Call("POST /"+request, nil)
	}
	for query, want := range map[string]string{
		"topic=nothing": `"topics":null,`,
	} {
		if got := c.Call("GET /stats?format=json&"+query, nil); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
	names := func(s stats.Stats) (names []string) {
		for _, t := range s.Topics {
			names = append(names, t.Name)
			for _, c := range t.Channels {
				names = append(names, c.Name)
			}
		}
		return names
	}
	for query, want := range map[string][]string{
		"":                  {"a", "x", "y", "b"},
		"topic=a":           {"a", "x", "y"},
		"topic=a&channel=y": {"a", "y"},
		"topic=b":           {"b"},
	} {
		if got := names(c.Stats(query)); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", query, got, want)
		}
	}
	if c.Stats("include_mem=false").Memory != nil || c.Stats("include_mem=no").Memory == nil || c.Stats("").Memory.HeapInUseBytes == 0 {
		t.Error("include_mem does not select the memory statistics")
	}
	resp := c.Send("GET /stats?include_mem=0", nil)
	if got := c.Read(resp); !strings.HasPrefix(got, "nsqd v"+version.Version+" (built w/go") || strings.Contains(got, "Memory") ||
		!strings.Contains(got, "\n   [b              ] depth: 0     be-depth: 0     msgs: 0        e2e%: \n") {
		t.Errorf("got %s, want upstream's text format without the memory statistics", got)
	}
	if v := resp.Header.Get("X-Nsq-Content-Type"); v != "nsq; version=1.0" {
		t.Errorf("X-Nsq-Content-Type is %q, want nsq; version=1.0", v)
	}
}

func TestHTTPInfoDescribesTheServer(t *testing.T) {
	o := testkit.Options(t)
	o.BroadcastAddress, o.TopologyRegion = "here", "r"
	s := testkit.OpenServer(t, o)
	host, _ := os.Hostname()
	want := fmt.Sprintf(`200 {"version":%q,"broadcast_address":"here","hostname":%q,"http_port":%d,"tcp_port":%d,"start_time":%d,"max_heartbeat_interval":60000000000,"max_output_buffer_size":65536,"max_output_buffer_timeout":30000000000,"max_deflate_level":6,"topology_zone":"","topology_region":"r"}`,
		version.Version, host, listen.Port(s.HTTPAddr()), listen.Port(s.TCPAddr()), s.StartTime().Unix())
	if got := testkit.NewHTTPClient(t, s).Call("GET /info", nil); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestHTTPConfigSetsTheLogLevel(t *testing.T) {
	o := testkit.Options(t)
	log := hclog.New(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Info})
	s := testkit.New(o, log)
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	c := testkit.NewHTTPClient(t, s)
	for i, level := range []string{"debug", "INFO", "warn", "Error", "fatal"} {
		want := fmt.Sprint("200 ", i+1)
		if got := c.Call("PUT /config/log_level", strings.NewReader(level)); got != want {
			t.Errorf("%s: got %s, want %s", level, got, want)
		}
		if got := c.Call("GET /config/log_level", nil); got != want {
			t.Errorf("after %s: got %s, want %s", level, got, want)
		}
	}
	if log.GetLevel() != hclog.Off {
		t.Errorf("the logger's level is %v, want %v", log.GetLevel(), hclog.Off)
	}
}

func TestHTTPConfigChangesRequireTheCIDR(t *testing.T) {
	for _, cidr := range []string{"", "10.0.0.0/8"} {
		o := testkit.Options(t)
		o.AllowConfigFromCIDR = cidr
		c := testkit.NewHTTPClient(t, testkit.OpenServer(t, o))
		for _, option := range []string{"log_level", "nsqlookupd_tcp_addresses", "drain", "nothing"} {
			if got := c.Call("PUT /config/"+option, strings.NewReader("debug")); got != "403 "+testkit.ErrorBody("FORBIDDEN") {
				t.Errorf("with the CIDR %q, PUT of %s: got %s, want 403", cidr, option, got)
			}
		}
		if got := c.Call("GET /config/log_level", nil); !strings.HasPrefix(got, "200 ") {
			t.Errorf("GET: got %s, want 200", got)
		}
	}
}

func TestHTTPDrainRefusesPublishes(t *testing.T) {
	s := testkit.OpenServer(t, testkit.Options(t))
	c := testkit.NewHTTPClient(t, s)
	c.Call("POST /topic/create?topic=t", nil)
	if got := c.Call("PUT /config/drain", nil); got != "200 true" {
		t.Fatalf("got %s, want 200 true", got)
	}
	for request, want := range map[string]string{
		"GET /livez":                 "200 OK",
		"GET /readyz":                "503 NOK - draining",
		"GET /ping":                  "200 OK",
		"GET /config/drain":          "200 true",
		"POST /pub?topic=t":          "503 " + testkit.ErrorBody("EXITING"),
		"POST /mpub?topic=t":         "503 " + testkit.ErrorBody("EXITING"),
		"POST /pub?topic=u":          "503 " + testkit.ErrorBody("EXITING"),
		"POST /topic/create?topic=u": "503 " + testkit.ErrorBody("EXITING"),
	} {
		var body io.Reader
		if strings.HasPrefix(request, "POST") {
			body = strings.NewReader("x")
		}
		if got := c.Call(request, body); got != want {
			t.Errorf("%s: got %s, want %s", request, got, want)
		}
	}
}

// At --max-connections, nsqd stays ready and reports the limit in /readyz and /metrics.
func TestHTTPReportsTheConnectionLimit(t *testing.T) {
	o := testkit.Options(t)
	o.MaxConnections = 1
	s := testkit.OpenServer(t, o)
	c := testkit.NewHTTPClient(t, s)
	conn, err := net.Dial("tcp", s.TCPAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	testkit.Eventually(t, "the server is full with one client and --max-connections=1", s.TCP.Full)
	if got := c.Call("GET /readyz", nil); !strings.HasPrefix(got, "200 OK - ") || !strings.Contains(got, "--max-connections") {
		t.Errorf("/readyz returned %s, want 200 with a note on --max-connections", got)
	}
	if got := c.Call("GET /metrics", nil); !strings.Contains(got, "nsqd_connections_full 1\n") {
		t.Error("/metrics lacks nsqd_connections_full 1")
	}
}

// HAProxy's check looks for the name of the flag.
func TestReadyzReportsTheConnectionLimitWhileReplicationIsIncomplete(t *testing.T) {
	o := testkit.Options(t)
	o.MaxConnections, o.Copies, o.CopiesRequired, o.LookupdTCPAddresses = 1, 2, 1, []string{"127.0.0.1:1"}
	s := testkit.OpenServer(t, o)
	testkit.Dial(t, s, testkit.Sub("t", "c")).Want("OK")
	got := testkit.NewHTTPClient(t, s).Call("GET /readyz?publish=true", nil)
	if !strings.HasPrefix(got, "200 OK - replication is incomplete") || !strings.Contains(got, "--max-connections") {
		t.Errorf("/readyz returned %s, want 200 with notes on replication and --max-connections", got)
	}
}

func TestHTTPClosingIsNotReady(t *testing.T) {
	s := testkit.OpenServer(t, testkit.Options(t))
	c := testkit.NewHTTPClient(t, s)
	s.Stop()
	for request, want := range map[string]string{"GET /readyz": "503 NOK - closing", "GET /livez": "200 OK"} {
		if got := c.Call(request, nil); got != want {
			t.Errorf("%s: got %s, want %s", request, got, want)
		}
	}
}

func TestHTTPMetricsCoverQueuesAndRequests(t *testing.T) {
	s := testkit.OpenServer(t, testkit.Options(t))
	c := testkit.NewHTTPClient(t, s)
	// The channel is created first, because a topic's backlog reaches a new channel asynchronously.
	c.Call("POST /topic/create?topic=t", nil)
	c.Call("POST /channel/create?topic=t&channel=c", nil)
	c.Call("POST /pub?topic=t", strings.NewReader("x"))
	c.Call("POST /topic/create?topic=x%23ephemeral", nil)
	c.Call("POST /pub?topic=", strings.NewReader("x"))
	if _, err := fsutil.FreeSpace(s.Options.DataPath); err == nil {
		testkit.Eventually(t, "the free space is measured", func() bool {
			_, known := s.Queues.(*queue.Broker).DiskFree()
			return known
		})
		if got := c.Call("GET /metrics?name[]=nsqd_disk_free_bytes", nil); !strings.Contains(got, "\nnsqd_disk_free_bytes ") || strings.Contains(got, "nsqd_topics") {
			t.Errorf("got %s, want only nsqd_disk_free_bytes", got)
		}
	}
	got := c.Call("GET /metrics", nil)
	for _, want := range []string{
		"nsqd_healthy 1\n", "nsqd_listed 1\n", "nsqd_topics 2\n", "nsqd_channels 1\n", "nsqd_queues_left_out 1\n",
		`nsqd_topic_messages_total{topic="t"} 1` + "\n",
		`nsqd_channel_messages_total{channel="c",topic="t"} 1` + "\n",
		`nsqd_channel_finished_total{channel="c",topic="t"} 0` + "\n",
		`nsqd_http_request_duration_seconds_count{code="200",method="POST",route="/pub"} 1` + "\n",
		`nsqd_http_request_duration_seconds_count{code="400",method="POST",route="/pub"} 1` + "\n",
		`nsqd_build_info{goversion="`,
	} {
		if !strings.Contains(got, want) {
			t.Errorf("/metrics lacks %s", want)
		}
	}
	if strings.Contains(got, "ephemeral\"") {
		t.Error("an ephemeral topic has series")
	}
}

// Oversized and malformed bodies are refused promptly, and publish nothing.
func TestHTTPRefusesOversizedAndMalformedBodies(t *testing.T) {
	o := testkit.Options(t)
	o.MaxMsgSize, o.MaxBodySize = 100<<10, 300<<10
	s := testkit.OpenServer(t, o)
	c := testkit.NewHTTPClient(t, s)
	chunked := func(path string, sizes ...int) string {
		var b strings.Builder
		fmt.Fprintf(&b, "POST %s HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n", path)
		for _, n := range sizes {
			fmt.Fprintf(&b, "%x\r\n%s\r\n", n, strings.Repeat("x", n))
		}
		return b.String()
	}
	tests := []struct{ name, request, want string }{
		{"pub announced", "POST /pub?topic=t HTTP/1.1\r\nHost: x\r\nContent-Length: 102401\r\n\r\n", "413 " + testkit.ErrorBody("MSG_TOO_BIG")},
		{"pub announced as huge", "POST /pub?topic=t HTTP/1.1\r\nHost: x\r\nContent-Length: 9223372036854775807\r\n\r\n", "413 " + testkit.ErrorBody("MSG_TOO_BIG")},
		{"pub chunked", chunked("/pub?topic=t", 60<<10, 60<<10), "413 " + testkit.ErrorBody("MSG_TOO_BIG")},
		{"mpub announced", "POST /mpub?topic=t HTTP/1.1\r\nHost: x\r\nContent-Length: 307201\r\n\r\n", "413 " + testkit.ErrorBody("BODY_TOO_BIG")},
		{"mpub chunked", chunked("/mpub?topic=t", 100<<10, 100<<10, 100<<10, 1), "413 " + testkit.ErrorBody("BODY_TOO_BIG")},
		{"binary chunked", chunked("/mpub?topic=t&binary=true", 100<<10, 100<<10, 100<<10, 1), "413 " + testkit.ErrorBody("BAD_BODY")},
		{"no topic, body not sent", "POST /mpub HTTP/1.1\r\nHost: x\r\nContent-Length: 300000\r\n\r\n", "400 " + testkit.ErrorBody("MISSING_ARG_TOPIC")},
		{"bad chunk", chunked("/pub?topic=t") + "zz\r\n", "500 " + testkit.ErrorBody("INTERNAL_ERROR")},
		{"huge chunk", chunked("/pub?topic=t") + "7fffffffffffffff\r\nxx", ""},
		{"config chunked", strings.Replace(chunked("/config/log_level", 40<<10, 40<<10), "POST", "PUT", 1), "413 " + testkit.ErrorBody("INVALID_VALUE")},
		{"topic pause", "POST /topic/pause?topic=t HTTP/1.1\r\nHost: x\r\nContent-Length: 157286400\r\n\r\n", "413 " + testkit.ErrorBody("BODY_TOO_BIG")},
	}
	t.Run("refused", func(t *testing.T) { // each waits a second for the rest of the body
		for _, tt := range tests {
			t.Run(tt.name, func(t *testing.T) {
				t.Parallel()
				conn, err := net.Dial("tcp", s.HTTPAddr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				conn.SetDeadline(time.Now().Add(nsqtest.Timeout))
				go io.WriteString(conn, tt.request) // may fail, because the server stops reading
				if tt.want == "" {                  // the server waits for more, until httpapi's timeout
					return
				}
				resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
				if err != nil {
					t.Fatal(err)
				}
				body, _ := io.ReadAll(resp.Body)
				if got := fmt.Sprint(resp.StatusCode, " ", string(body)); got != tt.want {
					t.Errorf("got %s, want %s", got, tt.want)
				}
			})
		}
	})
	if topics := c.Stats("").Topics; len(topics) != 0 {
		t.Errorf("the refused requests created the topics %+v, want none", topics)
	}
	if got := c.Call("POST /pub?topic=t", strings.NewReader("x")); got != "200 OK" {
		t.Errorf("a later publish returned %s, want 200 OK", got)
	}
}

func TestHTTPListensOnAUnixSocket(t *testing.T) {
	dir, err := os.MkdirTemp("", "nsqd") // t.TempDir's name may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "http.sock")

	// A stale socket is replaced.
	stale, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	stale.(*net.UnixListener).SetUnlinkOnClose(false)
	stale.Close()

	o := testkit.Options(t)
	o.HTTPAddress = path
	s := testkit.OpenServer(t, o)
	c := &testkit.HTTPClient{T: t, Base: "http://unix", Client: &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		},
	}}}
	defer c.CloseIdleConnections()
	if got := c.Call("GET /ping", nil); got != "200 OK" {
		t.Errorf("/ping returned %s, want 200 OK", got)
	}
	if got := c.Call("GET /info", nil); !strings.Contains(got, `"http_port":-1,`) {
		t.Errorf("/info returned %s, want the http_port -1", got)
	}
	if got := c.Call("PUT /config/nsqlookupd_tcp_addresses", strings.NewReader("[]")); got != "200 []" {
		t.Errorf("PUT /config returned %s, want 200 []", got)
	}

	// A socket in use is not replaced.
	if ln, err := listen.Listen(path); err == nil {
		ln.Close()
		t.Error("a socket in use was replaced")
	}
	if got := c.Call("GET /ping", nil); got != "200 OK" {
		t.Errorf("after the second Listen, /ping returned %s, want 200 OK", got)
	}
	c.CloseIdleConnections()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("after Close, Lstat returned %v, want no socket", err)
	}

	// A regular file is not replaced.
	if err := os.WriteFile(path, []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}
	if ln, err := listen.Listen(path); err == nil {
		ln.Close()
		t.Error("a file was replaced")
	}
	if data, err := os.ReadFile(path); err != nil || string(data) != "data" {
		t.Errorf("the file contains %q, %v; want it unchanged", data, err)
	}
}

func TestTLSRequiredAllowsOnlyHTTPS(t *testing.T) {
	o := testkit.Options(t)
	a := nsqtest.NewAuthority(t)
	a.Leaf("server")
	o.TLSCert, o.TLSKey = a.File("server.pem"), a.File("server.key")
	o.TLSRequired = options.TLSRequiredForAll
	s := testkit.OpenServer(t, o)
	plain := testkit.NewHTTPClient(t, s)
	want := fmt.Sprintf(`403 {"message": "TLS_REQUIRED", "https_port": %d}`, listen.Port(s.HTTPSAddr()))
	for _, request := range []string{"GET /stats", "POST /ping", "POST /pub?topic=t", "GET /nowhere"} {
		if got := plain.Call(request, nil); got != want {
			t.Errorf("%s: got %s, want %s", request, got, want)
		}
	}
	secure := &testkit.HTTPClient{T: t, Base: "https://" + s.HTTPSAddr().String(), Client: &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}}
	defer secure.CloseIdleConnections()
	if got := secure.Call("POST /pub?topic=t", strings.NewReader("x")); got != "200 OK" {
		t.Errorf("the publish returned %s, want 200 OK", got)
	}
	if got := secure.Call("GET /metrics", nil); !strings.Contains(got, fmt.Sprintf("\nnsqd_certificate_expiry_timestamp_seconds %v\n", float64(a.Pair("server").Leaf.NotAfter.Unix()))) {
		t.Errorf("/metrics lacks the certificate's expiry: %s", got)
	}
	if got := secure.Call("PUT /config/nsqlookupd_tcp_addresses", strings.NewReader("[]")); got != "200 []" {
		t.Errorf("PUT /config returned %s, want 200 []", got)
	}
}

func TestHTTPCanBeDisabled(t *testing.T) {
	o := testkit.Options(t)
	o.HTTPAddress = ""
	s := testkit.OpenServer(t, o)
	if s.HTTPAddr() != nil || s.HTTPSAddr() != nil {
		t.Errorf("the server listens on %v and %v, want no HTTP listener", s.HTTPAddr(), s.HTTPSAddr())
	}
}

// Close waits for a request in progress, but for no longer than httpDrain.
func TestCloseBoundsTheWaitForHTTPRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		o := testkit.Options(t)
		o.TCPAddress, o.HTTPAddress = "nsqd:4150", "nsqd:4151"
		s := testkit.NewOn(testkit.Disk(t), o, hclog.NewNullLogger(), nsqdenv.Env{Hostname: "nsqd", Listen: network.Listen})
		if err := s.Open(); err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		conn, err := network.Dial(t.Context(), "peer", o.HTTPAddress)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		io.WriteString(conn, "POST /pub?topic=t HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nha") // the rest of the body is never sent
		synctest.Wait()

		begun := time.Now()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		testkit.Elapsed(t, begun, httpDrain, "closed")
		if _, err := network.Dial(t.Context(), "peer", o.HTTPAddress); err == nil {
			t.Error("the port is open after Close")
		}
	})
}

func TestOpenFailsIfTheHTTPPortIsInUse(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	o := testkit.Options(t)
	o.HTTPAddress = ln.Addr().String()
	if err := testkit.New(o, hclog.NewNullLogger()).Open(); err == nil || !strings.Contains(err.Error(), "listen for HTTP: ") {
		t.Errorf("Open returned %v, want a listen error", err)
	}
}
