package main

import (
	"testing"
	"time"

	"nsqraft/internal/cluster"
)

func TestCopyState(t *testing.T) {
	before := time.Now().Add(-90 * time.Second)
	for want, row := range map[string]replicaRow{
		"complete":                                        {Keeper: "k", Kept: cluster.Kept{Connected: true, Complete: true}},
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
}
