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

// What an nsqd says to one node counts, though another one died a moment ago, and nobody
// knows that yet.
func TestWordOfAnNsqdCountsWhenANodeHasDied(t *testing.T) {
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
		c.Eventually(100*time.Millisecond, "the topic is listed no more", func() bool { return slices.Equal(testkit.Listed(other), []string{"kept"}) })
		if got := other.View().Topic("deleted").Channels(); !slices.Equal(got, []string{"c"}) {
			t.Errorf("channels of the deleted topic are %q", got)
		}
		nsqd[1].Exchange("UNREGISTER deleted\n", 1)

		// Made again, it stays, whoever dies next.
		nsqd[1].Exchange("REGISTER deleted c\n", 1)
		nsqd[0].Exchange("REGISTER deleted c\n", 1)
		for range 8 {
			time.Sleep(15 * time.Second)
			for _, conn := range nsqd {
				conn.Exchange("PING\n", 1)
			}
			if got := testkit.Listed(other); !slices.Equal(got, []string{"deleted", "kept"}) {
				t.Fatalf("listed are %q", got)
			}
		}
		for _, conn := range nsqd {
			conn.Close()
		}
	})
}

// An nsqd that closes its connections is gone, also from a node that has died.
func TestNsqdThatEndsIsGoneWhenANodeHasDied(t *testing.T) {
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
			c.Kill(c.IDs[dying])
			time.Sleep(after)
			for i, conn := range ending {
				if i != dying {
					conn.Close()
				}
			}
			// This one has only lost its connections.
			for i, conn := range staying {
				if i != dying {
					conn.Close()
				}
			}
			time.Sleep(50 * time.Millisecond)
			if got := testkit.Listed(c.Leader()); !slices.Contains(got, "u") {
				t.Fatalf("listed are %q", got)
			}
			back := c.Connect((dying+1)%3, testkit.IdentifyAs(1))
			back.Exchange("REGISTER u\nPING\n", 2)
			c.Eventually(2*liveness.CheckInterval+4*time.Second, "only the second nsqd is listed", func() bool { return slices.Equal(testkit.Listed(c.Leader()), []string{"u"}) })
			back.Close()
		})
	}
}

// A topic that was deleted while its nsqd had no connection is not listed for the grace
// of a node that has died.
func TestReplayCountsWhenANodeHasDied(t *testing.T) {
	simcluster.Run(t, func(t *testing.T, c *simcluster.Cluster) {
		dying := slices.Index(c.IDs, c.Followers()[0].ID)
		before := c.Connect(dying, testkit.IdentifyAs(0))
		before.Exchange("REGISTER deleted\nREGISTER kept\nPING\n", 3)
		c.Kill(c.IDs[dying])
		again := c.Connect((dying+1)%3, testkit.IdentifyAs(0))
		again.Exchange("REGISTER kept\nPING\n", 2)
		time.Sleep(15 * time.Second)
		again.Exchange("PING\n", 1)
		c.Eventually(100*time.Millisecond, "the deleted topic is listed no more", func() bool { return slices.Equal(testkit.Listed(c.Leader()), []string{"kept"}) })
		again.Close()
	})
}

// An nsqd deletes and makes a topic over and over, and its nodes hear of it at different
// times. In the end each of them has it, so that no two deaths can hide it.
func TestTopicMadeAgainAtOnceIsHeldByEachSession(t *testing.T) {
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
				t.Fatalf("listed are %q", got)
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
					t.Errorf("session %v has lost the topic", s.ID)
				}
			}
		}
		for _, conn := range nsqd {
			conn.Close()
		}
	})
}

// A link that is cut in silence, and then the nsqd ends.
func TestSilentConnectionOfAnNsqdThatEndedElsewhere(t *testing.T) {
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
		c.Eventually(liveness.MissedPings+session.MissedRetry, "nobody is listed", func() bool { return testkit.Listed(c.Leader()) == nil })
		nsqd[0].Exchange("PING\n", 1) // it was only silent
		c.Eventually(time.Second, "the nsqd is back", func() bool { return testkit.Listed(c.Leader()) != nil })
		nsqd[0].Close()
	})
}
