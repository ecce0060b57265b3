package timing

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestClusterGrowsAndShrinksWithoutFailedRequests grows a cluster from one member to three and
// five, and shrinks it again, while the first member serves registrations and lookups.
func TestClusterGrowsAndShrinksWithoutFailedRequests(t *testing.T) {
	harness.SkipAgainstUpstream(t)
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
				t.Errorf("a lookup failed: %v, status %d; want status 200", err, a.Status)
				return
			}
			asked++
		}
	})
	defer func() { cancel(); lookups.Wait() }()

	wait := func(members int) {
		t.Helper()
		if code, _, output := harness.NSQCtl(t, []string{first.HTTP}, "cluster", "wait", fmt.Sprint("--members=", members)); code != 0 {
			t.Fatalf("nsqctl cluster wait --members=%d exited with %d, want 0: %s", members, code, output)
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
		if code, _, output := harness.NSQCtl(t, []string{first.HTTP}, "cluster", "remove", gone.ID, "--yes"); code != 0 {
			t.Fatalf("nsqctl cluster remove %s exited with %d, want 0: %s", gone.ID, code, output)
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
	harness.Eventually(t, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(c.Nodes[:1], acknowledged))
	t.Logf("%d registrations, %d lookups", len(acknowledged), asked)
}
