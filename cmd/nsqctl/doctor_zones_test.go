package main

import (
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
)

func TestDoctorNamesAPrimaryAndReplicaInOneZone(t *testing.T) {
	for name, tt := range map[string]struct {
		places string                  // REGION/ZONE of the primary a, its replica b, and c
		change func(*clusterinfo.Node) // of c
		want   string                  // the shared location
	}{
		"no zones":                     {places: "/ / /"},
		"one zone":                     {places: "/x /x /x"},
		"separate zones":               {places: "/x /y /z"},
		"only another nsqd has one":    {places: "/ / /y"},
		"the other nsqd has none":      {places: "/x /x /"},
		"the replica has none":         {places: "/x / /y"},
		"one region":                   {places: "eu/x eu/y eu/z"},
		"a zone name in two regions":   {places: "eu/x us/x eu/y"},
		"shared zone":                  {places: "/x /x /y", want: "zone x"},
		"shared region":                {places: "eu/x eu/y us/x", want: "region eu"},
		"regions without zones":        {places: "eu/ eu/ us/", want: "region eu"},
		"the other nsqd is down":       {places: "/x /x /y", change: func(n *clusterinfo.Node) { n.State = clusterinfo.Down }},
		"the other nsqd is draining":   {places: "/x /x /y", change: func(n *clusterinfo.Node) { n.State = clusterinfo.Draining }},
		"the other nsqd is upstream's": {places: "/x /x /y", change: func(n *clusterinfo.Node) { n.Copies = nil }},
		"the other nsqd has opted out": {places: "/x /x /y", change: func(n *clusterinfo.Node) { n.Copies.StoresNone = true }},
	} {
		nodes := placedNSQDs(tt.places)
		if tt.change != nil {
			tt.change(nodes[2])
		}

		var d doctor
		d.checkZones(clusterinfo.NewView(time.Now(), nil, nodes))
		var got, want string
		for _, f := range d.findings {
			got += f.Result + " " + f.Subject + ": " + f.Text
		}
		if tt.want != "" {
			want = "warn nsqd a: it and its replica, nsqd b, are both in " + tt.want + ", although nsqd c is outside it"
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// placedNSQDs returns a primary a, its replica b, and c, each in its own failure domain. places has their REGION/ZONE.
func placedNSQDs(places string) (nodes []*clusterinfo.Node) {
	for i, place := range strings.Fields(places) {
		id := "abc"[i : i+1]
		n := &clusterinfo.Node{Address: id, State: clusterinfo.Up, Stats: new(clusterinfo.NodeStats)}
		n.Copies = &cluster.Copies{ID: id, FailureDomain: id}
		n.TopologyRegion, n.TopologyZone, _ = strings.Cut(place, "/")
		nodes = append(nodes, n)
	}
	nodes[0].Stats.Copies = &cluster.OwnCopies{Keeper: "b", KeeperID: "b", Complete: true}
	return nodes
}

func TestDoctorRespectsThePreferenceForTheOwnRegion(t *testing.T) {
	for places, want := range map[string]string{
		"eu/x eu/y us/x": "",
		"eu/x eu/x us/x": "",
		"eu/x us/x us/y": "",
		"eu/x eu/x eu/y": "it and its replica, nsqd b, are both in zone x, although nsqd c is outside it",
		"eu/x us/x eu/x": "it runs with --copies-prefer-own-region, but its replica, nsqd b, is in region us, although nsqd c is in region eu",
	} {
		nodes := placedNSQDs(places)
		nodes[0].Stats.Copies.PrefersOwnRegion = true
		var d doctor
		d.checkZones(clusterinfo.NewView(time.Now(), nil, nodes))
		got := ""
		for _, f := range d.findings {
			got += f.Text
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", places, got, want)
		}
	}
}
