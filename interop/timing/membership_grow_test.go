package timing

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestClusterGrowsAndShrinks goes from one member to three, to five, and back, while nsqds
// register and consumers look up at the first.
func TestClusterGrowsAndShrinks(t *testing.T) {
	harness.SkipWithoutOurs(t)
	c := harness.NewJoiningCluster(t, 5, harness.ProductionTiming)
	first := c.Nodes[0]
	first.MustStart()
	c.WaitReady(first)
	harness.MustSend(t, "POST", first.HTTP, "/topic/create?topic=stays", "")
	l := harness.StartRegistrations(t, "grown", c.Nodes[:1])
	var before, after harness.Membership
	if err := harness.Get(first.HTTP, "/cluster", &before); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var lookups sync.WaitGroup
	asked := 0
	lookups.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			if a, err := harness.Request("GET", first.HTTP, "/lookup?topic=stays", ""); err != nil || a.Status != 200 {
				t.Errorf("a lookup fails: %v, status %d", err, a.Status)
				return
			}
			asked++
		}
	})
	defer func() { cancel(); lookups.Wait() }()

	wait := func(members int) {
		t.Helper()
		if code, _, said := harness.NSQCtl(t, []string{first.HTTP}, "cluster", "wait", fmt.Sprint("--members=", members)); code != 0 {
			t.Fatalf("%d members: code %d: %s", members, code, said)
		}
		l.AwaitMore(20, harness.ReadyTimeout)
	}
	for _, size := range []int{3, 5} {
		for _, m := range c.Nodes[size-2 : size] {
			m.MustStart()
		}
		wait(size)
	}
	for size := 4; size >= 1; size-- {
		gone := c.Nodes[size]
		if code, _, said := harness.NSQCtl(t, []string{first.HTTP}, "cluster", "remove", gone.ID, "--yes"); code != 0 {
			t.Fatalf("remove %s: code %d: %s", gone.ID, code, said)
		}
		gone.MustStop()
		wait(size)
	}
	cancel()
	lookups.Wait()
	acknowledged := l.End()
	if err := harness.Get(first.HTTP, "/cluster", &after); err != nil {
		t.Fatal(err)
	}
	if failed := l.Failures(); len(failed) > 0 {
		t.Errorf("%d of %d registrations failed between terms %d and %d, the first: %v",
			len(failed), len(failed)+len(acknowledged), before.Term, after.Term, failed[0])
	}
	harness.Eventually(t, harness.ReadyTimeout, "nothing acknowledged is lost", harness.NothingLost(c.Nodes[:1], acknowledged))
	t.Logf("%d registrations, %d lookups", len(acknowledged), asked)
}
