package overlay_test

import (
	"net/http"
	"testing"
	"time"

	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func TestMembersWithEmptyDisksServeTheirOwnNSQDs(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		for _, id := range c.IDs {
			c.Kill(id)
		}
		for _, id := range []string{"n1", "n2"} {
			delete(c.Members, id)
			c.Start(id)
		}
		c.Members["n1"].NSQD("host", simcluster.UpstreamNSQD, "t a")
		used, unused := c.Members["n1"].API, c.Members["n2"].API
		used.WantHosts("t", "503")

		time.Sleep(replica.DefaultOptions().ServeStaleAfter)
		used.WantHostsFor(time.Second, "t", "host")
		used.WantHosts("unknown", "")
		unused.WantHosts("t", "503")
		if !used.Uncommitted() {
			t.Error("the response is not marked as uncommitted")
		}
		for request, want := range map[string]int{
			"GET /nodes":                          http.StatusOK,
			"GET /channels?topic=t":               http.StatusOK,
			"GET /lookup?topic=new&access=w":      http.StatusOK,
			"GET /lookup?topic=t&consistent=true": http.StatusServiceUnavailable,
			"GET /lookup?topic=t&max_stale=1h":    http.StatusServiceUnavailable,
			"GET /readyz":                         http.StatusServiceUnavailable,
		} {
			if got := testkit.Request(used, request).Code; got != want {
				t.Errorf("%s returned %d, want %d", request, got, want)
			}
		}

		// The third member has lost its disk too, so a new cluster forms without a gap in discovery.
		delete(c.Members, "n3")
		c.Start("n3")
		used.WantHostsFor(5*time.Second, "t", "host")
		unused.WantHosts("t", "host")
	})
}
