package session_test

import (
	"fmt"
	"testing"
	"time"

	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/testkit/simcluster"
)

// A process is an nsqd with the data directory ID A. It sends PINGs on its connections, by member.
type process map[string]*testkit.Conn

func (p process) connect(c *simcluster.Cluster, host, instance string, members ...string) process {
	fields := fmt.Sprintf(`%s,"data_id":"A","instance":%q,"frequent_pings":true`, simcluster.CurrentNSQD, instance)
	for _, id := range members {
		p[id] = c.Members[id].NSQD(host, fields, "t")
	}
	return p
}

// run lets the processes send a PING every second.
func run(d time.Duration, processes ...process) {
	for range d / time.Second {
		for _, p := range processes {
			for _, conn := range p {
				conn.Command("PING\n")
			}
		}
		time.Sleep(time.Second)
	}
}

func (p process) exit() {
	for _, conn := range p {
		conn.Close()
	}
}

// wantClones checks whether each member counts two processes as running.
func wantClones(t *testing.T, c *simcluster.Cluster, want bool) {
	t.Helper()
	for id, m := range c.Members {
		if got := m.API.Clones(); (len(got) > 0) != want {
			t.Errorf("%s reports the clones %v, want some: %t", id, got, want)
		}
		if got := m.ClusterStatus(t.Context()).Namesakes; len(got) > 0 && !want {
			t.Errorf("%s reports the namesakes %v, want none", id, got)
		}
	}
}

func TestSilentSessionOfAnExitedProcessEndsAfterTwoMissedPings(t *testing.T) {
	for _, host := range []string{"a", "elsewhere"} {
		simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
			old := process{}.connect(c, "a", "old", c.IDs...)
			run(2*time.Second, old)
			delete(old, "n1")
			old.exit()
			run(8*time.Second, process{}.connect(c, host, "new", "n2", "n3"))
			wantClones(t, c, false)
		})
	}
}

func TestClosedFallbackConnectionShowsThatAProcessHasExited(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		process{}.connect(c, "a", "old", "n1")
		time.Sleep(8 * time.Second)
		fallback := process{}.connect(c, "a", "old", "n2")
		run(2*time.Second, fallback)
		fallback.exit()
		run(2*time.Second, process{}.connect(c, "a", "new", "n2"))
		wantClones(t, c, false)
	})
}

func TestProcessThatClosesNoConnectionCountsAsRunningForHalfAMinute(t *testing.T) {
	for _, members := range [][]string{{"n1"}, {"n1", "n2", "n3"}} {
		simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
			run(2*time.Second, process{}.connect(c, "a", "old", members...))
			other := process{}.connect(c, "a", "new", "n2")
			run(28*time.Second, other)
			wantClones(t, c, true)
			run(4*time.Second, other)
			wantClones(t, c, false)
		})
	}
}

// A firewall can reset one connection of a frozen original. A copy that already ran is no restart of that original.
func TestLostSessionDoesNotShortenTheWaitOfARunningCopy(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		original := process{}.connect(c, "a", "original", c.IDs...)
		clone := process{}.connect(c, "b", "clone", c.IDs...)
		run(2*time.Second, original, clone)
		original["n1"].Close()
		run(28*time.Second, clone)
		wantClones(t, c, true)
		run(4*time.Second, clone)
		wantClones(t, c, false)
	})
}

func TestSecondRestartBehindASilentLinkIsNotTakenForACopy(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		for _, instance := range []string{"first", "second"} {
			old := process{}.connect(c, "a", instance, c.IDs...)
			run(2*time.Second, old)
			delete(old, "n1")
			old.exit()
		}
		run(8*time.Second, process{}.connect(c, "a", "third", c.IDs...))
		wantClones(t, c, false)
	})
}

func TestSilentConnectionStaysOpenWithoutAnotherProcess(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		p := process{}.connect(c, "a", "old", c.IDs...)
		run(2*time.Second, p)
		silent := p["n1"]
		delete(p, "n1")
		p["n2"].Close()
		delete(p, "n2")
		run(40*time.Second, p)
		silent.Want(silent.Send("PING\n"), "OK")
	})
}

func TestProcessCountsAsRunningWhileAnyMemberReceivesItsPings(t *testing.T) {
	simcluster.RunSettled(t, func(t *testing.T, c *simcluster.Cluster) {
		original := process{}.connect(c, "a", "original", c.IDs...)
		delete(original, "n1")
		delete(original, "n2")
		run(40*time.Second, original)

		clone := process{}.connect(c, "b", "clone", c.IDs...)
		for range 3 { // n1 and n2 close their silent connections meanwhile
			wantClones(t, c, true)
			run(time.Second, original, clone)
		}
	})
}
