package overlay_test

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

var overlaySeeds = flag.Int("overlay-seeds", 2, "number of random histories in TestOverlayInvariants")

func TestDiscoveryContinuesWithoutAQuorum(t *testing.T) {
	for _, tt := range []struct{ leader, partitioned bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				n := c.Followers()[0]
				if tt.leader {
					n = c.Leader()
				}
				d := n.API
				old, doomed := make(map[string]*testkit.Conn), make(map[string]*testkit.Conn)
				for id, member := range c.Members {
					old[id], doomed[id] = member.NSQD("old", simcluster.UpstreamNSQD, "t a", "dropped"), member.NSQD("doomed", simcluster.UpstreamNSQD, "t")
				}
				time.Sleep(time.Second)
				if d.Uncommitted() {
					t.Fatal("a healthy member sets X-Nsq-Uncommitted, want no such header")
				}
				if tt.partitioned {
					c.Net.Isolate(n.ID)
				} else {
					c.KillOthers(n)
				}
				hash := n.View().Hash()

				for _, command := range []string{"REGISTER new c\n", "UNREGISTER dropped\n", "REGISTER t a\n"} {
					if got := old[n.ID].Command(command); got != "PENDING" {
						t.Fatalf("the reply to %q is %q, want PENDING", command, got)
					}
				}
				d.WantHosts("new", "old")
				d.WantHosts("dropped", "")
				started := n.NSQD("started", simcluster.CurrentNSQD, "t", "new")
				d.WantHosts("t", "doomed old started")
				for _, conn := range doomed {
					conn.Close()
				}
				time.Sleep(time.Second)
				d.WantHosts("t", "old started")
				d.WantHosts("any&access=w", "old started")
				if got := started.Command("PING draining\n") + " " + old[n.ID].Command("PING\n"); got != "PENDING OK" {
					t.Errorf("the replies to PING with and without accepts_pending are %q, want PENDING and OK", got)
				}
				d.WantHosts("any&access=w", "old")
				d.WantHosts("t&consistent=true", "503")
				if code := testkit.Request(d, "POST /topic/create?topic=x").Code; code != 503 || !d.Uncommitted() || n.View().Hash() != hash {
					t.Fatalf("without a quorum: write status %d, marked uncommitted %v, FSM changed %v; want 503, true, false", code, d.Uncommitted(), n.View().Hash() != hash)
				}

				c.RestoreQuorum()
				d.WantHostsFor(12*time.Second, "new", "old started")
				for _, member := range c.Members {
					d := member.API
					d.WantHosts("t&consistent=true", "old started")
					d.WantHosts("new&consistent=true", "old started")
					d.WantHosts("dropped&consistent=true", "")
					d.WantHosts("any&access=w", "old")
				}
				if got := started.Command("REGISTER later\n"); got != "OK" || d.Uncommitted() {
					t.Errorf("with a quorum: reply %q, marked uncommitted %v; want OK, false", got, d.Uncommitted())
				}
			})
		})
	}
}

func TestReturningMemberListsPendingNSQDs(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n := c.Members["n1"]
		for round := range 4 {
			c.KillOthers(n)
			time.Sleep(2 * time.Second)
			topic := fmt.Sprint("t", round)
			n.NSQD(topic, simcluster.UpstreamNSQD, topic)
			c.Start("n2")
			d := c.Members["n2"].API
			c.Eventually(10*time.Second, "n2 serves lookups", func() bool { return d.Hosts(topic) != "503" })
			d.WantHosts(topic, topic)
		}
	})
}

func TestExpiredSessionsAreRestoredAfterALongPartition(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n := c.Followers()[0]
		idle, busy := n.NSQD("idle", simcluster.UpstreamNSQD, "t c", "deleted"), n.NSQD("busy", simcluster.UpstreamNSQD, "t", "dropped")
		time.Sleep(time.Second)
		c.Net.Isolate(n.ID)
		busy.Command("UNREGISTER dropped\n")
		for range 5 {
			time.Sleep(11 * time.Second)
			idle.Command("PING\n")
			busy.Command("PING\n")
		}
		majority := c.Leader().API
		majority.WantHosts("t", "")
		testkit.Request(majority, "POST /topic/delete?topic=deleted")

		c.Net.Heal()
		n.API.WantHostsFor(5*time.Second, "t", "busy idle")
		majority.WantHosts("t&consistent=true", "") // neither nsqd has sent a command since
		idle.Command("PING\n")
		busy.Command("PING\n")
		n.API.WantHostsFor(time.Second, "t", "busy idle")
		majority.WantHosts("t&consistent=true", "busy idle")
		majority.WantHosts("dropped", "")
		majority.WantHosts("deleted", "")
		if got := idle.Command("REGISTER u\n"); got != "OK" {
			t.Errorf("the reply on the restored session is %q, want OK", got)
		}
	})
}

func TestRestartWithoutAQuorumListsNSQDsUntilTheirReconnectTimeExpires(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		for _, n := range c.Members {
			n.NSQD("back", simcluster.CurrentNSQD, "t", "dropped")
			n.NSQD("dead", simcluster.CurrentNSQD, "t")
			n.NSQD("upstream", simcluster.UpstreamNSQD, "t")
		}
		c.Members["n2"].NSQD("elsewhere", simcluster.CurrentNSQD, "t")
		time.Sleep(time.Second)
		c.KillOthers(c.Members["n1"])
		c.Kill("n1")
		c.Start("n1")
		n := c.Members["n1"]
		back := n.NSQD("back", simcluster.CurrentNSQD, "t", "new")
		n.AwaitReady(time.Minute)
		d := n.API
		d.WantHosts("t", "back elsewhere upstream") // an upstream nsqd takes up to 30 s to reconnect
		d.WantHosts("new", "back")
		d.WantHosts("dropped", "")
		back.Close()
		time.Sleep(time.Second)
		d.WantHosts("t", "elsewhere upstream")
		time.Sleep(40 * time.Second)
		d.WantHosts("t", "elsewhere")
	})
}

// A follower learns of a commit before it may apply the entry.
func TestAcknowledgedRegistrationSurvivesImmediateQuorumLoss(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n := c.Followers()[0]
		conn := n.NSQD("a", simcluster.UpstreamNSQD)
		time.Sleep(time.Second)
		conn.Want(conn.Send("REGISTER t\n"), "OK")
		c.Net.Isolate(n.ID)
		time.Sleep(time.Second)
		n.API.WantHosts("t", "a")
	})
}

func TestOverlayIsBounded(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n := c.Members["n1"]
		conn, o := n.NSQD("a", simcluster.UpstreamNSQD, "t"), n.Table.Overlay()
		c.KillOthers(n)
		time.Sleep(2 * time.Second)
		for i := range 2 * simcluster.OverlayLimit {
			conn.Want(conn.Send(fmt.Sprintf("REGISTER t c%d#ephemeral\nUNREGISTER t c%[1]d#ephemeral\n", i)), "PENDING", "PENDING")
		}
		for range 100 {
			n.NSQD("crashing", simcluster.UpstreamNSQD, "t").Close()
		}
		if o.Len() > 5 {
			t.Errorf("churn left %d entries, want at most 5", o.Len())
		}
		for i := 0; i <= simcluster.OverlayLimit && !conn.Closed(); i++ {
			conn.Send(fmt.Sprintf("REGISTER t c%d\n", i))
		}
		if !conn.Closed() || o.Len() != simcluster.OverlayLimit {
			t.Errorf("beyond the limit: closed %v, %d entries; want true, %d", conn.Closed(), o.Len(), simcluster.OverlayLimit)
		}
		n.API.WantHostsFor(5*time.Second, "t", "a")
	})
}

// An upstream nsqd whose command times out closes only that connection, and keeps running.
func TestUpstreamTimeoutWithoutAQuorumKeepsTheSessionsOnOtherMembers(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		n := c.Members["n1"]
		c.Members["n2"].NSQD("slow", simcluster.UpstreamNSQD, "t")
		c.Members["n2"].NSQD("exited", simcluster.UpstreamNSQD, "t")
		slow, exited := n.ResettingNSQD("slow", simcluster.UpstreamNSQD, "t"), n.NSQD("exited", simcluster.UpstreamNSQD, "t")
		c.Net.Isolate(n.ID)
		slow.Close()
		exited.Close()
		time.Sleep(time.Second)
		n.API.WantHostsFor(10*time.Second, "t", "slow")
		c.RestoreQuorum()
		n.API.WantHosts("t&consistent=true", "exited slow") // the test has not closed the connections to n2
	})
}

// The replay on another member's connection ends a session that is orphaned only for a moment. The member of that
// session then has no checkpoint, so it must close the connection.
func TestDroppedSessionDoesNotHideARunningNSQD(t *testing.T) {
	for name, notice := range map[string]func(*simcluster.Cluster, *simcluster.Member, *testkit.Conn){
		"at a PING":     func(_ *simcluster.Cluster, _ *simcluster.Member, conn *testkit.Conn) { conn.Send("PING\n") },
		"at a REGISTER": func(_ *simcluster.Cluster, _ *simcluster.Member, conn *testkit.Conn) { conn.Send("REGISTER u\n") },
		"in a pass": func(c *simcluster.Cluster, n *simcluster.Member, conn *testkit.Conn) {
			c.Net.Isolate(n.ID)
			conn.Want([]string{conn.Command("REGISTER u\n")}, "PENDING")
			c.Net.Heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				n := c.Followers()[0]
				c.Leader().NSQD("a", simcluster.CurrentNSQD, "t")
				conn := n.NSQD("a", simcluster.CurrentNSQD, "t")
				time.Sleep(time.Second)
				n.Submit(t.Context(), fsm.EndSession(n.Table.IDs()[0].Serial))
				time.Sleep(100 * time.Millisecond)

				c.Net.Slow(20*time.Millisecond, 0) // so that the partition precedes the commit of the disconnect
				notice(c, n, conn)
				for start := time.Now(); !conn.Closed(); time.Sleep(time.Millisecond) {
					if time.Since(start) > 5*time.Second {
						t.Fatal("the member has not closed the connection")
					}
				}
				c.Net.Isolate(n.ID)
				n.API.WantHostsFor(10*time.Second, "t", "a")
			})
		})
	}
}

// TestOverlayInvariants compares one member with a model of an upstream nsqlookupd while the
// quorum is repeatedly lost and restored:
//
//   - every command is answered within upstream's deadline;
//   - default reads equal the model at once after PENDING, and within 1 s of any other change;
//   - a command that was answered with OK is visible to a consistent read;
//   - a response without X-Nsq-Uncommitted is that of the FSM;
//   - with a quorum, the overlay empties and the FSM equals the model.
func TestOverlayInvariants(t *testing.T) { testOverlayInvariants(t, 0, *overlaySeeds) }

// testOverlayInvariants runs the seeds from first up to, but not including, end.
func testOverlayInvariants(t *testing.T, first, end int) {
	topics := []string{"t0", "t1", "t2", "t3"}
	for seed := first; seed < end; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				rng := seeded.Rand(t, uint64(seed), 0)
				n := c.Members[c.IDs[rng.IntN(3)]]
				d := n.API
				conns, model := make(map[string]*testkit.Conn), make(map[string]map[string]bool)
				settles := make(map[string]time.Time) // by host
				check := func() {
					for _, topic := range topics {
						listed := d.Hosts(topic)
						for host, has := range model {
							if !time.Now().Before(settles[host]) && strings.Contains(listed, host) != has[topic] {
								t.Fatalf("lookup of %s lists %q, but %s has %v", topic, listed, host, has)
							}
						}
					}
					if m := n.Table.Overlay().Merged(); m.Changes == 0 && m.View != m.Committed {
						t.Fatal("an unmarked view differs from the FSM")
					}
				}
				for range 150 {
					host, topic := fmt.Sprint("h", rng.IntN(4)), topics[rng.IntN(len(topics))]
					switch step := rng.IntN(20); {
					case step == 0:
						c.Net.Isolate(n.ID)
					case step == 1:
						c.KillOthers(n)
					case step <= 3:
						c.RestoreQuorum()
					case step <= 7:
						for range rng.IntN(30) {
							time.Sleep(40 * time.Millisecond)
							check()
						}
					case conns[host] == nil:
						conns[host], model[host] = n.NSQD(host, simcluster.UpstreamNSQD), make(map[string]bool)
					case step == 8:
						conns[host].Close()
						conns[host], model[host], settles[host] = nil, nil, time.Now().Add(time.Second)
					default:
						command := "UNREGISTER " + topic + "\n"
						model[host][topic] = step%3 > 0
						if model[host][topic] {
							command = fmt.Sprintf("REGISTER %s c%d\n", topic, step%2)
						}
						if conns[host].Command(command) != "OK" {
							break
						}
						if got := d.Hosts(topic + "&consistent=true"); model[host][topic] && got != "503" && !strings.Contains(got, host) {
							t.Fatalf("%s got OK for %q, but a consistent read lists %q", host, command, got)
						}
					}
					check()
				}
				c.RestoreQuorum()
				time.Sleep(10 * time.Second)
				for _, topic := range topics {
					want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(host string) bool { return !model[host][topic] })
					c.Leader().API.WantHosts(topic+"&consistent=true", strings.Join(want, " "))
				}
				if d.Uncommitted() {
					t.Error("the overlay has entries after the quorum has returned, want none")
				}
			})
		})
	}
}

func TestOverlayEnablesTheLifeCycle(t *testing.T) {
	for _, disconnects := range []bool{false, true} {
		simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
			n := c.Members["n1"]
			c.KillOthers(n)
			time.Sleep(2 * time.Second)
			if conn := n.NSQD("a", simcluster.UpstreamNSQD, "t c"); disconnects {
				conn.Close()
			} else {
				defer conn.Close()
			}
			c.RestoreQuorum()
			c.Eventually(10*time.Second, "the overlay is committed", func() bool { return !n.Table.Uncommitted() })
			c.Leader().API.WantChannels("t&consistent=true", "c")
			if v := c.Leader().View(); !v.LifeCycleEnabled() || v.Topic("t").Declared("c") != 0 {
				t.Errorf("disconnected %t: life cycle enabled %t, declared at %d; want true, 0", disconnects, v.LifeCycleEnabled(), v.Topic("t").Declared("c"))
			}
		})
	}
}

func TestHealedMemberDoesNotReviveADeadNSQD(t *testing.T) {
	const dying = simcluster.CurrentNSQD + `,"farewell":true,"instance":"1"`
	for name, connectsBefore := range map[string]bool{"session ended by the leader": true, "session never committed": false} {
		t.Run(name, func(t *testing.T) {
			simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
				leader, n := c.Leader(), c.Followers()[0]
				var halfOpen *testkit.Conn
				if connectsBefore {
					halfOpen = n.NSQD("dead", dying, "t")
				}
				conn := leader.NSQD("dead", dying, "t")
				time.Sleep(time.Second)
				c.Net.Isolate(n.ID)
				time.Sleep(2 * time.Second)
				if !connectsBefore {
					halfOpen = n.NSQD("dead", dying, "t")
				}
				for range 5 {
					time.Sleep(10 * time.Second)
					halfOpen.Command("PING\n")
					conn.Command("PING\n")
				}
				conn.Close()
				time.Sleep(10 * time.Second)
				before := presence.Absences(leader.View(), time.Now())
				if len(before) != 1 {
					t.Fatalf("the absences before the partition heals are %+v, want one", before)
				}

				c.Net.Heal()
				leader.API.WantHostsFor(liveness.MissedPings, "t", "")
				if after := presence.Absences(leader.View(), time.Now()); len(after) != 1 || !after[0].Since.Equal(before[0].Since) {
					t.Errorf("the absences are %+v, want the unchanged %+v", after, before)
				}
				n.API.WantHosts("t", "")
				if !halfOpen.Closed() || n.Table.Uncommitted() {
					t.Errorf("the silent connection is closed: %t, uncommitted changes: %t; want true, false", halfOpen.Closed(), n.Table.Uncommitted())
				}
			})
		})
	}
}

func TestSessionOfAnNSQDThatIsConnectedElsewhereReopensAtOnce(t *testing.T) {
	const running = simcluster.CurrentNSQD + `,"instance":"1"`
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		leader, n := c.Leader(), c.Followers()[0]
		n.NSQD("a", running, "t")
		time.Sleep(time.Second)
		c.Net.Isolate(n.ID)
		time.Sleep(5 * time.Second)
		leader.NSQD("a", running, "t") // its replay ends the orphaned session
		sessions := func() int { return leader.View().Counts().Sessions }
		c.Eventually(time.Second, "the orphaned session has ended", func() bool { return sessions() == 1 })

		c.Net.Heal()
		c.Eventually(5*time.Second, "the session is open again", func() bool { return sessions() == 2 && !n.API.Uncommitted() })
	})
}
