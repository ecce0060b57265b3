package lookup

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/seeded"
)

// See fakeMembers.run for the scripts.
func TestFallbackScenarios(t *testing.T) {
	for _, tt := range []struct{ name, configured, script string }{
		{"healthy member", "a", "5m a; got connect a"},
		{"closed connection", "a", "a down; a up; 1m a; got connect a"},
		{"kill and return", "a", "a down; 600ms b c; 2m b c; a up; 9s a b c; 4s a; got DETACH b c; a down; 600ms b c"},
		{"freeze", "a", "a frozen; 8600ms b c; a up; 14s a"},
		{"pending registrations", "a", "a pending; 4s a b c; 1m a b c; a up; 14s a"},
		{"idle nsqd of a partitioned member", "a", "a isolated; 4s a b c; 1m a b c; a up; 16s a"},
		{"no quorum", "a", "a down; b down; c pending; 1s c; 1m c"},
		{"member in a restart loop", "a", "a down; 1s b c; a up; 8s a b c; a down; 1s b c; a up; 8s a b c; got DETACH"},
		{"freeze just before the end", "a", "a down; 1s b c; a up; 8s a b c; a frozen; 4s b c; 1m b c; got DETACH"},
		{"two configured members", "a b", "a down; 1m b; b down; 1s c"},
		{"all members configured", "a b c", "a pending; b pending; c pending; 1m a b c; got FALLBACK"},
		{"all members configured, one by another name", "lb b c", "a pending; b pending; c pending; 1m a b c; got FALLBACK"},
		{"all members configured, forced recovery", "lb b c", "b down; c down; a joins new; 1m a; got FALLBACK"},
		{"standalone", "", "a joins; configure a; 1s a; a down; 1m; got connect a"},
		{"two clusters", "a d", "a down; 1s b c d; d down; 1s b c e; a up; 14s a e"},
		{"member added before", "a", "d joins one; 4s a; a down; 1s b c d"},
		{"member removed before", "a", "c joins; 4s a; a down; 1m b; got connect a b"},
		{"all members replaced meanwhile", "a", "a down; 1s b c; d joins one; 4s b c d; b joins; c joins; 1m d"},
		{"address corrected meanwhile", "a", "c advertises nowhere; 4s a; a down; 2s b; c advertises c; 6s b c"},
		{"address unknown to a restarted member", "a", "c advertises; 4s a; a down; 1s b c"},
		{"outdated report", "a", "a isolated; b down; c down; 4s a; c joins; 4s a; a down; c joins one; c up; 1s c"},
		{"addresses reused", "a", "a down; b joins two; c joins; 1m; got IDENTIFY a; exit; got BYE"},
		{"configured address reused", "a", "a down; 1s b c; a joins two; a up; 3s a; a down; 1s d e"},
		{"configured member without its data", "a", "a pending; a joins; 1m a b c"},
		{"second address", "a", "b advertises nowhere b; c advertises d c; 4s a; a down; 2s b c; got IDENTIFY a b c"},
		{"load balancer moves at once", "lb", "lb b; a down; 1m b; got FALLBACK"},
		{"load balancer moves late", "lb", "a down; 1s b c; lb b; 14s b; a up; b down; 1s a c"},
		{"same list", "a", "a down; 1s b c; configure a; 1m b c"},
		{"list names another member", "a", "a down; 1s b c; configure b; 0s b c; 14s b; got DETACH b c"},
		{"list names another cluster", "a", "a down; 1s b c; configure d; 3s d; got DETACH"},
		{"list changes while the member is down", "a", "a down; 1s b c; configure a d; 3s d; 1m d"},
		{"list changes while the member is up", "a", "configure a d; a down; 1s b c d"},
		{"empty list", "a", "a down; 1s b c; configure; 0s"},
		{"exit", "a", "a down; 1s b c; exit; 0s; got BYE b c; got DETACH"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newFakeMembers(t, tt.configured, nil).run(tt.script) })
		})
	}
}

func TestUnreachableMembersDoNotProlongTheHoldOfANewTopic(t *testing.T) {
	for _, state := range []string{"down", "frozen"} {
		for _, created := range []time.Duration{2 * time.Second, 9 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeMembers(t, "a", nil)
				f.run("b " + state + "; c " + state + "; a down")
				time.Sleep(created)
				subscribe(f.client, "t").wantRelease(t, "", 0, max(minHold-created, shortHold))
			})
		}
	}
}

func TestSilentMemberIsLoggedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeMembers(t, "a", nil)
		f.run("b advertises b b; 4s a; b frozen; a down; 1m c")
		if n := strings.Count(f.log.String(), "ERROR: LOOKUPD(b:4160)"); n != 1 {
			t.Errorf("the failure is logged %d times, want once", n)
		}
	})
}

func TestNoFallbackWithATokenOrFollow(t *testing.T) {
	for _, change := range []func(*Config){
		func(c *Config) { c.Token = "secret" },
		func(c *Config) { c.Follow = true },
	} {
		synctest.Test(t, func(t *testing.T) {
			newFakeMembers(t, "a", change).run("a down; 1m; file missing; exit; got connect a")
		})
	}
}

// After any sequence of faults and restarts of the nsqd, the sessions depend only on the members' final states.
func TestFallbackConvergesAfterRandomFaults(t *testing.T) {
	type fault struct {
		host, state string
		pause       time.Duration
		restart     bool // the nsqd restarts before the pause
	}
	hosts := []string{"a", "b", "c"}
	faults := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) fault {
		return fault{
			rapid.SampledFrom(hosts).Draw(t, "host"),
			rapid.SampledFrom(strings.Fields("up up down frozen pending isolated")).Draw(t, "state"),
			rapid.SampledFrom([]time.Duration{0, minBackoff, fallbackDelay, answerTimeout, fallbackOverlap}).Draw(t, "pause"),
			rapid.IntRange(0, 3).Draw(t, "restart") == 3,
		}
	}), 1, 20)

	seeded.Check(t, func(rt *rapid.T) {
		configured, sequence := hosts[:rapid.IntRange(1, 3).Draw(rt, "configured")], faults.Draw(rt, "faults")
		states := map[string]string{"a": "up", "b": "up", "c": "up"}
		var got, duplicated string
		var stored bool
		synctest.Test(t, func(t *testing.T) {
			f := newFakeMembers(t, strings.Join(configured, " "), nil)
			for _, step := range sequence {
				states[step.host] = step.state
				f.run(step.host + " " + step.state)
				if step.restart {
					f.run("restart")
				}
				time.Sleep(step.pause)
				duplicated += f.hosts(func(m *fakeMember) bool { return len(m.conns) > 1 })
			}
			time.Sleep(2 * fallbackOverlap)
			got = f.hosts((*fakeMember).hasSession)
			stored = f.stored() != nil
		})

		want := slices.Clone(hosts)
		if slices.ContainsFunc(configured, func(h string) bool { return states[h] == "up" }) {
			want = want[:len(configured)]
		}
		want = slices.DeleteFunc(want, func(h string) bool { return states[h] == "down" || states[h] == "frozen" })
		if got != strings.Join(want, " ") || duplicated != "" {
			rt.Fatalf("the nsqd is registered with %q, want %v; members with two connections: %q", got, want, duplicated)
		}
		if stored != (len(configured) < len(hosts)) {
			rt.Fatalf("the file exists: %t, with the configured members %v", stored, configured)
		}
	})
}

func TestDiscoveredAddressesAreBounded(t *testing.T) {
	var known memberAddresses
	for i := range 100 {
		known = known.updated(memberAddresses{strconv.Itoa(i): withPorts("a b c d")}, false)
	}
	if len(known) != wire.MaxMembers || len(known["0"]) != wire.MaxMemberAddresses {
		t.Errorf("%d members with %d addresses, want %d with %d", len(known), len(known["0"]), wire.MaxMembers, wire.MaxMemberAddresses)
	}
}
