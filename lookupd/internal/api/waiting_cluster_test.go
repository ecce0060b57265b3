package api_test

import (
	"fmt"
	"testing"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func wantAwaited(t *testing.T, c *simcluster.Cluster, topic string, want bool) {
	t.Helper()
	for _, m := range c.Members {
		if got := m.Waiting().Awaited(&wire.TopicSettings{Name: topic}); m.Up && got != want {
			t.Errorf("on %s, %s is awaited: %t", m.ID, topic, got)
		}
	}
}

func TestAllMembersKnowOfAWaitingConsumer(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		const topics = 3000 // more than fit in one probe
		for i := range topics {
			c.Members["n1"].API.WantStatus(fmt.Sprint("GET /lookup?topic=t", i), 404)
		}
		time.Sleep(50 * time.Millisecond) // less than the interval between probes
		wantAwaited(t, c, "t0", true)
		wantAwaited(t, c, fmt.Sprint("t", topics-1), true)
		wantAwaited(t, c, "other", false)

		c.Kill("n1")
		time.Sleep(10 * time.Second)
		c.Start("n1")
		time.Sleep(10 * time.Second)
		wantAwaited(t, c, "t0", true)

		time.Sleep(wire.RetentionPeriod)
		wantAwaited(t, c, "t0", false)
	})
}

func TestConsumerWaitsDuringItsBlockingQuery(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		answered := make(chan struct{})
		go func() {
			defer close(answered)
			testkit.Request(c.Members["n2"].API, "GET /lookup?topic=t&index=999999&wait=10s")
		}()
		time.Sleep(time.Second)
		wantAwaited(t, c, "t", true)
		<-answered
	})
}
