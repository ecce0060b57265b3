package replica

import (
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// The tombstone's timestamp comes from a member whose clock is wrong by an hour. It must still hide
// the nsqd for exactly its lifetime.
func TestTombstoneLifetimeIgnoresClockSkew(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{-time.Hour, 0, time.Hour} {
		inCluster(t, 3, func(t *testing.T, c *testCluster) {
			leader := c.leader()
			c.register(c.connect(leader, "nsqd"), "orders", "")
			c.awaitProducers(time.Second, "orders", "nsqd")
			data, err := fsm.Encode(&fsmpb.Batch{Time: time.Now().Add(off).UnixNano(), Mutations: []*fsmpb.Mutation{fsm.SetTombstone("orders", "nsqd:4151")}})
			if err != nil {
				t.Fatal(err)
			}
			set := time.Now()
			if _, err := leader.proposer.apply(t.Context(), data, nil); err != nil {
				t.Fatal(err)
			}
			lifetime := leader.opts.TombstoneLifetime
			hidden := func(want bool) {
				t.Helper()
				for _, id := range c.ids {
					n := c.nodes[id]
					at := n.View().Topic("orders").Producers()[0].TombstonedAt
					if got := n.Now().Before(n.Tombstoned(at).Add(lifetime)); got != want {
						t.Errorf("clock off by %v, %v after the tombstone: %s hides the nsqd: %v, want %v", off, time.Since(set), id, got, want)
					}
				}
			}
			time.Sleep(time.Second)
			hidden(true)
			time.Sleep(lifetime - 2*time.Second)
			hidden(true)
			time.Sleep(2 * time.Second)
			hidden(false)
			c.eventually(2*dutyTick, "the tombstone is cleared", func() bool { return leader.View().Counts().Tombstones == 0 })
		})
	}
}
