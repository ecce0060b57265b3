package backend

import (
	"slices"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/series"
)

// The audit log distinguishes requested elections from those that indicate a fault.
func TestLeadershipTransfersAreNotAProblem(t *testing.T) {
	start := time.Date(2026, 3, 14, 15, 9, 26, 0, time.UTC)
	for _, requested := range []bool{true, false} {
		rec := &recorder{history: series.NewHistory(), activity: audit.NewLog(start), silences: new(silences)}
		for i := range 7 {
			at := start.Add(time.Duration(i) * time.Minute)
			c := &clusterinfo.Cluster{ClusterID: "c1", NodeID: "n1", Role: "leader", Leader: "n1", Term: uint64(100 + i), Ready: true, Voters: 3, FailureTolerance: 1}
			for id, role := range map[string]string{"n1": "leader", "n2": "follower", "n3": "follower"} {
				c.Members = append(c.Members, &clusterinfo.Member{ID: id, Role: role, Voter: true, Healthy: true, Ready: true, UptimeSeconds: 3600})
			}
			v := &clusterinfo.View{At: at, Lookupds: []*clusterinfo.Lookupd{{Address: "n1:4161", State: clusterinfo.Up, AnsweredAt: at, Cluster: c}}}
			if requested {
				rec.activity.Add(&audit.Event{Event: cluster.Event{Kind: "action", Action: "transfer_leadership", At: at.Add(-time.Second)}})
			}
			got := slices.ContainsFunc(rec.Verdict(v).Problems, func(p Problem) bool { return p.Kind == "elections" })
			if want := !requested && i >= 5; got != want {
				t.Errorf("after %d elections (requested: %t): reported = %t, want %t", i, requested, got, want)
			}
		}
	}
}
