package api

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/testkit"
)

// The criteria, strongest first, are the client's host (192.0.2.1 in httptest), its zone, its region,
// and whether the nsqd has the topic. Names joined by "|" may come in any order.
func TestPublisherLookupRanksNSQDsByDistanceAndTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		at := func(serial uint64, name, ip, zone, region string) {
			reg.Apply(t, fsm.OpenSession(serial, &fsmpb.Producer{BroadcastAddress: name, TcpPort: 4150, HttpPort: 4151, RemoteAddress: ip + ":50000", TopologyZone: zone, TopologyRegion: region}))
		}
		at(1, "far", "10.0.0.1", "z3", "r2")
		at(2, "region", "10.0.0.2", "z2", "r1")
		at(3, "zone", "10.0.0.3", "z1", "r1")
		at(4, "here", "192.0.2.1", "z3", "r2")
		at(5, "draining", "192.0.2.1", "z1", "r1")
		at(6, "hidden", "192.0.2.1", "z1", "r1")
		at(7, "silent", "192.0.2.1", "z1", "r1")
		at(8, "far-with-topic", "10.0.0.4", "", "")
		for _, m := range []*fsmpb.Mutation{
			fsm.SetState(5, cluster.Draining), fsm.Register(6, "t", ""), fsm.SetTombstone("t", "hidden:4151"), fsm.SetActive(7, false), fsm.Register(8, "t", "c"),
		} {
			reg.Apply(t, m)
		}
		_, h := newTestAPI(reg)
		for query, want := range map[string]string{
			"topic=t&access=w&topology_zone=z1&topology_region=r1": "here zone region far-with-topic far",
			"topic=t&access=w&topology_region=r2":                  "here far far-with-topic region|zone",
			"topic=new&access=w&topology_zone=z2":                  "here|hidden region far|zone|far-with-topic",
		} {
			var answer cluster.Lookup
			w := testkit.Request(h, "GET /lookup?"+query)
			if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != 200 {
				t.Fatalf("%s: %d %s, want 200 with JSON", query, w.Code, w.Body)
			}
			place := 0
			for _, equals := range strings.Fields(want) {
				for left := strings.Split(equals, "|"); len(left) > 0; place++ {
					if place == len(answer.Producers) {
						t.Fatalf("%s: %+v, want %s", query, answer.Producers, want)
					}
					name := answer.Producers[place].BroadcastAddress
					rest := strings.Fields(strings.Join(left, " "))
					kept := rest[:0]
					for _, other := range rest {
						if other != name {
							kept = append(kept, other)
						}
					}
					if len(kept) == len(left) {
						t.Fatalf("%s: %s is at position %d of %+v, want %s", query, name, place, answer.Producers, want)
					}
					left = kept
				}
			}
			if place != len(answer.Producers) {
				t.Errorf("%s: %+v, want %s", query, answer.Producers, want)
			}
		}
		for query, want := range map[string]string{"topic=t&access=x": "INVALID_ARG_ACCESS", "topic=not%20valid&access=w": "INVALID_ARG_TOPIC", "access=w": "MISSING_ARG_TOPIC"} {
			if w := testkit.Request(h, "GET /lookup?"+query); w.Code != 400 || !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s: %d %s, want %s", query, w.Code, w.Body, want)
			}
		}
	})
}
