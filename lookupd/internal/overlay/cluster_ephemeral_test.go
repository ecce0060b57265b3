package overlay_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

// An nsqd deletes its ephemeral names on one member after the other, while random members are partitioned.
func TestDeletedEphemeralNamesStayDeleted(t *testing.T) {
	testDeletedEphemeralNames(t, 0, *overlaySeeds)
}

// testDeletedEphemeralNames runs the seeds from first up to, but not including, end.
func testDeletedEphemeralNames(t *testing.T, first, end int) {
	for seed := first; seed < end; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				deleteEphemeralNames(c, seeded.Rand(t, uint64(seed), 0))
			})
		})
	}
}

func deleteEphemeralNames(c *simcluster.Cluster, rng *rand.Rand) {
	const each = 6
	var names []string
	for i := range each {
		names = append(names, fmt.Sprintf("t c%d#ephemeral", i), fmt.Sprintf("t%d#ephemeral", i))
	}
	var conns []*testkit.Conn
	for _, id := range c.IDs {
		conns = append(conns, c.Members[id].NSQD("a", simcluster.CurrentNSQD, names...))
	}
	ping := func() {
		for _, conn := range conns {
			conn.Command("PING\n")
		}
		time.Sleep(time.Second)
	}

	for _, name := range names {
		for _, i := range rng.Perm(len(conns)) {
			if rng.IntN(3) == 0 {
				c.Net.Isolate(c.IDs[i])
			}
			time.Sleep(time.Duration(rng.IntN(1500)) * time.Millisecond)
			conns[i].Command("UNREGISTER " + name + "\n")
		}
		c.RestoreQuorum()
		ping()
	}
	for range 5 {
		ping()
	}

	api := c.Leader().API
	api.WantHosts("t&consistent=true", "a")
	api.WantChannels("t&consistent=true", "")
	for i := range each {
		api.WantHosts(fmt.Sprintf("t%d%%23ephemeral&consistent=true", i), "")
	}
}
