package nsqadmin_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

// nsqadmin responds whatever an nsqlookupd returns, and still shows the data of a working one.
func TestMalformedLookupdResponsesAreTolerated(t *testing.T) {
	t.Parallel()
	// producer returns the JSON object of an nsqd without its closing brace.
	producer := func(address string) string {
		host, port, _ := strings.Cut(address, ":")
		return `{"remote_address":"r:1","hostname":"h","broadcast_address":"` + host + `","tcp_port":1,"http_port":` + port + `,"version":"1.3.0"`
	}
	const good = "GOOD" // stands for the producer of the working nsqd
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
			nsqtest.Simulate(t, func(t *testing.T) {
				node := nsqdtest.Start(t)
				node.Publish("t", "1")
				node.Post("/channel/create?topic=t&channel=c", "")
				working := testkit.StubDaemon(t, map[string]string{
					"/topics": `{"topics":["t"]}`, "/channels": `{"channels":["c"]}`, "/info": `{"version":"1.3.0"}`, "/ping": "OK",
					"/nodes": `{"producers":[` + producer(node.HTTP) + `,"topics":["t"],"tombstones":[false]}]}`,
				})
				nodes := strings.Replace(tt.nodes, good, producer(node.HTTP), 1)
				faulty := testkit.StubDaemon(t, map[string]string{"/topics": tt.topics, "/nodes": nodes, "/info": tt.info, "/stats": tt.info, "/cluster": tt.info, "/ping": "OK"})
				in := testkit.Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = []string{working, faulty} })
				in.Await("/api/topics/t/c", "the channel", func(a testkit.Response) bool { return a.Status == 200 })
				in.Await("/api/nodes/"+node.HTTP, "the nsqd", testkit.Contains(`"topic_name":"t"`))
				for _, path := range []string{"/api/topics", "/api/topics?inactive=true", "/api/topics?detail=1", "/api/nodes", "/api/counter",
					"/api/overview", "/api/cluster", "/", "/topics", "/topics/t", "/nodes", "/cluster", "/lookup"} {
					if got := in.Get(path); got.Status != 200 || strings.Contains(got.Body, "<script>alert") {
						t.Errorf("%s returns %d %.300s, want 200 with escaped names", path, got.Status, got.Body)
					}
				}
			})
		})
	}
}

// Malformed statistics from one nsqd do not affect those of another.
func TestMalformedNSQDStatisticsAreTolerated(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		node := nsqdtest.Start(t)
		node.Publish("t", "1")
		polled := func(n *clusterinfo.Node) bool { return n != nil && (!n.StatsAt.IsZero() || n.Err != nil) }
		for _, stats := range []string{
			`{"topics":[null,{"topic_name":"t","channels":[null,{"channel_name":"c","clients":[null],"depth":-5}],"message_count":-1,"e2e_processing_latency":{"percentiles":[null,{}]}}]}`,
			`{"topics":[{"topic_name":"t"},{"topic_name":"t"}],"memory":null,"producers":[null]}`,
			`{"topics":"t"}`, `[]`, `null`, ``, `{"start_time":"x"}`,
		} {
			faulty := testkit.StubDaemon(t, map[string]string{"/stats": stats, "/ping": "OK", "/info": `{"version":"1.3.0","broadcast_address":"x","http_port":1,"tcp_port":1}`})
			in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{node.HTTP, faulty} })
			in.Await("/api/nodes", "both nsqds", func(a testkit.Response) bool {
				nodes, _ := a.JSON["nodes"].([]any)
				return len(nodes) == 2 && polled(in.Backend().View().Node(node.HTTP)) && polled(in.Backend().View().Node(faulty))
			})
			for _, path := range []string{"/api/topics/t", "/api/topics/t/c", "/api/nodes/" + faulty, "/api/counter", "/api/overview", "/topics/t", "/nodes/" + faulty} {
				if path == "/api/nodes/"+faulty && !strings.HasPrefix(stats, `{"topics":[`) {
					in.WantStatus(http.StatusBadGateway, path)
				} else if got := in.Get(path); got.Status != 200 && got.Status != 404 {
					t.Errorf("%s with %s returns %d %.300s, want 200 or 404", path, stats, got.Status, got.Body)
				}
			}
			if got := in.Get("/api/topics/t"); !strings.Contains(got.Body, node.HTTP) {
				t.Errorf("with %s the topic lacks the working nsqd: %s", stats, got.Body)
			}
		}
	})
}

// A response that waited for the hung nsqd would take a minute.
func TestHungNSQDDelaysNoResponse(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		hung, err := nsqtest.Listen(t)("127.0.0.1:0") // accepts connections and never responds
		if err != nil {
			t.Fatal(err)
		}
		defer hung.Close()
		node := nsqdtest.Start(t)
		node.Publish("t", "1")
		node.Post("/channel/create?topic=t&channel=c", "")
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.NSQDHTTPAddresses = []string{node.HTTP, hung.Addr().String()}
			o.RequestTimeout = time.Minute
		})
		started := time.Now()
		in.Await("/api/topics/t/c", "the channel", func(a testkit.Response) bool { return a.Status == 200 })
		for _, path := range []string{"/api/topics", "/api/topics/t", "/api/topics/t/c", "/api/nodes",
			"/api/counter", "/api/overview", "/topics", "/topics/t", "/topics/t/c", "/nodes", "/nodes/" + hung.Addr().String(), "/"} {
			if got := in.Get(path); got.Status != 200 {
				t.Errorf("%s returns %d %s, want 200", path, got.Status, got.Body)
			}
		}
		in.WantStatus(http.StatusBadGateway, "/api/nodes/"+hung.Addr().String())
		if took := time.Since(started); took > 30*time.Second {
			t.Errorf("the requests took %v, want at most 30s", took)
		}
		in.Await("/api/topics/t", "a warning about the hung nsqd", testkit.Contains("WARNING: nsqd "+hung.Addr().String()))
	})
}
