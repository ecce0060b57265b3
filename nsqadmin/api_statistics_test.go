package nsqadmin

import (
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// listing returns the address of an nsqlookupd that lists topic t on the nsqds at the HTTP addresses.
func listing(t *testing.T, nsqds ...string) string {
	var producers []string
	for _, address := range nsqds {
		host, port, _ := strings.Cut(address, ":")
		producers = append(producers, `{"hostname":"h","broadcast_address":"`+host+`","tcp_port":`+port+`,"http_port":`+port+
			`,"version":"1.3.0","topology_zone":"z1","topology_region":"r1","topics":["t"],"tombstones":[false]}`)
	}
	return liar(t, map[string]string{
		"/topics": `{"topics":["t"]}`, "/channels": `{"channels":["c"]}`, "/info": `{"version":"1.3.0"}`, "/ping": "OK",
		"/nodes": `{"producers":[` + strings.Join(producers, ",") + `]}`,
	})
}

func (in *instance) wantStatus(status int, paths ...string) {
	in.t.Helper()
	for _, path := range paths {
		if got := in.get(path); got.status != status || status == http.StatusBadGateway && !strings.Contains(got.body, "UPSTREAM_ERROR: nsqd ") {
			in.t.Errorf("%s returns %d %s, want %d", path, got.status, got.body, status)
		}
	}
}

func TestStatisticsOfUnreadableNSQDsAreAnError(t *testing.T) {
	unreadable := nsqtest.FreeAddress(t)
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{listing(t, unreadable)} })
	in.await("/api/nodes", "the failure", has(`"error"`))
	in.wantStatus(http.StatusBadGateway, "/api/topics/t", "/api/topics/t/c", "/api/nodes/"+unreadable, "/api/counter")
	in.wantStatus(http.StatusOK, "/api/topics", "/api/nodes", "/topics/t")

	direct := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{unreadable} })
	direct.wantStatus(http.StatusBadGateway, "/api/topics", "/api/topics/t", "/api/topics/t/c", "/api/nodes", "/api/nodes/"+unreadable, "/api/counter")
}

func TestStatisticsNeedOneNSQDThatHasResponded(t *testing.T) {
	node, unreadable := nsqdtest.Start(t), nsqtest.FreeAddress(t)
	node.Publish("t", "1")
	node.Post("/channel/create?topic=t&channel=c", "")
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{listing(t, node.HTTP, unreadable)} })
	in.await("/api/topics/t/c", "the message", has(`"depth":1`))
	node.Close()
	in.await("/api/topics/t", "the age of the statistics", has("statistics are"))
	in.wantStatus(http.StatusOK, "/api/topics/t", "/api/topics/t/c", "/api/nodes/"+node.HTTP, "/api/counter")
	in.wantStatus(http.StatusBadGateway, "/api/nodes/"+unreadable)
}

func TestAPIReportsTheTopologyOfDeliveries(t *testing.T) {
	node := liar(t, map[string]string{"/stats": `{"version":"1.3.0","health":"OK","topics":[{"topic_name":"t","channels":[{"channel_name":"c",
		"zone_local_msg_count":1,"region_local_msg_count":2,"global_msg_count":4,"clients":[{"hostname":"worker","topology_zone":"z2"}]}]}]}`})
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{listing(t, node)} })
	channel := in.await("/api/topics/t/c", "the consumer", has("worker")).JSON
	onNode, client := channel["nodes"].([]any)[0].(map[string]any), channel["clients"].([]any)[0].(map[string]any)
	if channel["delivery_msg_count"] != 7.0 || onNode["delivery_msg_count"] != 7.0 {
		t.Errorf("delivery_msg_count is %v in total and %v on the nsqd, want 7", channel["delivery_msg_count"], onNode["delivery_msg_count"])
	}
	if client["node_topology_zone"] != "z1" || client["node_topology_region"] != "r1" || client["topology_zone"] != "z2" {
		t.Errorf("the client is %v, want zone z2 on an nsqd in z1 and r1", client)
	}
	if got := in.get("/api/topics/t").JSON["delivery_msg_count"]; got != 0.0 {
		t.Errorf("the topic's delivery_msg_count is %v, want 0 as in upstream NSQ", got)
	}
}
