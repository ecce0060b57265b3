package session_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

const fallingBack = simcluster.CurrentNSQD + `,"instance":"i1","farewell":true,"falls_back":true`

// fallBack registers the topic t of an nsqd on a fallback connection.
func fallBack(m *simcluster.Member, host string) *testkit.Conn {
	conn := m.Dial()
	conn.Want(conn.Send("  V1"+wire.FallbackCommand(m.ClusterID(), m.ID)+"\n"), "OK")
	conn.Command(strings.TrimPrefix(simcluster.Handshake(host, fallingBack), "  V1"))
	conn.Exchange("REGISTER t\nPING\n", 2)
	return conn
}

func TestPingReportsEachMembershipOnce(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		conn, older := c.Members["n1"].Dial(), c.Members["n1"].NSQD("older", simcluster.CurrentNSQD)
		conn.Command(simcluster.Handshake("a", fallingBack))
		want := func(members string, isolated bool) {
			t.Helper()
			time.Sleep(6 * time.Second)
			_, text, _ := strings.Cut(conn.Send("PING\n")[0], " ")
			var m wire.Membership
			if err := json.Unmarshal([]byte(text), &m); err != nil || fmt.Sprint(m.Members) != members || m.Isolated != isolated {
				t.Fatalf("the membership is %s (%v), want %s and isolated %v", text, err, members, isolated)
			}
			conn.Want(conn.Send("PING\n"), "OK")
			older.Want(older.Send("PING\n"), "OK")
		}

		const all = "map[n1:[n1:4160] n2:[n2:4160] n3:[n3:4160]]"
		want(all, false)
		c.Net.Isolate("n1")
		want(all, true)
		c.Net.Heal()
		want(all, false)
		if err := c.Leader().Remove(t.Context(), "n3"); err != nil {
			t.Fatal(err)
		}
		want("map[n1:[n1:4160] n2:[n2:4160]]", false)
	})
}

func TestInvalidFallbackCommandsAreRejected(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		m := c.Members["n1"]
		for _, line := range []string{
			"FALLBACK", wire.FallbackCommand("other", "n1"), wire.FallbackCommand(m.ClusterID(), "n2"), wire.DetachCommand,
		} {
			if got := m.Dial().Send("  V1" + line + "\n")[0]; !strings.HasPrefix(got, "E_INVALID") {
				t.Errorf("the response to %s is %s, want E_INVALID", line, got)
			}
		}
	})
}

// Without DETACH, the close would count as an exit, which ends the nsqd's sessions on failed members.
func TestDetachedNSQDStaysListedWhenItsMemberFailsAgain(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		configured, other := c.Followers()[0], c.Leader()
		configured.NSQD("a", fallingBack, "t")
		conn := fallBack(other, "a")
		conn.Want(conn.Send(wire.DetachCommand+"\n"), "OK")
		conn.Close()
		c.Kill(configured.ID)
		other.API.WantHostsFor(20*time.Second, "t", "a")
	})
}

func TestConfiguredConnectionDoesNotSetAFallbackAside(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		m := c.Leader()
		fallBack(m, "a")
		m.Dial().Command(simcluster.Handshake("a", fallingBack))
		m.API.WantHostsFor(time.Second, "t", "a")
	})
}

func TestClusterStatusNamesDependentNSQDs(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n1, n2 := c.Members["n1"], c.Members["n2"]
		n1.NSQD("upstream", simcluster.UpstreamNSQD)
		n2.NSQD("token", simcluster.CurrentNSQD)
		n1.NSQD("both", simcluster.UpstreamNSQD)
		n2.NSQD("both", simcluster.UpstreamNSQD)
		n1.NSQD("safe", fallingBack)
		n1.NSQD("returned", fallingBack)
		fallBack(n2, "returned")
		fallBack(n1, "stranded")
		fallBack(n2, "stranded")
		time.Sleep(5 * time.Second)
		n1.NSQD("starting", simcluster.UpstreamNSQD)

		for id, m := range c.Members {
			st := m.ClusterStatus(t.Context())
			got := fmt.Sprint(st.Members[0].Dependents, st.Members[1].Dependents, st.Members[2].Dependents, st.FallbackOnly)
			if want := "{1 [upstream:4151]} {1 [token:4151]} {0 []} {1 [stranded:4151]}"; got != want {
				t.Errorf("%s reports %s, want %s", id, got, want)
			}
		}
	})
}

func TestNSQDWhoseOtherSessionIsOrphanedIsDependent(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n1 := c.Members["n1"]
		n1.NSQD("both", simcluster.UpstreamNSQD)
		c.Members["n2"].NSQD("both", simcluster.UpstreamNSQD)
		wantDependents := func(want string) {
			t.Helper()
			time.Sleep(10 * time.Second) // longer than a lease, and shorter than the grace period
			if sessions := n1.View().Counts().Sessions; sessions != 2 {
				t.Fatalf("test setup: the registry has %d sessions, want 2", sessions)
			}
			if got := fmt.Sprint(n1.ClusterStatus(t.Context()).Members[0].Dependents); got != want {
				t.Errorf("the dependents of n1 are %s, want %s", got, want)
			}
		}
		wantDependents("{0 []}")
		c.Kill("n2")
		wantDependents("{1 [both:4151]}")
	})
}
