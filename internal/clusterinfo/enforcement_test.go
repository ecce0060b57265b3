package clusterinfo

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/policy"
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
