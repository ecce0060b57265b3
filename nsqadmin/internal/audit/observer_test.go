package audit

import (
	"errors"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

func TestObserverRecordsStateChanges(t *testing.T) {
	const up, suspect, down, draining = clusterinfo.Up, clusterinfo.Suspect, clusterinfo.Down, clusterinfo.Draining
	node := func(address string, state clusterinfo.State) *clusterinfo.Node {
		n := &clusterinfo.Node{Address: address, State: state}
		if state == down {
			n.Err = errors.New("connection refused")
		}
		return n
	}
	lookupd := func(id, hash string, applied uint64, state clusterinfo.State) *clusterinfo.Lookupd {
		return &clusterinfo.Lookupd{Address: id, State: state, Cluster: &clusterinfo.Cluster{NodeID: id, RegistryHash: hash, AppliedIndex: applied}}
	}
	tests := []struct {
		name  string
		views []*clusterinfo.View
		want  []string
	}{
		{"nothing", []*clusterinfo.View{{Nodes: []*clusterinfo.Node{node("a", up)}}, {Nodes: []*clusterinfo.Node{node("a", up)}}}, nil},
		{"slow once", []*clusterinfo.View{{Nodes: []*clusterinfo.Node{node("a", up)}}, {Nodes: []*clusterinfo.Node{node("a", suspect)}}, {Nodes: []*clusterinfo.Node{node("a", up)}}}, nil},
		{"down and up", []*clusterinfo.View{{Nodes: []*clusterinfo.Node{node("a", up)}}, {Nodes: []*clusterinfo.Node{node("a", suspect)}}, {Nodes: []*clusterinfo.Node{node("a", down)}}, {Nodes: []*clusterinfo.Node{node("a", up)}}},
			[]string{"nsqd a is unreachable: connection refused", "nsqd a is reachable again"}},
		{"an nsqd is added", []*clusterinfo.View{{Nodes: []*clusterinfo.Node{node("a", up)}}, {Nodes: []*clusterinfo.Node{node("a", up), node("b", clusterinfo.Unknown)}}, {Nodes: []*clusterinfo.Node{node("a", up), node("b", up)}}},
			[]string{"nsqd b was discovered"}},
		{"an nsqd is removed", []*clusterinfo.View{{Nodes: []*clusterinfo.Node{node("a", up), node("b", up)}}, {Nodes: []*clusterinfo.Node{node("a", up)}}},
			[]string{"nsqd b is unreachable and no longer registered with any nsqlookupd"}},
		{"a drain", []*clusterinfo.View{{Nodes: []*clusterinfo.Node{node("a", up)}}, {Nodes: []*clusterinfo.Node{node("a", draining)}}, {Nodes: []*clusterinfo.Node{node("a", draining)}}},
			[]string{"nsqd a is draining and rejects publishes"}},
		{"registries that differ", []*clusterinfo.View{
			{Lookupds: []*clusterinfo.Lookupd{lookupd("n1", "x", 7, up), lookupd("n2", "x", 7, up)}},
			{Lookupds: []*clusterinfo.Lookupd{lookupd("n1", "y", 8, up), lookupd("n2", "x", 7, up)}}, // behind
			{Lookupds: []*clusterinfo.Lookupd{lookupd("n1", "y", 8, up), lookupd("n2", "z", 8, up)}},
			{Lookupds: []*clusterinfo.Lookupd{lookupd("n1", "y", 8, up), lookupd("n2", "z", 8, up)}},
			{Lookupds: []*clusterinfo.Lookupd{lookupd("n1", "y", 8, up), lookupd("n2", "z", 8, up)}},
		}, []string{"n1 and n2 hold different registries at index 8"}},
		{"a single difference is ignored", []*clusterinfo.View{
			{Lookupds: []*clusterinfo.Lookupd{lookupd("n1", "y", 8, up), lookupd("n2", "z", 8, up)}},
			{Lookupds: []*clusterinfo.Lookupd{lookupd("n1", "y", 8, up), lookupd("n2", "y", 8, up)}},
			{Lookupds: []*clusterinfo.Lookupd{lookupd("n1", "y", 9, up), lookupd("n2", "z", 9, up)}},
		}, nil},
	}
	for _, tt := range tests {
		a := NewLog(time.Now())
		w := NewObserver(a)
		for i, v := range tt.views {
			w.Observe(v, time.Unix(int64(i), 0))
		}
		var got []string
		for _, e := range a.Newest(100, nil) {
			got = append(got, e.Text)
		}
		slices.Reverse(got)
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}
