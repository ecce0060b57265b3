package clusterinfo

import (
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
)

func TestViewOfOneNSQDHasOnlyItsOwnMessages(t *testing.T) {
	now := time.Unix(1e9, 0)
	holding := func(depth int64) *NodeStats { return &NodeStats{Topics: []*TopicStats{{Name: "t", Depth: depth}}} }
	lookupd := &Lookupd{State: Up, Topics: []string{"registered"}, Cluster: &Cluster{Taken: []cluster.Copy{{NSQD: "failed-over"}}}}
	v := NewView(now, []*Lookupd{lookupd}, []*Node{
		{Address: "a", State: Up, Stats: holding(1)},
		{Address: "b", State: Up, Stats: holding(2)},
		{Address: "failed-over", State: Down, GoneSince: now, Stats: holding(4)},
	})

	if got := v.OnNode(v.Node("b")).Topics; len(got) != 1 || got[0].Depth != 2 {
		t.Errorf("b has the topics %+v, want one with depth 2", got)
	}
	if got := v.OnNode(v.Node("failed-over")).Topics; len(got) != 0 {
		t.Errorf("the nsqd has %d topics after its failover", len(got))
	}
}
