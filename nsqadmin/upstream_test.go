package nsqadmin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin/internal/series"
)

// liar starts a fake daemon and returns its address. It responds with answers[path], and with 404 for
// other paths.
func liar(t *testing.T, answers map[string]string) string {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, ok := answers[r.URL.Path]
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
		fmt.Fprint(w, answer)
	}))
	t.Cleanup(srv.Close)
	return strings.TrimPrefix(srv.URL, "http://")
}

// nsqadmin responds whatever an nsqlookupd returns, and still shows the data of a working one.
func TestMalformedLookupdResponsesAreTolerated(t *testing.T) {
	node := nsqdtest.Start(t)
	node.Publish("t", "1")
	node.Post("/channel/create?topic=t&channel=c", "")
	host, port, _ := strings.Cut(node.HTTP, ":")
	good := `{"remote_address":"r:1","hostname":"h","broadcast_address":"` + host + `","tcp_port":1,"http_port":` + port + `,"version":"1.3.0"`
	working := liar(t, map[string]string{
		"/topics": `{"topics":["t"]}`, "/channels": `{"channels":["c"]}`, "/info": `{"version":"1.3.0"}`, "/ping": "OK",
		"/nodes": `{"producers":[` + good + `,"topics":["t"],"tombstones":[false]}]}`,
	})
	tests := []struct{ name, topics, nodes, info string }{
		{"short tombstones", `{"topics":["t"]}`, `{"producers":[` + good + `,"topics":["t","u","v"],"tombstones":[true]}]}`, `{}`},
		{"null everywhere", `{"topics":null}`, `{"producers":[null,{"topics":null}]}`, `null`},
		{"no JSON", `<html>`, `}{`, ``},
		{"other types", `{"topics":{"a":1}}`, `{"producers":"none"}`, `[]`},
		{"truncated JSON", `{"topics":["`, `{"producers":[`, `{`},
		{"invalid names", `{"topics":["<script>alert(1)</script>","a b",""]}`, `{"producers":[]}`, `{}`},
		{"invalid ports", `{"topics":[]}`, `{"producers":[{"broadcast_address":"x","http_port":-1,"tcp_port":1e9,"topics":[],"tombstones":[]}]}`, `{}`},
		{"very long lists", `{"topics":[` + strings.Repeat(`"a",`, 200_000) + `"b"]}`, `{"producers":[` + strings.Repeat(`{"topics":["x"],"tombstones":[]},`, 20_000) + `{}]}`, `{}`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			faulty := liar(t, map[string]string{"/topics": tt.topics, "/nodes": tt.nodes, "/info": tt.info, "/stats": tt.info, "/cluster": tt.info, "/ping": "OK"})
			in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{working, faulty} })
			in.await("/api/topics/t/c", "the channel", func(a reply) bool { return a.status == 200 })
			in.await("/api/nodes/"+node.HTTP, "the nsqd", has(`"topic_name":"t"`))
			for _, path := range []string{"/api/topics", "/api/topics?inactive=true", "/api/topics?detail=1", "/api/nodes", "/api/counter",
				"/api/overview", "/api/cluster", "/", "/topics", "/topics/t", "/nodes", "/cluster", "/lookup"} {
				if got := in.get(path); got.status != 200 || strings.Contains(got.body, "<script>alert") {
					t.Errorf("%s returns %d %.300s, want 200 with escaped names", path, got.status, got.body)
				}
			}
		})
	}
}

// Malformed statistics from one nsqd do not affect those of another.
func TestMalformedNSQDStatisticsAreTolerated(t *testing.T) {
	node := nsqdtest.Start(t)
	node.Publish("t", "1")
	polled := func(n *clusterinfo.Node) bool { return n != nil && (!n.StatsAt.IsZero() || n.Err != nil) }
	for _, stats := range []string{
		`{"topics":[null,{"topic_name":"t","channels":[null,{"channel_name":"c","clients":[null],"depth":-5}],"message_count":-1,"e2e_processing_latency":{"percentiles":[null,{}]}}]}`,
		`{"topics":[{"topic_name":"t"},{"topic_name":"t"}],"memory":null,"producers":[null]}`,
		`{"topics":"t"}`, `[]`, `null`, ``, `{"start_time":"x"}`,
	} {
		faulty := liar(t, map[string]string{"/stats": stats, "/ping": "OK", "/info": `{"version":"1.3.0","broadcast_address":"x","http_port":1,"tcp_port":1}`})
		in := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{node.HTTP, faulty} })
		in.await("/api/nodes", "both nsqds", func(a reply) bool {
			nodes, _ := a.JSON["nodes"].([]any)
			return len(nodes) == 2 && polled(in.monitor.view().Node(node.HTTP)) && polled(in.monitor.view().Node(faulty))
		})
		for _, path := range []string{"/api/topics/t", "/api/topics/t/c", "/api/nodes/" + faulty, "/api/counter", "/api/overview", "/topics/t", "/nodes/" + faulty} {
			if path == "/api/nodes/"+faulty && !strings.HasPrefix(stats, `{"topics":[`) {
				in.wantStatus(http.StatusBadGateway, path)
			} else if got := in.get(path); got.status != 200 && got.status != 404 {
				t.Errorf("%s with %s returns %d %.300s, want 200 or 404", path, stats, got.status, got.body)
			}
		}
		if got := in.get("/api/topics/t"); !strings.Contains(got.body, node.HTTP) {
			t.Errorf("with %s the topic lacks the working nsqd: %s", stats, got.body)
		}
	}
}

func TestGraphiteIsQueriedAndProxied(t *testing.T) {
	answers := make(chan string, 1)
	asked := make(chan *http.Request, 1)
	graphite := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked <- r
		w.Header().Set("Set-Cookie", "a=b")
		fmt.Fprint(w, <-answers)
	}))
	defer graphite.Close()
	in := start(t, func(o *Options) {
		o.NSQDHTTPAddresses, o.GraphiteURL, o.ProxyGraphite = []string{"127.0.0.1:1"}, strings.Replace(graphite.URL, "//", "//g:pw@", 1)+"/g", true
	})
	for _, tt := range []struct {
		answer string
		status int
		rate   any
	}{
		{`[{"target":"x","datapoints":[[74.0,1],[3,2]]}]`, 200, "1.23"},
		{`[{"datapoints":[[-1,1]]}]`, 200, "N/A"},
		{`[{"datapoints":[[null,1]]}]`, 200, "N/A"},
		{`[{"datapoints":[[]]}]`, 200, "N/A"},
		{`[{"datapoints":[]}]`, 200, "N/A"},
		{`[]`, 200, "N/A"},
		{`null`, 200, "N/A"},
		{`oops`, 500, nil},
	} {
		answers <- tt.answer
		got := in.get("/api/graphite?metric=rate&target=a%20b")
		if r := <-asked; r.URL.Path != "/g/render" || r.URL.RawQuery != "format=json&from=-120sec&target=a+b&until=-60sec" {
			t.Errorf("Graphite received %s, want /g/render for the last complete interval", r.URL)
		}
		if got.status != tt.status || got.JSON["rate"] != tt.rate {
			t.Errorf("Graphite returns %s: %d %s, want %d with rate %v", tt.answer, got.status, got.body, tt.status, tt.rate)
		}
	}
	answers <- "<script>picture</script>"
	got := in.ask("GET", "/render?target=x&width=10", "", withPassword("user", "secret"), as("user"))
	r := <-asked
	if user, password, _ := r.BasicAuth(); user != "g" || password != "pw" || r.URL.RequestURI() != "/g/render?target=x&width=10" || r.Header.Get("X-Forwarded-User") != "" {
		t.Errorf("Graphite received %s as %s:%s with %v, want only the credentials of its URL", r.URL, user, password, r.Header)
	}
	if got.body != "<script>picture</script>" || got.header.Get("Set-Cookie") != "" || !strings.Contains(got.header.Get("Content-Security-Policy"), "sandbox") {
		t.Errorf("the proxy returns %v %s, want the body in a sandbox and no cookie", got.header, got.body)
	}
	graphite.Close()
	if got := in.get("/render?target=x"); got.status != 502 {
		t.Errorf("/render without Graphite returns %d %s, want 502", got.status, got.body)
	}
	if got := in.get("/api/graphite?metric=rate&target=x"); got.status != 500 || got.JSON["message"] != "INTERNAL_ERROR" {
		t.Errorf("a rate without Graphite returns %d %s, want 500", got.status, got.body)
	}
}

func TestPeekTakesNoMessagesFromOtherChannels(t *testing.T) {
	a, b := nsqdtest.Start(t), nsqdtest.Start(t)
	a.Publish("t", "before")
	a.Post("/channel/create?topic=t&channel=c", "")
	b.Publish("t", "waits for the first channel")
	in := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{a.HTTP, b.HTTP, nsqtest.FreeAddress(t)} })
	in.await("/api/topics/t", "both nsqds", func(r reply) bool {
		nodes, _ := r.JSON["nodes"].([]any)
		return len(nodes) == 2
	})
	done := make(chan reply, 1)
	go func() { done <- in.get("/api/topics/t/peek?n=3&wait=30s") }()
	published := int64(1)
	for got := (reply{}); ; {
		a.Publish("t", fmt.Sprintf("message %d", published)) // until the peek has received three
		published++
		select {
		case got = <-done:
		case <-time.After(20 * time.Millisecond):
			continue
		}
		messages, _ := got.JSON["messages"].([]any)
		if got.status != 200 || len(messages) != 3 {
			t.Fatalf("%d %s, want three messages", got.status, got.body)
		}
		first := messages[0].(map[string]any)
		if !strings.HasPrefix(first["body"].(string), "message ") || first["node"] != a.HTTP || first["size"].(float64) < 9 || len(first["id"].(string)) != 16 {
			t.Errorf("the first message is %v, want one published to %s during the peek", first, a.HTTP)
		}
		if !strings.Contains(got.JSON["message"].(string), "nsqd "+b.HTTP+": the topic has no channel on this nsqd") {
			t.Errorf("message %q, want a warning that the nsqd without a channel was skipped", got.JSON["message"])
		}
		break
	}
	a.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == published && c.InFlight == 0 })
	b.Post("/channel/create?topic=t&channel=c", "")
	b.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
	in.await("/api/topics/t", "the removal of the peek's channel", func(r reply) bool { return !strings.Contains(r.body, "nsqadmin-peek") })
}

func TestDisableMessageViewRejectsPeeks(t *testing.T) {
	node := nsqdtest.Start(t)
	node.Publish("t", "1")
	in := start(t, func(o *Options) { o.NSQDHTTPAddresses, o.DisableMessageView = []string{node.HTTP}, true })
	if got := in.get("/api/topics/t/peek"); got.status != 403 || got.JSON["message"] != "MESSAGE_VIEW_DISABLED" {
		t.Errorf("got %d %s, want 403 MESSAGE_VIEW_DISABLED", got.status, got.body)
	}
}

// As in upstream NSQ, a channel may be named peek.
func TestChannelNamedPeekIsShown(t *testing.T) {
	node := nsqdtest.Start(t)
	node.Publish("t", "1")
	node.Post("/channel/create?topic=t&channel=peek", "")
	in := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{node.HTTP} })
	in.await("/api/topics/t/peek", "the channel", has(`"channel_name":"peek"`))
	if got := in.get("/api/topics/t/peek?n=1&wait=10ms"); !strings.Contains(got.body, `"messages":`) {
		t.Errorf("with the parameter n: %s, want a list of messages", got.body)
	}
}

func TestDetailedTopicListFiltersSortsAndPages(t *testing.T) {
	s := &api{recorder: &recorder{history: series.NewHistory()}}
	view := &clusterinfo.View{Topics: []*clusterinfo.Topic{
		{Name: "alpha", Depth: 1001, MessageCount: 10, Nodes: make([]*clusterinfo.TopicOnNode, 1)},
		{Name: "Beta", Depth: 1000, MessageCount: 30, Clients: 2, Nodes: make([]*clusterinfo.TopicOnNode, 2)},
		{Name: "gamma", Channels: []*clusterinfo.Channel{{Name: "c", Depth: 1009}}, Paused: true, Nodes: make([]*clusterinfo.TopicOnNode, 1)},
		{Name: "tmp#ephemeral", MessageCount: 20},
	}}
	tests := []struct {
		query, want string
		total       int
		cursor      string
	}{
		{"", "alpha Beta gamma tmp#ephemeral", 4, ""},
		{"sort=-name", "tmp#ephemeral gamma Beta alpha", 4, ""},
		{"sort=messages", "Beta tmp#ephemeral alpha gamma", 4, ""},
		{"sort=-messages", "gamma alpha tmp#ephemeral Beta", 4, ""},
		{"sort=backlog", "gamma alpha Beta tmp#ephemeral", 4, ""}, // 1009, 1001, 1000, 0
		{"q=BET", "Beta", 1, ""},
		{"q=/^(alp|gam)/", "alpha gamma", 2, ""},
		{"filter=backlog", "alpha gamma", 2, ""},
		{"filter=no_consumer", "alpha gamma", 2, ""},
		{"filter=paused", "gamma", 1, ""},
		{"filter=inactive", "tmp#ephemeral", 1, ""},
		{"filter=ephemeral", "tmp#ephemeral", 1, ""},
		{"limit=3", "alpha Beta gamma", 4, "3"},
		{"limit=3&cursor=3", "tmp#ephemeral", 4, ""},
		{"limit=3&cursor=99", "", 4, ""},
	}
	for _, tt := range tests {
		r := httptest.NewRequest("GET", "/?"+tt.query, nil)
		answer, err := s.detailedTopics(view, "", r.URL.Query())
		if err != nil {
			t.Errorf("%s: %v", tt.query, err)
			continue
		}
		list := answer.(struct {
			Topics  []*topicDetail `json:"topics"`
			Total   int            `json:"total"`
			Cursor  string         `json:"cursor,omitempty"`
			Message string         `json:"message"`
		})
		var names []string
		for _, row := range list.Topics {
			names = append(names, row.TopicName)
		}
		if got := strings.Join(names, " "); got != tt.want || list.Total != tt.total || list.Cursor != tt.cursor {
			t.Errorf("%s: %s of %d, cursor %q, want %s of %d, cursor %q", tt.query, got, list.Total, list.Cursor, tt.want, tt.total, tt.cursor)
		}
	}
}

func TestPercentilesAreMergedAcrossNSQDs(t *testing.T) {
	l := newLatency(&clusterinfo.LatencyStats{Count: 3, Percentiles: []map[string]float64{{"quantile": 0.99, "value": 100}, {"quantile": 0.95, "value": 50}}})
	l.add(&clusterinfo.LatencyStats{Count: 1, Percentiles: []map[string]float64{{"quantile": 0.99, "value": 20}}})
	l.add(nil)
	p := l.Percentiles[0]
	if l.Count != 4 || len(l.Percentiles) != 2 || p["value"] != 100 || p["max"] != 100 || p["min"] != 20 || p["average"] != 80 || p["count"] != 4 {
		t.Errorf("count %d, percentiles %v; want 4, and a p99 with min 20, average 80 and max 100", l.Count, l.Percentiles)
	}
}
