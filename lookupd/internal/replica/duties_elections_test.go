package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/cluster"
)

func TestMembersCountOnlyUnplannedElections(t *testing.T) {
	t.Parallel()
	const rounds = 6
	transfer := func(c *testCluster, leader string) {
		if err := c.nodes[leader].Transfer(c.t.Context(), ""); err != nil {
			c.t.Fatal(err)
		}
	}
	restart := func(end func(*testCluster, string)) func(*testCluster, string) {
		return func(c *testCluster, leader string) {
			end(c, leader)
			time.Sleep(time.Second)
			c.start(leader)
		}
	}
	for _, tc := range []struct {
		name    string
		members int
		depose  func(c *testCluster, leader string)
		want    int
	}{
		{"transfers", 3, transfer, 0},
		{"rolling restarts", 3, restart((*testCluster).stop), 0},
		{"rolling restarts of five members", 5, restart((*testCluster).stop), 0},
		{"crash loop", 3, restart((*testCluster).kill), rounds},
		{"crashes and transfers", 3, func(c *testCluster, leader string) {
			transfer(c, leader)
			time.Sleep(time.Second)
			restart((*testCluster).kill)(c, c.leader().id)
		}, rounds},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			inCluster(t, tc.members, func(t *testing.T, c *testCluster) {
				time.Sleep(time.Second)
				want := c.leader().Stats().UnplannedElections + tc.want
				for range rounds {
					tc.depose(c, c.leader().id)
					time.Sleep(3 * time.Second)
				}
				for id, n := range c.nodes {
					metric, status := n.Stats().UnplannedElections, n.ClusterStatus(t.Context()).UnplannedElections
					if metric != want || status != want {
						t.Errorf("%s has %d elections in its metrics and %d in its status, want %d", id, metric, status, want)
					}
				}
			})
		})
	}
}

func TestElectionLogIsBoundedInSizeAndTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leader, follower electionLog
		for term := range uint64(2 * maxElections) {
			leader.merge(map[uint64]uint32{term: 0})
		}
		for _, want := range []int{maxElections, 0} {
			time.Sleep(cluster.ElectionSpan / 2)
			follower.merge(leader.ages())
			if got := len(follower.ages()); got != want {
				t.Errorf("the follower has %d elections, want %d", got, want)
			}
		}
	})
}
