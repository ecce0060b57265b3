package session_test

import (
	"slices"
	"testing"
	"time"

	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/session"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

// The member has failed so recently that its sessions are not orphaned yet.
func TestUnregisterAlsoAppliesToTheSessionOnAFailedMember(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		dying := slices.Index(c.IDs, c.Followers()[0].ID)
		var nsqd []*testkit.Conn
		for i := range c.IDs {
			nsqd = append(nsqd, c.Connect(i, testkit.IdentifyAs(0)))
			nsqd[i].Exchange("REGISTER deleted c\nREGISTER deleted c#ephemeral\nREGISTER kept\nPING\n", 4)
		}
		c.Kill(c.IDs[dying])
		nsqd = slices.Delete(nsqd, dying, dying+1)
		nsqd[0].Exchange("UNREGISTER deleted\n", 1)
		other := c.Followers()[0]
		c.Eventually(100*time.Millisecond, "the topic is no longer listed", func() bool { return slices.Equal(testkit.Listed(other), []string{"kept"}) })
		if got := other.View().Topic("deleted").Channels(); !slices.Equal(got, []string{"c"}) {
			t.Errorf("the channels of the deleted topic are %q, want c", got)
		}
		nsqd[1].Exchange("UNREGISTER deleted\n", 1)

		// A topic that is created again stays listed after the failed member's session has expired.
		nsqd[1].Exchange("REGISTER deleted c\n", 1)
		nsqd[0].Exchange("REGISTER deleted c\n", 1)
		for range 8 {
			time.Sleep(15 * time.Second)
			for _, conn := range nsqd {
				conn.Exchange("PING\n", 1)
			}
			if got := testkit.Listed(other); !slices.Equal(got, []string{"deleted", "kept"}) {
				t.Fatalf("the listed topics are %q, want deleted and kept", got)
			}
		}
		for _, conn := range nsqd {
			conn.Close()
		}
	})
}

func TestExitOfAnNSQDEndsItsSessionOnAFailedMember(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second, 5 * time.Second} {
		simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
			dying := slices.Index(c.IDs, c.Followers()[0].ID)
			var ending, staying []*testkit.Conn
			for i := range c.IDs {
				ending = append(ending, c.Connect(i, testkit.IdentifyAs(0)))
				staying = append(staying, c.Connect(i, testkit.IdentifyAs(1)))
				ending[i].Exchange("REGISTER t\nPING\n", 2)
				staying[i].Exchange("REGISTER u\nPING\n", 2)
			}
			time.Sleep(time.Second) // an earlier close of an upstream nsqd may be a timeout
			c.Kill(c.IDs[dying])
			time.Sleep(after)
			for i, conn := range ending {
				if i != dying {
					conn.Close()
				}
			}
			// The second nsqd only loses its connections, and reconnects.
			for i, conn := range staying {
				if i != dying {
					conn.Close()
				}
			}
			time.Sleep(50 * time.Millisecond)
			if got := testkit.Listed(c.Leader()); !slices.Contains(got, "u") {
				t.Fatalf("the listed topics are %q, want u among them", got)
			}
			back := c.Connect((dying+1)%3, testkit.IdentifyAs(1))
			back.Exchange("REGISTER u\nPING\n", 2)
			c.Eventually(2*liveness.CheckInterval+4*time.Second, "only the second nsqd is listed", func() bool { return slices.Equal(testkit.Listed(c.Leader()), []string{"u"}) })
			back.Close()
		})
	}
}

// A topic that the nsqd deleted while it had no connection must not stay listed for the grace period
// of the failed member.
func TestReplayReplacesTheRegistrationsOnAFailedMember(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		dying := slices.Index(c.IDs, c.Followers()[0].ID)
		before := c.Connect(dying, testkit.IdentifyAs(0))
		before.Exchange("REGISTER deleted\nREGISTER kept\nPING\n", 3)
		c.Kill(c.IDs[dying])
		again := c.Connect((dying+1)%3, testkit.IdentifyAs(0))
		again.Exchange("REGISTER kept\nPING\n", 2)
		time.Sleep(15 * time.Second)
		again.Exchange("PING\n", 1)
		c.Eventually(100*time.Millisecond, "the deleted topic is no longer listed", func() bool { return slices.Equal(testkit.Listed(c.Leader()), []string{"kept"}) })
		again.Close()
	})
}

// An nsqd deletes and creates a topic repeatedly, and the members receive its commands at different
// times. Every session must hold the topic afterwards, so that it stays listed if two members fail.
func TestRecreatedTopicIsHeldByEverySession(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		var nsqd []*testkit.Conn
		for i := range c.IDs {
			nsqd = append(nsqd, c.Connect(i, testkit.IdentifyAs(0)))
			nsqd[i].Exchange("REGISTER t c\nPING\n", 2)
		}
		for i := range nsqd {
			nsqd[i].Exchange("UNREGISTER t\nREGISTER t c\nUNREGISTER t\nREGISTER t c\n", 4)
			time.Sleep(10 * time.Millisecond)
			if got := testkit.Listed(c.Leader()); !slices.Equal(got, []string{"t"}) {
				t.Fatalf("the listed topics are %q, want t", got)
			}
		}
		for range 2 {
			time.Sleep(15 * time.Second)
			for _, conn := range nsqd {
				conn.Exchange("PING\n", 1)
			}
		}
		time.Sleep(time.Second)
		v := c.Leader().View()
		for _, l := range v.Lives() {
			for s := range v.Sessions(l.Node, l.Epoch) {
				if !v.Holds(s.ID, "t", "c") {
					t.Errorf("session %v lacks t/c, want every session to hold it", s.ID)
				}
			}
		}
		for _, conn := range nsqd {
			conn.Close()
		}
	})
}

func TestSilentSessionIsHiddenWhenTheNSQDClosesItsOtherConnections(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		var nsqd []*testkit.Conn
		for i := range c.IDs {
			nsqd = append(nsqd, c.Connect(i, testkit.IdentifyAs(0)))
			nsqd[i].Exchange("REGISTER t\nPING\n", 2)
		}
		time.Sleep(15 * time.Second)
		for _, conn := range nsqd {
			conn.Exchange("PING\n", 1)
		}
		nsqd[1].Close()
		nsqd[2].Close()
		c.Eventually(liveness.MissedPings+session.MissedRetry, "no nsqd is listed", func() bool { return testkit.Listed(c.Leader()) == nil })
		nsqd[0].Exchange("PING\n", 1) // the nsqd is still running
		c.Eventually(time.Second, "the nsqd is listed again", func() bool { return testkit.Listed(c.Leader()) != nil })
		nsqd[0].Close()
	})
}
