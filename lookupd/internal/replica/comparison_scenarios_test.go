package replica

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/fsm"
)

// inDivergedCluster runs scenario on a stopped cluster in which the log of the member diverged creates
// the topic "ordurs" instead of "orders", with valid checksums. The member first wins the next election.
func inDivergedCluster(t *testing.T, size int, diverged, first string, scenario func(*testing.T, *testCluster)) {
	inCluster(t, size, func(t *testing.T, c *testCluster) {
		c.must(c.leader().do(t.Context(), fsm.CreateTopic("orders")))
		c.awaitEqualRegistries(time.Second)
		for _, n := range append(c.followers(), c.leader()) {
			c.kill(n.id)
		}
		n := c.nodes[diverged]
		for index := range n.View().Index() {
			var entry raft.Log
			if err := n.store.Log.GetLog(index+1, &entry); err != nil {
				t.Fatal(err)
			}
			entry.Data, entry.Extensions = bytes.ReplaceAll(entry.Data, []byte("orders"), []byte("ordurs")), nil
			if err := n.store.Log.StoreLog(&entry); err != nil {
				t.Fatal(err)
			}
		}
		c.tweak = func(o *Options) {
			if o.NodeID != first {
				o.HeartbeatTimeout, o.ElectionTimeout = time.Second, time.Second
			}
		}
		scenario(t, c)
	})
}

func TestOnlyTheDivergedMemberExits(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		for role, first := range map[string]string{"leader": "n1", "follower": "n2"} {
			t.Run(fmt.Sprintf("%s of %d", role, size), func(t *testing.T) {
				inDivergedCluster(t, size, "n1", first, func(t *testing.T, c *testCluster) {
					for _, id := range c.ids[1:] {
						c.start(id)
					}
					for range 2 { // a supervisor restarts it
						n := c.start("n1")
						c.awaitFatal(n, 2*time.Second, oldCopyCause)
						if n.reads.ready.Load() {
							t.Error("the diverged member has become ready")
						}
						c.kill("n1")
						c.writable(c.leader())
						time.Sleep(3 * time.Second)
						c.wantMismatches("[n1]", c.ids[1:]...)
					}

					c.wipe("n1")
					c.start("n1")
					c.pollMembers(20*time.Second, "n1 has rejoined", func() bool { return c.leader().whole(size) })
					c.awaitProducers(time.Second, "orders", "")
					time.Sleep(3 * time.Second)
					c.wantMismatches("[]", c.ids...)
				})
			})
		}
	}
}

func TestDivergenceStopsNoMemberWithoutAMajority(t *testing.T) {
	t.Parallel()
	for role, first := range map[string]string{"leader": "n1", "follower": "n2"} {
		t.Run(role, func(t *testing.T) {
			inDivergedCluster(t, 3, "n1", first, func(t *testing.T, c *testCluster) {
				diverged, healthy := c.start("n1"), c.start("n2")
				time.Sleep(10 * time.Second)
				for _, n := range []*testNode{diverged, healthy} {
					c.writable(n)
					if len(n.failed) > 0 || !n.report.healthy() {
						t.Fatalf("%s has %d fatal errors and the checks %v, want a ready member", n.id, len(n.failed), n.Health())
					}
				}
				c.wantMismatches("[n2]", "n1")
				c.wantMismatches("[n1]", "n2")

				c.start("n3")
				c.awaitFatal(diverged, 5*time.Second, oldCopyCause)
			})
		})
	}
}
