package replica

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// recoverAndGrow kills all members but survivor, recovers it, and joins new members.
func (c *testCluster) recoverAndGrow(survivor string, joining ...string) {
	c.t.Helper()
	for _, n := range c.followersOf(c.nodes[survivor]) {
		c.kill(n.id)
	}
	time.Sleep(2 * time.Second)
	c.recoverAs(survivor)
	c.tweak = func(o *Options) {
		if o.NodeID > "n3" {
			o.InitialCluster, o.Join, o.RaftAdvertise = nil, survivor+":4162", o.NodeID+":4162"
		} else {
			o.InitialCluster = o.InitialCluster[:3]
		}
	}
	c.ids = append(c.ids, joining...)
	for _, id := range joining {
		c.start(id)
	}
	c.pollMembers(time.Minute, "all members are voters", func() bool { return c.leader().whole(1 + len(joining)) })
}

func TestSplitIsReportedWithoutTheRecoveredMember(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(*testCluster){
		"it is down":        func(c *testCluster) { c.kill("n3") },
		"a second recovery": func(c *testCluster) { c.recoverAndGrow("n4") },
		"its disk is replaced": func(c *testCluster) {
			c.kill("n3")
			c.wipe("n3")
			tweak := c.tweak
			c.tweak = func(o *Options) { o.InitialCluster, o.Join, o.RaftAdvertise = nil, "n4:4162", "n3:4162" }
			c.start("n3")
			c.tweak = tweak
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *testCluster) {
				c.recoverAndGrow("n3", "n4", "n5")
				lose(c)
				c.kill("n4")
				current, old := c.start("n4"), c.start("n1")
				time.Sleep(old.opts.ServeStaleAfter + time.Second)
				if _, err := old.Readable(t.Context()); !errors.Is(err, ErrNotReady) {
					t.Errorf("read on the left-behind member: %v, want ErrNotReady", err)
				}
				if _, _, err := old.Backup(t.Context()); err != nil {
					t.Errorf("backup of the left-behind member: %v", err)
				}
				c.start("n2")
				time.Sleep(2 * clusterCheckInterval)
				if got := current.ClusterStatus(t.Context()).LeftBehind; !slices.Equal(got, []string{"n1", "n2"}) {
					t.Errorf("left_behind is %v, want n1 and n2", got)
				}
				if old.ClusterStatus(t.Context()).RecoveredBy == "" {
					t.Error("the old cluster does not report the recovery")
				}
			})
		})
	}
}

// Discovery must work while any one member runs.
func TestLeftBehindMemberServesWhenTheRecoveredClusterIsGone(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.recoverAndGrow("n3")
		old := c.start("n1")
		serves := func() bool { _, err := old.Readable(t.Context()); return err == nil }
		time.Sleep(old.opts.ServeStaleAfter + time.Second)
		if serves() {
			t.Error("the left-behind member serves reads")
		}
		c.kill("n3")
		c.eventually(claimLifetime+2*clusterCheckInterval, "the last running member serves reads", serves)
	})
}
