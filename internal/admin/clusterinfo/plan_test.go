package clusterinfo

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
)

func TestPlanSelectsTargetsAndCounts(t *testing.T) {
	orders := func(depth int64, channels ...*ChannelStats) *NodeStats {
		return &NodeStats{Topics: []*TopicStats{{Name: "orders", Depth: depth, Channels: channels}}}
	}
	v := NewView(time.Now(), []*Lookupd{{Address: "l:1", State: Up}}, []*Node{
		{Address: "a:1", State: Up, Stats: orders(1, &ChannelStats{Name: "billing", Depth: 10, InFlightCount: 2, ClientCount: 3})},
		{Address: "b:1", State: Up, Stats: orders(100, &ChannelStats{Name: "copied", Copied: true, TopicDepth: 100})},
		// A hung nsqd does not report its channels, so it must receive the actions on all of them.
		{Address: "c:1", State: Down, Producer: Producer{Topics: []ProducerTopic{{Topic: "orders"}}}},
		{Address: "d:1", State: Up, Stats: &NodeStats{UntrustedLookupds: []cluster.UntrustedLookupd{{Reason: "it is unauthenticated"}}}},
	})
	for _, tt := range []struct {
		action              Action
		nsqds               string
		messages, consumers int64
		keepsRegistry       bool
		warning             string
	}{
		{Action{Pause, "orders", "billing", nil}, "a:1 c:1", 12, 3, false, "nsqd d:1 ignores the registry's pauses"},
		{Action{Pause, "orders", "", []string{"a:1"}}, "a:1", 13, 3, true, ""},
		{Action{Empty, "orders", "", nil}, "a:1 b:1 c:1", 101, 0, false, "c:1 is unreachable and keeps its messages"},
		{Action{Empty, "orders", "copied", nil}, "b:1 c:1", 0, 0, false, "still keeps 100 messages"},
		{Action{Delete, "orders", "", nil}, "a:1 b:1 c:1", 113, 3, false, "c:1 is unreachable"},
		{Action{Delete, "orders", "", []string{"b:1"}}, "b:1", 100, 0, true, ""},
		{Action{Delete, "unknown", "", nil}, "", 0, 0, false, ""},
		{Action{Create, "orders", "", nil}, "", 0, 0, false, ""},
		{Action{Create, "orders", "new", nil}, "a:1 b:1 c:1", 0, 0, false, ""},
	} {
		p := v.Plan(tt.action)
		if strings.Join(p.Addresses(), " ") != tt.nsqds || p.Messages() != tt.messages || p.Consumers != tt.consumers || p.keepsRegistry != tt.keepsRegistry {
			t.Errorf("the plan is %+v, want %+v", p, tt)
		}
		if got := strings.Join(append(Warnings(p), Caveats(p)...), " "); !strings.Contains(got, tt.warning) || (tt.warning == "" && got != "") {
			t.Errorf("%v has the warnings %q, want %q", tt.action, got, tt.warning)
		}
	}
}

func TestPlanSkipsAnUnregisteredNSQDOfAnotherCluster(t *testing.T) {
	node := func(address string, gone time.Time, clusters ...string) *Node {
		return &Node{Address: address, State: Up, GoneSince: gone, Copies: &cluster.Copies{Clusters: clusters},
			Stats: &NodeStats{Topics: []*TopicStats{{Name: "orders", Depth: 1}}}}
	}
	now := time.Now()
	nodes := []*Node{
		node("other:1", now, "production"), node("own:1", now, "production", "test"),
		node("registered:1", time.Time{}, "production"), node("unknown:1", now),
	}
	for name, tt := range map[string]struct {
		lookupd State
		only    []string
		want    string
	}{
		"all nsqds":          {Up, nil, "own:1 registered:1 unknown:1"},
		"it is named":        {Up, []string{"other:1"}, "other:1"},
		"no member responds": {Down, nil, "other:1 own:1 registered:1 unknown:1"},
	} {
		v := NewView(now, []*Lookupd{{Address: "l:1", State: tt.lookupd, Cluster: &Cluster{ClusterID: "test"}}}, nodes)
		p := v.Plan(Action{Delete, "orders", "", tt.only})
		explained := strings.Contains(strings.Join(p.Caveats, " "), "other:1 is left unchanged")
		if got := strings.Join(p.Addresses(), " "); got != tt.want || explained == strings.Contains(got, "other:1") {
			t.Errorf("%s: the targets are %q and the caveats %q, want %q", name, got, p.Caveats, tt.want)
		}
	}
}

func TestChannelIsCreatedOnAllNSQDsIfTheRegistryIsInMemory(t *testing.T) {
	nodes := []*Node{
		{Address: "draining:1", State: Draining, Stats: &NodeStats{Topics: []*TopicStats{{Name: "orders"}}}},
		{Address: "down:1", State: Down},
		{Address: "unregistered:1", State: Up, GoneSince: time.Now()},
		{Address: "up:1", State: Up},
	}
	for _, tt := range []struct {
		role           string
		dataBytes      int64
		topic, channel string
		want           string
	}{
		{"alone", 0, "new", "c", "up:1"},
		{"alone", 0, "orders", "c", "draining:1"},
		{"alone", 0, "new", "c#ephemeral", ""},
		{"alone", 0, "new#ephemeral", "c", ""},
		{"alone", 4096, "new", "c", ""},
		{"leader", 0, "new", "c", ""},
	} {
		registry := &Cluster{Role: tt.role, Members: []*cluster.Member{{DataBytes: tt.dataBytes}}}
		v := NewView(time.Now(), []*Lookupd{{Address: "l:1", State: Up, Cluster: registry}}, nodes)
		p := v.Plan(Action{Create, tt.topic, tt.channel, nil})
		v.AddCreators(p)
		if got := strings.Join(p.Addresses(), " "); got != tt.want {
			t.Errorf("%+v: the targets are %q", tt, got)
		}
	}
}

func TestScopeDependsOnNSQDsButNotOnCounts(t *testing.T) {
	confirmed := Scope(&Plan{NSQDs: []Holding{{NSQD: "a:1", Messages: 1}}})
	for name, tt := range map[string]struct {
		plan Plan
		same bool
	}{
		"more messages":     {Plan{NSQDs: []Holding{{NSQD: "a:1", Messages: 2}}}, true},
		"only the copy":     {Plan{Copies: CopiesPreview{Primaries: []string{"a:1"}}}, true},
		"another nsqd":      {Plan{NSQDs: []Holding{{NSQD: "a:1"}, {NSQD: "b:1"}}}, false},
		"the nsqd has left": {Plan{}, false},
	} {
		if err := CheckScope(confirmed, &tt.plan); (err == nil) != tt.same {
			t.Errorf("%s: the error is %v, want acceptance: %t", name, err, tt.same)
		}
	}
}

func TestSummarizeCountsOmittedWarnings(t *testing.T) {
	var warnings []string
	for i := range 24 {
		warnings = append(warnings, fmt.Sprint(i/2))
	}
	if got, want := Summarize(warnings), append(strings.Fields("0 1 2 3 4 5 6 7 8 9"), "Omitted 2 more warnings."); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
