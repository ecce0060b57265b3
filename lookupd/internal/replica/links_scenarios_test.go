package replica

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/testing/seeded"
)

const movingLeadership = "moving leadership to a better-connected member"

// ledByN1 runs scenario on a cluster whose leader is n1 and whose probes are at their idle interval.
func ledByN1(t *testing.T, members int, scenario func(t *testing.T, c *testCluster)) {
	t.Helper()
	inCluster(t, members, func(t *testing.T, c *testCluster) {
		c.elect("n1")
		awaitIdleProbes(t)
		scenario(t, c)
	})
}

// cuts returns the faults that disconnect each pair of positions in both directions.
func cuts(pairs ...[2]int) (p faultPattern) {
	for _, pair := range pairs {
		p = append(p, linkFault{from: pair[0], to: pair[1]}, linkFault{from: pair[1], to: pair[0]})
	}
	return p
}

// keepsLeader runs f, and checks that no election succeeds meanwhile.
func (c *testCluster) keepsLeader(f func()) {
	c.t.Helper()
	term, moves := c.newestTerm(), c.logged.count(movingLeadership)
	f()
	if now, tried := c.newestTerm(), c.logged.count(movingLeadership)-moves; now != term || tried > 0 {
		c.t.Errorf("the term changed from %d to %d, with %d attempts to move leadership; want the same leader", term, now, tried)
	}
}

// reportsLinks checks the metrics and the status of the member id. want has its broken links.
func (c *testCluster) reportsLinks(id string, want map[string]cluster.LinkKind) {
	c.t.Helper()
	n := c.nodes[id]
	metrics, status := n.Stats().Links, make(map[string]cluster.LinkKind)
	if len(metrics) != len(c.ids)-1 {
		c.t.Errorf("the metrics of %s have the links %v, want one to each other member", id, metrics)
	}
	maps.DeleteFunc(metrics, func(_ string, kind cluster.LinkKind) bool { return kind == "" })
	for _, m := range n.ClusterStatus(c.t.Context()).Members {
		for _, l := range m.BrokenLinks {
			if l.From != m.ID || l.DurationMS <= 0 {
				c.t.Errorf("%s has the broken link %+v, want one from that member with a positive duration", m.ID, l)
			}
			if m.ID == id {
				status[l.To] = l.Kind
			}
		}
	}
	if !maps.Equal(metrics, want) || !maps.Equal(status, want) {
		c.t.Errorf("%s reports the broken links %v in its metrics and %v in its status, want %v", id, metrics, status, want)
	}
}

func (c *testCluster) reportsLeader(id string, hasLeader bool, tolerance int) {
	c.t.Helper()
	if st := c.nodes[id].Stats(); st.HasLeader != hasLeader || st.FailureTolerance != tolerance {
		c.t.Errorf("%s reports has_leader %t and failure_tolerance %d, want %t and %d", id, st.HasLeader, st.FailureTolerance, hasLeader, tolerance)
	}
}

func TestLeaderThatNoMemberCanDialIsReplaced(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		c.survives(faultPattern{{from: 1, to: 0}, {from: 2, to: 0}})
		c.reportsLinks("n1", nil)
		c.reportsLeader("n1", false, -1)
		for _, id := range []string{"n2", "n3"} {
			c.reportsLinks(id, map[string]cluster.LinkKind{"n1": cluster.LinkUnreachable})
			c.reportsLeader(id, true, 0)
		}
		c.keepsLeader(func() {
			time.Sleep(10 * time.Second)
			c.net.Heal()
			time.Sleep(recoveryLimit)
		})
		for _, id := range c.ids {
			c.reportsLinks(id, nil)
			c.reportsLeader(id, true, 1)
		}
	})
}

func TestLeaderInAnMTUBlackHoleIsReplacedAndNotElectedAgain(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		const n1Elected = "n1.raft: election won"
		won := c.logged.count(n1Elected)
		c.survives(faultPattern{{0, 1, true}, {0, 2, true}})
		c.reportsLinks("n1", map[string]cluster.LinkKind{"n2": cluster.LinkStalled, "n3": cluster.LinkStalled})
		c.reportsLeader("n1", false, -1)
		// n1 receives the whole log, so only its links keep it from winning the next elections.
		for round := range 4 {
			leader := c.leader()
			term := leader.raft.CurrentTerm()
			if round < 2 {
				resume := leader.disk.hang()
				leader.do(t.Context(), fsm.CreateTopic("hangs"))
				time.Sleep(time.Second)
				resume()
			} else {
				ended := c.crash(leader.id)
				time.Sleep(100 * time.Millisecond)
				ended()
				c.start(leader.id)
			}
			time.Sleep(recoveryLimit)
			if c.newestTerm() == term || c.logged.count(n1Elected) > won {
				t.Fatalf("round %d: there was no election, or n1 won it", round)
			}
		}
	})
}

// Routine probes pass a path that drops only jumbo frames. The failed replication reveals it.
func TestBlackHoleForJumboFramesIsFoundByFailedReplication(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		c.net.DropLarge("n1", "n2", 8500)
		c.net.DropLarge("n1", "n3", 8500)
		n2, nsqd := c.nodes["n2"], nsqdNamed("nsqd")
		nsqd.Hostname = strings.Repeat("h", 9000)
		began := time.Now()
		if _, err := n2.do(t.Context(), fsm.OpenSession(n2.NewSession().Serial, nsqd)); err == nil {
			t.Fatal("a large entry was committed through the black hole")
		}
		c.writable(n2)
		if took := time.Since(began); took > recoveryLimit {
			t.Errorf("committed again after %v, want at most %v", took, recoveryLimit)
		}
	})
}

func TestClusterInBlackHolesCommitsSmallWritesAndReportsAStall(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		n1, everywhere := c.nodes["n1"], allLinks(3)
		for i := range everywhere {
			everywhere[i].largeOnly = true
		}
		c.breakLinks(everywhere)
		c.keepsLeader(func() {
			time.Sleep(recoveryLimit)
			for _, id := range c.ids {
				c.must(c.nodes[id].do(t.Context(), fsm.CreateTopic("small-"+id)))
			}
			if !n1.report.healthy() {
				t.Errorf("the leader commits but is not ready: %v", n1.Health())
			}
			c.works(n1)
			time.Sleep(readyStale + 2*maintenanceInterval)
		})
		if n1.report.healthy() {
			t.Error("the leader is ready although it cannot commit")
		}
		for _, id := range c.ids {
			c.reportsLeader(id, false, -1)
		}
		c.net.Heal()
		c.eventually(recoveryLimit, "the leader is ready again", n1.report.healthy)
	})
}

func TestLeaderWithoutRenewalsFromAQuorumEndsNoSession(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		n1 := c.nodes["n1"]
		c.register(c.connect(c.nodes["n2"], "nsqd"), "orders", "")
		// No other member would be a better leader.
		c.breakLinks(append(cuts([2]int{1, 2}), linkFault{from: 1, to: 0}, linkFault{from: 2, to: 0}))
		c.keepsLeader(func() { time.Sleep(n1.opts.SessionGrace + 2*leaseTTL) })
		c.awaitProducers(0, "orders", "nsqd")
		if orphaned := orphans(n1.View()); len(orphaned) > 0 {
			t.Errorf("the sessions of %v are orphaned, want none", orphaned)
		}
		for _, id := range c.ids {
			c.reportsLeader(id, false, -1)
		}
	})
}

func TestChainIsLedByItsMiddleAndToleratesNoFailure(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		c.survives(cuts([2]int{0, 2}))
		if leader := c.leader(); leader.id != "n2" {
			t.Errorf("%s is the leader, want n2", leader.id)
		}
		for _, id := range c.ids {
			c.reportsLeader(id, true, 0)
			if got := c.nodes[id].ClusterStatus(t.Context()).FailureTolerance; got != 0 {
				t.Errorf("the status of %s has the failure tolerance %d, want 0", id, got)
			}
		}
	})
}

func TestRestartedMemberHasNoBrokenLinksWhenItIsReady(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		c.kill("n3")
		time.Sleep(recoveryLimit)
		c.reportsLinks("n2", map[string]cluster.LinkKind{"n3": cluster.LinkUnreachable})
		c.eventually(recoveryLimit, "n3 is ready", c.start("n3").report.healthy)
		for _, id := range c.ids {
			c.reportsLinks(id, nil)
		}
	})
}

func TestLeadershipMovesToTheBestConnectedOfFiveMembers(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name    string
		faults  faultPattern
		write   bool // n1 appends a large entry after the faults have begun
		leader  string
		working uint
	}{
		{"quorum loss: only n3 reaches the others", cuts([2]int{0, 1}, [2]int{0, 3}, [2]int{0, 4}, [2]int{1, 3}, [2]int{1, 4}, [2]int{3, 4}), false, "n3", 0b11111},
		{"no member reaches everyone", cuts([2]int{0, 2}, [2]int{0, 3}, [2]int{1, 3}, [2]int{1, 4}, [2]int{1, 2}), true, "n5", 0b11101},
		{"the best-connected member misses entries", append(cuts([2]int{1, 3}, [2]int{3, 4}), linkFault{0, 2, true}, linkFault{0, 3, true}, linkFault{0, 4, true}, linkFault{2, 0, false}, linkFault{1, 4, true}, linkFault{1, 0, false}), true, "n3", 0b11110},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ledByN1(t, 5, func(t *testing.T, c *testCluster) {
				c.breakLinks(tt.faults)
				began := time.Now()
				if tt.write {
					c.works(c.nodes["n1"])
				}
				c.eventually(recoveryLimit-time.Since(began), "%s is the leader", c.nodes[tt.leader].quorum.leads, tt.leader)
				c.leader()
				c.keepsLeader(func() { time.Sleep(2 * time.Second) })
				if got := c.working(); got != tt.working {
					t.Errorf("the members %05b work, want %05b", got, tt.working)
				}
			})
		})
	}
}

// The members notice at different times that a member has failed or returned. None of them is better
// connected for that.
func TestFailingAndReturningFollowerMovesNoLeadership(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(c *testCluster) (repair func()){
		"killed":   func(c *testCluster) func() { c.kill("n3"); return func() { c.start("n3") } },
		"isolated": func(c *testCluster) func() { c.net.Isolate("n3"); return c.net.Heal },
		"cannot dial": func(c *testCluster) func() {
			c.breakLinks(faultPattern{{from: 2, to: 0}, {from: 2, to: 1}})
			return c.net.Heal
		},
		"black hole": func(c *testCluster) func() {
			c.breakLinks(faultPattern{{0, 2, true}, {1, 2, true}})
			return c.net.Heal
		},
	} {
		t.Run(name, func(t *testing.T) {
			ledByN1(t, 3, func(t *testing.T, c *testCluster) {
				rng := seeded.Rand(t, uint64(len(name)), 0)
				c.keepsLeader(func() {
					for range *linkSeeds {
						repair := fail(c)
						time.Sleep(time.Second + randomDuration(rng, 4*time.Second))
						repair()
						time.Sleep(randomDuration(rng, 8*time.Second))
					}
				})
			})
		})
	}
}

func TestOverloadMovesNoLeadership(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		rng := seeded.Rand(t, 39, 1)
		for range 4 * *linkSeeds {
			// Every request waits in queues, some for longer than the probe timeout.
			c.net.Slow(time.Duration(rng.IntN(500))*time.Millisecond, 50_000)
			for _, id := range c.ids {
				c.nodes[id].disk.slow.Store(int64(rng.IntN(100)) * int64(time.Millisecond))
			}
			c.writeLoad(2*time.Second, 0)
		}
		c.net.Slow(0, 0)
		time.Sleep(recoveryLimit)
		if got := c.logged.count(movingLeadership); got > 0 {
			t.Errorf("leadership was moved %d times, want never", got)
		}
	})
}

func TestTransfersRespectLinks(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		n1 := c.nodes["n1"]
		c.breakLinks(cuts([2]int{1, 2}))
		c.keepsLeader(func() {
			time.Sleep(recoveryLimit)
			err := c.nodes["n3"].Transfer(t.Context(), "n2")
			if !errors.As(err, new(Conflict)) || !strings.HasPrefix(err.Error(), "NO_SUCCESSOR: n2 has broken links") {
				t.Errorf("transfer to a member with broken links: %v, want NO_SUCCESSOR", err)
			}
			n1.disk.slow.Store(int64(slowWriteLimit + 10*time.Millisecond))
			c.writeLoad(3*time.Second, 0)
			n1.disk.slow.Store(0)
		})
		// A leader that stops has no choice, but leadership returns to it.
		c.stop("n1")
		c.start("n1")
		c.eventually(2*recoveryLimit, "n1 is the leader again", n1.quorum.leads)

		time.Sleep(recoveryLimit)
		c.net.Heal()
		if err := n1.Transfer(t.Context(), "n2"); err != nil {
			t.Errorf("transfer just after the repair: %v", err)
		}
	})
}

func TestLinksOfANonvoterMoveNoLeadership(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		n1 := c.nodes["n1"]
		c.useJoinWait()
		n4 := c.start("n4")
		// It never catches up with the leader, and so is never promoted.
		c.works(n1)
		for range promoteLag {
			c.writable(n1)
		}
		c.net.DropLarge("n1", "n4", smallPacket)
		if _, refusal, err := n1.Add(t.Context(), "n4:4162"); refusal != "" || err != nil {
			t.Fatalf("add n4: %q, %v", refusal, err)
		}
		c.ids = append(c.ids, n4.id)
		c.keepsLeader(func() { time.Sleep(2 * recoveryLimit) })
		c.reportsLinks("n1", map[string]cluster.LinkKind{"n4": cluster.LinkStalled})
		c.reportsLeader("n1", true, 1)
	})
}

// The probes wait behind the snapshot. Another leader would have to start the snapshot again.
func TestSnapshotOnASaturatedLinkMovesNoLeadership(t *testing.T) {
	t.Parallel()
	ledByN1(t, 3, func(t *testing.T, c *testCluster) {
		n1 := c.nodes["n1"]
		c.kill("n3")
		for i := range 150 {
			nsqd, session := nsqdNamed(fmt.Sprint("nsqd", i)), n1.NewSession()
			nsqd.Hostname = strings.Repeat("h", 10_000)
			n1.sessions.hold(session, true)
			c.must(n1.do(t.Context(), fsm.OpenSession(session.Serial, nsqd)))
		}
		time.Sleep(time.Second)
		n1.compactLog(t)
		c.nodes["n2"].compactLog(t)
		c.net.Slow(0, 125_000)
		c.keepsLeader(func() {
			n3 := c.start("n3")
			c.eventually(time.Minute, "n3 has caught up", func() bool { return n3.View().Counts().Producers == 150 })
			time.Sleep(recoveryLimit)
		})
	})
}
