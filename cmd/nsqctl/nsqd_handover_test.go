package main

import (
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
)

func TestHandOverResultComesFromTheReplicaAndTheRegistry(t *testing.T) {
	leaving := &clusterinfo.Node{Address: "a:4151", Copies: &cluster.Copies{ID: "A"}}
	record := func(imported, replicated bool) []cluster.Copy {
		return []cluster.Copy{{ID: "A", NSQD: "a:4151", Keeper: "b:4151", Taken: true, HandedOver: true, Completeness: "complete", Messages: 5, Imported: imported, Replicated: replicated}}
	}
	absent := []cluster.Absence{{ID: "A", NSQD: "a:4151", Since: time.Now()}}
	for name, tt := range map[string]struct {
		registry   *clusterinfo.Cluster
		kept, left int
		want       string
		fails      bool
	}{
		"replicated":            {&clusterinfo.Cluster{Taken: record(true, true)}, 0, 5, "b:4151 has taken over 5 messages", false},
		"not replicated":        {&clusterinfo.Cluster{Taken: record(true, false)}, 0, 5, "only this one copy", false},
		"the import is blocked": {&clusterinfo.Cluster{Taken: record(false, false)}, 3, 5, "has not taken over 3 messages", true},
		"no confirmation":       {&clusterinfo.Cluster{Taken: record(false, false)}, 0, 5, "has not confirmed", true},
		"no replica":            {&clusterinfo.Cluster{Absent: absent}, 0, 5, "the hand-over failed", true},
		"consumers finished":    {new(clusterinfo.Cluster), 0, 5, "no messages were left", false},
		"upstream nsqlookupd":   {nil, 0, 5, "is unknown", true},
	} {
		replica := &clusterinfo.Node{Address: "b:4151", State: clusterinfo.Up, Stats: &clusterinfo.NodeStats{Copies: new(cluster.OwnCopies)},
			Copies: &cluster.Copies{Kept: []cluster.Kept{{ID: "A", Owner: "a:4151", Messages: tt.kept}}}}
		v := &clusterinfo.View{Lookupds: []*clusterinfo.Lookupd{{State: clusterinfo.Up, Cluster: tt.registry}}, Nodes: []*clusterinfo.Node{replica}}
		r := handOverResultOf(v, leaving, int64(tt.left))
		if r.err != nil {
			r.text = r.err.Error()
		}
		if (r.err != nil) != tt.fails || !strings.Contains(r.text, tt.want) {
			t.Errorf("%s: the result is %+v, want %q and failure %v", name, r, tt.want, tt.fails)
		}
	}
}
