package main

import (
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/version"
)

func TestTailKnowsWhichNSQDsGiveItTheBacklog(t *testing.T) {
	for _, tt := range []struct {
		version, channel string
		force, consumes  bool
	}{
		{version.Version, "", false, false},
		{version.Version, "", true, true},
		{version.Version, "billing", true, false},
		{version.Version, "tail004711#ephemeral", true, true},
		{"1.3.0+raft.0.12.0", "", false, true},
		{"1.3.0", "", false, true},
		{"1.4.0", "", false, true},
		{"1.3.0", "billing", false, false},
	} {
		on := &clusterinfo.TopicOnNode{
			Node:  &clusterinfo.Node{Producer: clusterinfo.Producer{Version: tt.version}, Stats: &clusterinfo.NodeStats{}},
			Stats: &clusterinfo.TopicStats{Depth: 3},
		}
		if tt.channel != "" {
			on.Stats.Channels = []*clusterinfo.ChannelStats{{Name: tt.channel}}
		}
		waiting, first := consumedOn(&clusterinfo.Topic{Nodes: []*clusterinfo.TopicOnNode{on}}, tt.force)
		if first != tt.consumes || (waiting == 3) != tt.consumes {
			t.Errorf("%+v: got %d messages and %v", tt, waiting, first)
		}
	}
}
