package drill

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/drill/workload"
)

func TestLiveRunCleansUpHoweverItEnds(t *testing.T) {
	failure := errors.New("failure")
	tests := []struct {
		name                 string
		prepare              func(m *fakeCluster, interrupt func())
		hasPolicy, hasTopics bool // the run creates them
	}{
		{"success", func(*fakeCluster, func()) {}, true, true},
		{"interrupt", func(m *fakeCluster, interrupt func()) { m.onBegin = func(env.Fault) { interrupt() } }, true, true},
		{"failed fault command", func(m *fakeCluster, _ func()) { m.fails = env.Kill }, true, true},
		{"failed undo", func(m *fakeCluster, _ func()) { m.fails, m.healErr = env.Kill, failure }, true, true},
		{"no recovery", func(m *fakeCluster, _ func()) { m.unhealthyAfter = env.Kill }, true, true},
		{"failed workload", func(m *fakeCluster, _ func()) { m.loadErr = failure }, true, true},
		{"failed exemption", func(m *fakeCluster, _ func()) { m.exemption.err = failure }, true, true},
		{"failed preflight", func(m *fakeCluster, _ func()) { m.nsqdErr = failure }, false, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, interrupt := context.WithCancel(t.Context())
				defer interrupt()
				m := newFakeCluster()
				tt.prepare(m, interrupt)
				_, err := m.drill(ctx, t, Options{Drills: []string{"leader-kill"}, GoesOn: true})
				if x := m.exemption; x.set != tt.hasPolicy || x.removed != tt.hasPolicy || m.removed != tt.hasTopics {
					t.Errorf("the policy is %+v, and topics removed is %v; the run returned %v", x, m.removed, err)
				}
			})
		})
	}
}

func TestNextLiveRunCanStartDirectlyAfterAnInterruptedPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		o := Options{Drills: []string{"leader-pause"}, GoesOn: true, Load: workload.Options{Grace: 45 * time.Second}}
		m := newFakeCluster()
		m.onBegin = func(env.Fault) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.graceEnd = time.Now().Add(o.Load.Grace)
			interrupt()
		}
		if _, err := m.drill(ctx, t, o); !errors.Is(err, context.Canceled) {
			t.Fatalf("the first run returned %v, want the interrupt", err)
		}

		m.onBegin = nil
		if _, err := m.drill(t.Context(), t, o); err != nil {
			t.Errorf("the second run returned %v", err)
		}
	})
}

func TestLiveRunKeepsItsPolicyWhileItsTopicsRemain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.removeErr = errors.New("nsqd1 is down")
		_, err := m.drill(t.Context(), t, Options{Drills: []string{"leader-kill"}, GoesOn: true})
		if m.exemption.removed || !errors.Is(err, ErrLeft) || !strings.Contains(err.Error(), m.exemption.RemoveCommand()) {
			t.Errorf("the policy is %+v, and the run returned %v; want the policy kept, and its command", m.exemption, err)
		}
	})
}

// A supervisor sends SIGKILL some seconds after SIGTERM, and the wait can take a minute.
func TestLiveRunDeletesItsPolicyBeforeItWaitsForTheNSQDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		var waitBegan time.Time
		var policyDuringWait bool
		m.problems = func(string) workload.Problems {
			if !m.removed {
				return workload.Problems{}
			}
			if waitBegan.IsZero() {
				waitBegan = time.Now()
				policyDuringWait = !m.exemption.removed
			}
			return workload.Problems{RefusedPublishes: time.Since(waitBegan) < time.Minute}
		}
		m.must(t, Options{Drills: []string{"leader-kill"}, GoesOn: true})
		if waitBegan.IsZero() || policyDuringWait {
			t.Errorf("the wait began at %v; the cluster still had the policy: %v", waitBegan, policyDuringWait)
		}
	})
}

func TestInterruptedRunDeletesItsTopicsBeforeAndAfterItWaitsForTheRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		m := newFakeCluster()
		m.unhealthyAfter = env.Kill
		var interrupted time.Time
		m.onBegin = func(env.Fault) {
			interrupted = time.Now()
			interrupt()
		}
		var removals []time.Duration
		m.onRemove = func() { removals = append(removals, time.Since(interrupted)) }
		_, err := m.drill(ctx, t, Options{Drills: []string{"leader-kill"}, GoesOn: true})
		if len(removals) != 2 || removals[0] > time.Second || removals[1] < settleWithin {
			t.Errorf("the topics were deleted %v after the interrupt; the run returned %v", removals, err)
		}
	})
}

func TestLiveRunWithoutAnExemptionSkipsOnlyThePoisonMessage(t *testing.T) {
	const cause = "nsqd1 has newer policies"
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.exemption.err = errors.New(cause)
		var out bytes.Buffer
		h := m.must(t, Options{Drills: []string{"leader-kill", "poison-message"}, GoesOn: true, Screen: &out}).Header
		if h.Ran["leader-kill"] != 1 || h.Ran["poison-message"] != 0 || !strings.Contains(h.Skipped["poison-message"], cause) {
			t.Errorf("the run made %v and skipped %v", h.Ran, h.Skipped)
		}
		if !strings.Contains(out.String(), "warning: a policy may discard") {
			t.Errorf("the output has no warning:\n%s", &out)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.exemption.err = errors.New(cause)
		got, err := m.drill(t.Context(), t, Options{Drills: []string{"poison-message"}, GoesOn: true})
		if got != nil || err == nil || !strings.Contains(err.Error(), cause) || !m.exemption.removed {
			t.Errorf("a run without another drill returned %v, and the policy is %+v", err, m.exemption)
		}
	})
}

func TestStoppedNSQDPutsEphemeralMessagesAtRisk(t *testing.T) {
	for _, name := range []string{"deleted-topics", "nsqd-stop"} {
		got := strings.Join(dangers(Options{}, []*Drill{Named(name)}, []string{"nsqd1"}), "\n")
		announced := strings.Contains(got, "stop an nsqd: "+name) && strings.Contains(got, "ephemeral topics and channels are at risk")
		if !announced || strings.Contains(got, "no application's") {
			t.Errorf("%s is announced as:\n%s", name, got)
		}
	}
}

func TestMayReachManyElections(t *testing.T) {
	tests := []struct {
		drill  string
		o      Options
		recent int
		want   bool
	}{
		{"leader-kill", Options{Times: 4}, 0, false},
		{"leader-kill", Options{Times: 5}, 0, true},
		{"leader-kill", Options{}, 4, true},
		{"leader-kill", Options{Profile: "long"}, 0, true},
		{"kill-all", Options{Times: 4}, 0, false},
		{"soup", Options{Times: 3}, 0, true},
		{"rolling-restart", Options{Times: 9}, 4, false},
		{"follower-kill", Options{Times: 9}, 4, false},
	}
	for _, tt := range tests {
		if got := mayReachManyElections(tt.o, []*Drill{Named(tt.drill)}, tt.recent); got != tt.want {
			t.Errorf("%s %d times, profile %q, after %d elections: got %v", tt.drill, tt.o.Times, tt.o.Profile, tt.recent, got)
		}
	}
}

func TestLiveRunEndsTheProblemsThatItsFaultsCaused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		var crashed bool
		var refusalsEnd time.Time
		m.onBegin = func(f env.Fault) {
			crashed = f.Kind == env.Kill
			refusalsEnd = time.Now().Add(time.Minute)
		}
		m.problems = func(nsqd string) workload.Problems {
			if nsqd == "nsqd2" { // it had both problems before the run
				return workload.Problems{CrashLoop: true, RefusedPublishes: true}
			}
			return workload.Problems{CrashLoop: crashed, RefusedPublishes: time.Now().Before(refusalsEnd)}
		}
		m.must(t, Options{Drills: []string{"leader-kill"}, GoesOn: true})
		if got := m.problems("nsqd1"); got != (workload.Problems{}) || len(m.broken) > 0 {
			t.Errorf("nsqd1 still reports %+v, and the faults %v are active", got, m.broken)
		}
		if want := []string{"kill n1", "stop nsqd1"}; !slices.Equal(m.begun, want) {
			t.Errorf("the faults were %v, want %v", m.begun, want)
		}
	})
}

func TestLiveRunAnnouncesWhatItDestroys(t *testing.T) {
	synced := history.Durability{Known: true, Written: true, Synced: true, Replicated: true, ReplicaRequired: true}
	tests := []struct {
		o    Options
		want []string
	}{
		{Options{Profile: "smoke"}, []string{
			"this run will kill one member: leader-kill, deleted-topics\n",
			"this run will kill all members at once: kill-all\n",
			"this run will kill an nsqd: nsqd-crash\n",
			"this run will stop an nsqd: deleted-topics\n",
			"may make nsqctl status report a degraded cluster for up to 10 minutes",
			"nsqd1: the applications' messages in memory are at risk",
			"the default --sync-every=1 prevents that",
			"nsqd2: messages are synced and replicated",
		}},
		{Options{Drills: []string{"kill-all"}, Watch: true}, []string{
			"with --yes-break-it, this run would kill all members at once: kill-all\n",
			"no application's messages are at risk",
		}},
	}
	for _, tt := range tests {
		synctest.Test(t, func(t *testing.T) {
			m := newFakeCluster()
			m.unavailable = map[env.Kind]string{env.Rebuild: "no command"}
			m.durability = map[string]history.Durability{"nsqd1": {Known: true}, "nsqd2": synced}
			var out bytes.Buffer
			tt.o.GoesOn, tt.o.Screen = true, &out
			m.must(t, tt.o)
			beforeFaults, _, _ := strings.Cut(out.String(), "leader-kill: kill -9")
			for _, want := range tt.want {
				if !strings.Contains(beforeFaults, want) {
					t.Errorf("the output lacks %q:\n%s", want, beforeFaults)
				}
			}
		})
	}
}

// A replicatingCluster has nsqds whose failover lasts for a while after each fault. One of their copies was
// orphaned before the run.
type replicatingCluster struct {
	*fakeCluster
	finished time.Time
}

func (r *replicatingCluster) Copies(context.Context, string) (*cluster.Copies, error) {
	return &cluster.Copies{
		Own:  &cluster.OwnCopies{Keeper: "replica", Complete: true},
		Kept: []cluster.Kept{{ID: "orphan"}, {ID: "primary", Connected: !time.Now().Before(r.finished)}},
	}, nil
}

func TestLiveRunWaitsForAFailover(t *testing.T) {
	for failover, want := range map[time.Duration]history.Status{
		recoveryTimeout / 2: history.Holds, 3 * recoveryTimeout / 2: history.Holds, time.Hour: history.Inconclusive,
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &replicatingCluster{fakeCluster: newFakeCluster()}
			r.onBegin = func(env.Fault) { r.finished = time.Now().Add(failover) }
			o := r.wired(Options{Drills: []string{"nsqd-crash"}, GoesOn: true, Dir: t.TempDir()})
			got, err := run(t.Context(), r, o, r, func(rec *history.Recorder) load {
				r.rec = rec
				return r
			})
			if got == nil {
				t.Fatal(err)
			}
			if c := claimOf(t, got, "faults/healed"); c.Status != want {
				t.Errorf("after a failover of %s: got %+v, want %s", failover, c, want)
			}
			if f := got.Faults[0]; f.Healed != 0 && f.Healed-f.Begin < failover {
				t.Errorf("the fault %+v healed before its failover of %s", f, failover)
			}
		})
	}
}
