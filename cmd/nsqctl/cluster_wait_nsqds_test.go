package main

import (
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
)

func TestGateRequiresTwoCopiesOfEveryMessage(t *testing.T) {
	t.Parallel()
	node := func(name, peer string) *clusterinfo.Node {
		own := &cluster.OwnCopies{ID: name, Keeper: peer + ":4151", KeeperID: peer, Complete: true}
		return &clusterinfo.Node{Address: name + ":4151", State: clusterinfo.Up, DiskFreeBytes: 200 << 20, Stats: &clusterinfo.NodeStats{Copies: own},
			Copies: &cluster.Copies{ID: name, Own: own, Kept: []cluster.Kept{{ID: peer, Owner: peer + ":4151", Connected: true, Complete: true}}}}
	}
	keep := func(k cluster.Kept) func(a, b *clusterinfo.Node) {
		return func(a, _ *clusterinfo.Node) { a.Copies.Kept = append(a.Copies.Kept, k) }
	}
	const unconfirmed = "replica b:4151 has not confirmed that it is in sync with nsqd a:4151"

	for name, tt := range map[string]struct {
		change func(a, b *clusterinfo.Node)
		nsqds  int
		want   string
	}{
		"in sync":           {func(_, _ *clusterinfo.Node) {}, 2, ""},
		"one is missing":    {func(_, _ *clusterinfo.Node) {}, 3, "2 of 3 nsqds"},
		"a further is down": {func(_, b *clusterinfo.Node) { b.State = clusterinfo.Down }, 1, "nsqd b:4151 is down"},
		"draining":          {func(_, b *clusterinfo.Node) { b.State = clusterinfo.Draining }, 2, "nsqd b:4151 is draining"},
		"stopping":          {func(a, _ *clusterinfo.Node) { a.Stats.Copies.Stopping = true }, 2, "nsqd a:4151 is stopping"},
		"full disk":         {func(_, b *clusterinfo.Node) { b.DiskFreeBytes = 0 }, 2, "nsqd b:4151 has only 0 B of free disk space"},
		"catching up":       {func(a, _ *clusterinfo.Node) { a.Stats.Copies.Complete = false }, 2, "nsqd a:4151 is not in sync: no replica has all messages yet"},
		"replica restarted": {func(_, b *clusterinfo.Node) { b.Copies.Kept[0].Connected = false }, 2, unconfirmed},
		"replica is silent": {func(_, b *clusterinfo.Node) { b.Copies = nil }, 2, unconfirmed},
		"replica is gone":   {func(a, _ *clusterinfo.Node) { a.Stats.Copies.KeeperID = "c" }, 2, unconfirmed},
		"failing over":      {keep(cluster.Kept{Owner: "c:4151", Importing: true}), 2, "nsqd a:4151 is still taking over the messages of c:4151"},
		"primary is absent": {keep(cluster.Kept{Owner: "c:4151", Messages: 5}), 2, "nsqd a:4151 stores 5 messages of c:4151, which is not connected to it"},
		"an empty old copy": {keep(cluster.Kept{Owner: "c:4151"}), 2, ""},
		"no replication":    {func(a, b *clusterinfo.Node) { a.Stats.Copies, a.Copies, b.Stats.Copies, b.Copies = nil, nil, nil, nil }, 2, ""},
	} {
		a, b := node("a", "b"), node("b", "a")
		tt.change(a, b)
		if got := redundancyLack(&clusterinfo.View{Nodes: []*clusterinfo.Node{a, b}}, tt.nsqds); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestGateNeitherAwaitsNorCountsALostNSQD(t *testing.T) {
	t.Parallel()
	v := &clusterinfo.View{Nodes: []*clusterinfo.Node{
		{Address: "a:4151", State: clusterinfo.Up, DiskFreeBytes: -1},
		{Address: "b:4151", State: clusterinfo.Suspect, Failover: new(cluster.Copy)},
		{Address: "c:4151", State: clusterinfo.Down, GoneSince: time.Now()},
	}}
	for nsqds, want := range map[int]string{1: "", 2: "1 of 2 nsqds"} {
		if got := redundancyLack(v, nsqds); got != want {
			t.Errorf("with --nsqds=%d: got %q, want %q", nsqds, got, want)
		}
	}
}
