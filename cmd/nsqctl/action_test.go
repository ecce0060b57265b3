package main

import (
	"slices"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

// A hung nsqd does not report its channels. The action must be sent to it anyway, or nsqctl would
// report success while the channel is still active there.
func TestChannelActionsIncludeHungNSQDs(t *testing.T) {
	up := &clusterinfo.Node{Producer: clusterinfo.Producer{BroadcastAddress: "a", HTTPPort: 1}, Address: "a:1", State: clusterinfo.Up}
	other := &clusterinfo.Node{Address: "b:1", State: clusterinfo.Up}
	hung := &clusterinfo.Node{Address: "c:1", State: clusterinfo.Down}
	topic := &clusterinfo.Topic{Name: "orders", Nodes: []*clusterinfo.TopicOnNode{{Node: up}, {Node: other}, {Node: hung}}}
	channel := &clusterinfo.Channel{Topic: "orders", Name: "billing", Nodes: []*clusterinfo.ChannelOnNode{{Node: up, Stats: new(clusterinfo.ChannelStats)}}}
	if got := channelObject(pauseAction, topic, channel).Nodes; !slices.Equal(got, []string{"a:1", "c:1"}) {
		t.Errorf("billing is paused on %v, want a:1 and c:1", got)
	}
}
