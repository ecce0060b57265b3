package web

import (
	"strings"
	"testing"
)

// The leader history is still shown while no nsqlookupd responds.
func TestClusterPageWhileNoLookupdResponds(t *testing.T) {
	f := deadFake()
	got := newSite(t, f, "").get("/cluster")
	got.want(t, 200, "None of the 3 nsqlookupds is reachable.", "Still works", "Consumers stay connected to their nsqds.", "Unavailable", "Lookups: consumers cannot discover nsqds",
		"Restart: n1:4161, n2:4161 and n3:4161", "Committing changes requires a quorum", "Leader history", "n2 leads, term 7")
	if !strings.Contains(got.body, `class="lane"`) {
		t.Error("the page has no leader lanes")
	}
	f.leaders = nil
	if got := newSite(t, f, "").get("/cluster").text(); strings.Contains(got, "Leader history") || strings.Contains(got, "quorum") {
		t.Errorf("the page mentions leaders or a quorum although no leader was ever seen:\n%s", got)
	}
	f.v.Lookupds = f.v.Lookupds[:1]
	newSite(t, f, "").get("/cluster").want(t, 200, "The nsqlookupd is unreachable.")
	one := upstreamFake()
	one.v.Lookupds = one.v.Lookupds[:1]
	newSite(t, one, "").get("/cluster").want(t, 200, "The nsqlookupd is not replicated.")
}

func TestClusterPageWithoutAQuorum(t *testing.T) {
	s := newSite(t, leaderlessFake(), "")
	s.get("/cluster").want(t, 200, "If a majority of the disks is permanently lost", "nsqctl cluster recover forces a new cluster from the most up-to-date member", "Can lose 0 more")
	s.get("/").want(t, 200, "nsqlookupds up 1 of 3 no leader")
	newSite(t, healthyFake(), "").get("/").want(t, 200, "nsqlookupds up 3 of 3 can lose 1 member")
}
