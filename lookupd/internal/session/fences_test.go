package session_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

func TestClosedSessionDoesNotUndoADeletion(t *testing.T) {
	for name, impair := range map[string]func(c *simcluster.Cluster, leader, follower string){
		"partition":        func(c *simcluster.Cluster, _, follower string) { c.Net.Isolate(follower) },
		"delayed response": func(c *simcluster.Cluster, leader, follower string) { c.Net.DropLarge(leader, follower, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				leader, n := c.Leader(), c.Followers()[0]
				conn, majority := n.NSQD("a", simcluster.UpstreamNSQD), leader.API
				time.Sleep(time.Second)
				impair(c, leader.ID, n.ID)
				for _, names := range []string{"gone c", "t deleted", "t kept"} {
					conn.Want([]string{conn.Command("REGISTER " + names + "\n")}, "PENDING")
				}
				conn.Close()
				majority.WantStatus("POST /topic/delete?topic=gone", http.StatusOK)
				testkit.Request(majority, "POST /channel/delete?topic=t&channel=deleted")

				c.Net.Heal()
				c.Eventually(10*time.Second, "the overlay is committed", func() bool { return !n.Table.Uncommitted() })
				majority.WantStatus("GET /lookup?topic=gone&consistent=true", http.StatusNotFound)
				majority.WantChannels("t&consistent=true", "kept")
				if got, want := testkit.Request(majority, "GET /unregistered").Body.String(), `{"topics":["t"],"channels":[{"topic":"t","channel":"kept"}]}`; got != want {
					t.Errorf("/unregistered returned %s, want %s", got, want)
				}
			})
		})
	}
}

// The member cannot know whether the deletion preceded the command, so the nsqd must decide.
func TestPendingRegistrationOfADeletedNameMakesTheNSQDReconnect(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n, majority := c.Followers()[0], c.Leader().API
		conn := n.NSQD("a", simcluster.UpstreamNSQD, "other")
		time.Sleep(time.Second)
		c.Net.Isolate(n.ID)
		majority.WantStatus("POST /topic/delete?topic=t", http.StatusOK)
		conn.Want([]string{conn.Command("REGISTER t c\n")}, "PENDING")

		c.Net.Heal()
		c.Eventually(10*time.Second, "the connection closes", conn.Closed)
		majority.WantHostsFor(30*time.Second, "other", "a") // as long as an upstream nsqd takes to reconnect
		majority.WantStatus("GET /lookup?topic=t&consistent=true", http.StatusNotFound)
		n.NSQD("a", simcluster.UpstreamNSQD, "other", "t c")
		majority.WantHosts("t&consistent=true", "a")
	})
}

func TestCommandAfterADeletionSucceedsOnALaggingMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		f := simcluster.NewFrontEnds(t, reg)
		c, d := f.Identified(0), f.API
		reg.Apply(t, fsm.EnableLifeCycle())
		deleteUnseen := func() {
			reg.Lag()
			reg.Apply(t, fsm.DeleteTopic("t"))
		}
		deleteUnseen()
		c.Want(c.Send("REGISTER t a\nREGISTER u\nREGISTER t b\n"), "OK", "OK", "OK")
		d.WantChannels("t", "a b")

		deleteUnseen()
		d.WantStatus("POST /channel/create?topic=t&channel=c", http.StatusOK)
		d.WantChannels("t", "c")

		// Repeating this registration would reverse the order of the two commands.
		deleteUnseen()
		c.Want(c.Send("REGISTER t a\nUNREGISTER t\n"))
		if !c.Closed() {
			t.Error("the connection is open, want it closed")
		}
		d.WantHosts("t", "")
	})
}

func TestLaggingMemberDoesNotShowARejectedCreateRequest(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		leader, n := c.Leader(), c.Followers()[0]
		majority, lagging := leader.API, n.API
		majority.WantStatus("POST /channel/create?topic=t&channel=kept", http.StatusOK)
		time.Sleep(time.Second)
		c.Net.Block(leader.ID, n.ID) // its proposals still arrive
		testkit.Request(majority, "POST /channel/delete?topic=t&channel=c")
		lagging.WantStatus("POST /channel/create?topic=t&channel=c", http.StatusServiceUnavailable)
		for range 10 {
			time.Sleep(100 * time.Millisecond)
			lagging.WantChannels("t", "kept")
		}
	})
}
