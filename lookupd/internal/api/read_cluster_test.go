package api_test

import (
	"fmt"
	"testing"
	"time"

	"nsqraft/lookupd/internal/api"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func TestBlockingQueryReturnsForAnUncommittedChange(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n := c.Members["n1"]
		conn, d := n.NSQD("a", simcluster.UpstreamNSQD), n.API
		time.Sleep(time.Second)
		c.KillOthers(n)
		query := fmt.Sprintf("t&wait=1m&index=%d", n.View().Index())
		answer := make(chan string)
		go func() { answer <- d.Hosts(query) }()
		time.Sleep(5 * time.Second)
		start := time.Now()
		conn.Command("REGISTER t\n")
		if got := <-answer; got != "a" || time.Since(start) > 0 {
			t.Errorf("the query returned %q after %v, want a after 0s", got, time.Since(start))
		}
		// A client that missed the change gets it soon, and one that has it does not spin.
		if got := d.Hosts(query); got != "a" || time.Since(start) != api.MaxUncommittedWait {
			t.Errorf("the next query returned %q after %v, want a after %v", got, time.Since(start), api.MaxUncommittedWait)
		}
	})
}
