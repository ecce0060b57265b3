package api_test

import (
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

// stubLookupd returns the address of an nsqlookupd that lists topic t on the nsqds at the HTTP addresses.
func stubLookupd(t *testing.T, nsqds ...string) string {
	var producers []string
	for _, address := range nsqds {
		host, port, _ := strings.Cut(address, ":")
		producers = append(producers, `{"hostname":"h","broadcast_address":"`+host+`","tcp_port":`+port+`,"http_port":`+port+
			`,"version":"1.3.0","topology_zone":"z1","topology_region":"r1","topics":["t"],"tombstones":[false]}`)
	}
	return testkit.StubDaemon(t, map[string]string{
		"/topics": `{"topics":["t"]}`, "/channels": `{"channels":["c"]}`, "/info": `{"version":"1.3.0"}`, "/ping": "OK",
		"/nodes": `{"producers":[` + strings.Join(producers, ",") + `]}`,
	})
}

func TestStatisticsOfUnreadableNSQDsAreAnError(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		unreadable := nsqtest.FreeAddress(t)
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = []string{stubLookupd(t, unreadable)} })
		in.Await("/api/nodes", "the failure", testkit.Contains(`"error"`))
		in.WantStatus(http.StatusBadGateway, "/api/topics/t", "/api/topics/t/c", "/api/nodes/"+unreadable, "/api/counter")
		in.WantStatus(http.StatusOK, "/api/topics", "/api/nodes", "/topics/t")

		direct := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{unreadable} })
		direct.WantStatus(http.StatusBadGateway, "/api/topics", "/api/topics/t", "/api/topics/t/c", "/api/nodes", "/api/nodes/"+unreadable, "/api/counter")
	})
}

func TestStatisticsNeedOneNSQDThatHasResponded(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		node, unreadable := nsqdtest.Start(t), nsqtest.FreeAddress(t)
		node.Publish("t", "1")
		node.Post("/channel/create?topic=t&channel=c", "")
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = []string{stubLookupd(t, node.HTTP, unreadable)} })
		in.Await("/api/topics/t/c", "the message", testkit.Contains(`"depth":1`))
		node.Close()
		in.Await("/api/topics/t", "the age of the statistics", testkit.Contains("statistics are"))
		in.WantStatus(http.StatusOK, "/api/topics/t", "/api/topics/t/c", "/api/nodes/"+node.HTTP, "/api/counter")
		in.WantStatus(http.StatusBadGateway, "/api/nodes/"+unreadable)
	})
}

func TestAPIReportsTheTopologyOfDeliveries(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		node := testkit.StubDaemon(t, map[string]string{"/stats": `{"version":"1.3.0","health":"OK","topics":[{"topic_name":"t","channels":[{"channel_name":"c",
		"zone_local_msg_count":1,"region_local_msg_count":2,"global_msg_count":4,"clients":[{"hostname":"worker","topology_zone":"z2"}]}]}]}`})
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = []string{stubLookupd(t, node)} })
		channel := in.Await("/api/topics/t/c", "the consumer", testkit.Contains("worker")).JSON
		onNode, client := channel["nodes"].([]any)[0].(map[string]any), channel["clients"].([]any)[0].(map[string]any)
		if channel["delivery_msg_count"] != 7.0 || onNode["delivery_msg_count"] != 7.0 {
			t.Errorf("delivery_msg_count is %v in total and %v on the nsqd, want 7", channel["delivery_msg_count"], onNode["delivery_msg_count"])
		}
		if client["node_topology_zone"] != "z1" || client["node_topology_region"] != "r1" || client["topology_zone"] != "z2" {
			t.Errorf("the client is %v, want zone z2 on an nsqd in z1 and r1", client)
		}
		if got := in.Get("/api/topics/t").JSON["delivery_msg_count"]; got != 0.0 {
			t.Errorf("the topic's delivery_msg_count is %v, want 0 as in upstream NSQ", got)
		}
	})
}
