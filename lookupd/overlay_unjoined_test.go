package lookupd

import (
	"net/http"
	"testing"
	"time"

	"nsqraft/lookupd/replica"
)

func TestMembersWithEmptyDisksServeTheirOwnNSQDs(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		for _, id := range c.ids {
			c.kill(id)
		}
		for _, id := range []string{"n1", "n2"} {
			delete(c.all, id)
			c.start(id)
		}
		c.all["n1"].nsqd(t, "host", stockNSQD, "t a")
		used, unused := c.all["n1"].discovery(t), c.all["n2"].discovery(t)
		used.want("t", "503")

		time.Sleep(replica.DefaultOptions().ServeStaleAfter)
		used.wantFor(time.Second, "t", "host")
		used.want("unknown", "")
		unused.want("t", "503")
		if !used.marked() {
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
			if got := ask(used, request).Code; got != want {
				t.Errorf("%s returned %d, want %d", request, got, want)
			}
		}

		// The third member has lost its disk too, so a new cluster forms without a gap in discovery.
		delete(c.all, "n3")
		c.start("n3")
		used.wantFor(5*time.Second, "t", "host")
		unused.want("t", "host")
	})
}
