package replica

import (
	"strings"
	"testing"
	"time"
)

// startJoining starts n4 with the given --join.
func (c *testCluster) startJoining(join string) *testNode {
	c.tweak = func(o *Options) { o.InitialCluster, o.Join, o.RaftAdvertise = nil, join, "n4:4162" }
	if len(c.ids) == 3 {
		c.ids = append(c.ids, "n4")
	}
	return c.start("n4")
}

func TestJoinNeedsOnlyOneOfItsAddresses(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		const join = "n1:4162, n4:4162,nobody:4162,n2:4162"
		c.kill("n1")
		c.awaitVoter(c.startJoining(join))
		c.kill("n4")
		restarted := c.startJoining(join)
		time.Sleep(time.Minute)
		c.awaitVoter(restarted)
	})
}

func TestJoinRejectsAddressesOfTwoClusters(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.ids = append(c.ids, "n4", "n5")
		c.tweak = func(o *Options) { o.InitialCluster, o.RaftAdvertise = nil, "n5:4162" }
		c.start("n5") // forms its own cluster
		time.Sleep(5 * time.Second)
		n := c.startJoining("n1:4162,n5:4162")
		time.Sleep(5 * time.Second)
		if problem := n.membership.joinProblem.Load(); problem == nil || !strings.Contains(*problem, "different clusters") {
			t.Errorf("join problem: %v, joined: %t; want a refusal that names different clusters", problem, n.membership.joined())
		}
	})
}
