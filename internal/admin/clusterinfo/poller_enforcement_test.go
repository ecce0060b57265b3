package clusterinfo

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
)

func TestPolicyStatusIsSummed(t *testing.T) {
	var nodes []*Node
	for _, status := range []string{
		`null`,
		`{"depth":3,"bytes":90,"dropped":{"total":5,"last_ts":1000,"since_ts":990,"burst":2},"expired":{"total":7,"last_ts":100,"since_ts":100,"burst":7}}`,
		`{"applied":{"topic":"t*","max_depth":4},"depth":4,"bytes":10,"full":true,"pending":2,"blocked":"full","blocked_since_ts":900,
		  "dropped":{"total":1,"last_ts":1010,"since_ts":1010,"burst":1},"expired":{"total":1,"last_ts":1000,"since_ts":1000,"burst":1}}`,
	} {
		stats := new(NodeStats)
		text := `{"topics":[{"topic_name":"t","policy":` + status + `,"channels":[{"channel_name":"c","depth":1,"policy":` + status + `}]}]}`
		if err := decodeStats(json.NewDecoder(strings.NewReader(text)), stats, false); err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, &Node{State: Up, Stats: stats})
	}
	want := &policy.Status{
		Applied: &policy.Policy{Selector: policy.Selector{Topic: "t*"}, MaxDepth: 4},
		Depth:   7, Bytes: 100, Full: true, Pending: 2, Blocked: "full", BlockedSince: 900,
		Dropped: policy.Counter{Total: 6, Last: 1010, Since: 990, Burst: 3},
		Expired: policy.Counter{Total: 8, Last: 1000, Since: 1000, Burst: 1},
	}
	for range 2 { // a View must not modify the stats
		topic := NewView(time.Time{}, nil, nodes).Topic("t")
		if !reflect.DeepEqual(topic.Policy, want) || !reflect.DeepEqual(topic.Channel("c").Policy, want) {
			t.Errorf("topic has %+v and channel has %+v, want %+v", topic.Policy, topic.Channel("c").Policy, want)
		}
	}
	if got := nodes[2].Stats.Left(); got != 3 {
		t.Errorf("Left() = %d, want 1 queued message and 2 pending dead letters", got)
	}
}

func TestPollerComparesPolicies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const first = `{"cluster_id":"c","revision":5,"policies":[{"topic":"t","exempt":true}]}`
		network := newFakeNet()
		network.daemons["l:4161"] = daemon{"/topics": `{"topics":[]}`, "/info": `{"version":"1"}`, "/policies": first,
			"/cluster": `{"cluster_id":"c","node_id":"n1","role":"leader","voters":1,"members":[{"id":"n1"}]}`,
			"/nodes":   `{"producers":[{"broadcast_address":"new","http_port":4151},{"broadcast_address":"old","http_port":4151}]}`}
		network.daemons["new:4151"] = daemon{"/stats": `{"topics":[]}`, "/policies": first}
		network.daemons["old:4151"] = daemon{"/stats": `{"topics":[]}`}
		p := poll(t, network, PollerOptions{Lookupds: []string{"l:4161"}})
		want := func(onNew EnforcementState) {
			t.Helper()
			time.Sleep(5 * time.Second)
			v := p.View()
			if v.Policies() == nil || v.Policies().Set.Resolve("t", "c") == nil {
				t.Fatalf("the View has the policies %+v", v.Policies())
			}
			if a, b := v.Node("new:4151").Enforcement, v.Node("old:4151").Enforcement; a.State != onNew || b.State != Unsupported {
				t.Errorf("got %+v and %+v, want %s and %s", a, b, onNew, Unsupported)
			}
		}
		want(Enforcing)
		if n := network.count("new:4151/policies"); n != 1 {
			t.Errorf("%d requests for unchanged policies, want 1", n)
		}
		second := strings.Replace(first, "5", "8", 1)
		network.set("l:4161", "/policies", second)
		want(Outdated)
		network.set("new:4151", "/policies", second)
		want(Enforcing)

		network.set("new:4151", "/stats", `{"topics":[{"topic_name":"t","policy":{"applied":{"topic":"t","exempt":true}}}]}`)
		network.set("l:4161", "/policies", `{"cluster_id":"rebuilt","revision":0,"policies":[]}`)
		time.Sleep(5 * time.Second)
		if a, b := p.View().Node("new:4151").Enforcement, p.View().Node("old:4151").Enforcement; a.State != OtherCluster || b.State != "" {
			t.Errorf("after a rebuild, got %+v and %+v, want %s and no state", a, b, OtherCluster)
		}
	})
}
