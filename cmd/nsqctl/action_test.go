package main

import (
	"slices"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

// An nsqd that hangs does not say which channels it has. One that it may have is asked for there,
// so that nobody reads "done" of a channel that goes on.
func TestChannelsAreSoughtOnNsqdsThatHang(t *testing.T) {
	up := &clusterinfo.Node{Producer: clusterinfo.Producer{BroadcastAddress: "a", HTTPPort: 1}, Address: "a:1", State: clusterinfo.Up}
	other := &clusterinfo.Node{Address: "b:1", State: clusterinfo.Up}
	hung := &clusterinfo.Node{Address: "c:1", State: clusterinfo.Down}
	topic := &clusterinfo.Topic{Name: "orders", Nodes: []*clusterinfo.TopicOnNode{{Node: up}, {Node: other}, {Node: hung}}}
	channel := &clusterinfo.Channel{Topic: "orders", Name: "billing", Nodes: []*clusterinfo.ChannelOnNode{{Node: up}}}
	if got := channelObject(pauseAction, topic, channel).Nodes; !slices.Equal(got, []string{"a:1", "c:1"}) {
		t.Errorf("billing is paused on %v", got)
	}
}
