package main

import (
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
)

func TestBestCopyPrefersTheRegisteredReplica(t *testing.T) {
	rows := []replicaRow{
		{Kept: cluster.Kept{ID: "A", Epoch: 2, Messages: 1000, Heard: time.Now()}, Keeper: "b:4151", keeperID: "B"},
		{Kept: cluster.Kept{ID: "A", Epoch: 5, Messages: 10}, Keeper: "c:4151", keeperID: "C"},
		{Kept: cluster.Kept{ID: "A", Epoch: 5, Messages: 500}, Keeper: "d:4151"},
		{Kept: cluster.Kept{ID: "OTHER", Epoch: 9}, Keeper: "e:4151", keeperID: "E"},
	}
	for _, tt := range []struct {
		name       string
		registered replicaset.Member
		want       string
	}{
		{"the ID outranks the address", replicaset.Member{ID: "C", Address: "b:4151"}, "c:4151"},
		{"an older assignment has only an address", replicaset.Member{Address: "b:4151"}, "b:4151"},
		{"no record", replicaset.Member{}, "d:4151"},
		{"the registered replica has no copy", replicaset.Member{ID: "E", Address: "e:4151"}, "d:4151"},
	} {
		if got := bestCopy(rows, "A", tt.registered).Keeper; got != tt.want {
			t.Errorf("%s: chose %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestReplicaStateText(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		before := time.Now().Add(-90 * time.Second)
		for want, row := range map[string]replicaRow{
			"in sync":                                         {Keeper: "k", Kept: cluster.Kept{Connected: true, Complete: true}},
			"nobody would deliver them":                       {Keeper: "k", Kept: cluster.Kept{Connected: true, Complete: true, Problem: "nobody would deliver them"}},
			"syncing: its disk is full":                       {Keeper: "k", Kept: cluster.Kept{Connected: true, Problem: "its disk is full"}},
			"primary stopped gracefully 1m30s ago":            {Keeper: "k", Kept: cluster.Kept{Left: true, Heard: before}},
			"primary disconnected for 1m30s: another cluster": {Keeper: "k", Kept: cluster.Kept{Heard: before, Problem: "another cluster"}},
			"no replica: there is no other nsqd":              {Kept: cluster.Kept{Problem: "there is no other nsqd"}},
		} {
			if got := replicaState(row).Text; got != want {
				t.Errorf("%+v is %q, want %q", row, got, want)
			}
		}
	})
}
