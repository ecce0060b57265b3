package drill

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/drill/report"
	"nsqraft/internal/drill/workload"
)

// electionDuration is how long a fakeCluster has no leader after a fault on its leader.
const electionDuration = 300 * time.Millisecond

// A fakeCluster is an in-memory cluster that accepts faults. It also acts as the workload.
type fakeCluster struct {
	unavailable    map[env.Kind]string // fault kinds that are unavailable, with the reason
	fails          env.Kind            // Begin fails after it has partly injected this kind
	hidden         env.Kind            // this kind has no observable effect
	unhealthyAfter env.Kind            // the cluster never recovers from this kind
	healErr        error               // returned by Heal
	loadErr        error               // returned immediately by the workload
	leaderlessFrom time.Time           // start of a period of 2*recoveryTimeout without a leader
	lastErr        error               // returned by the final reads
	nsqdErr        error               // returned by the preflight check of the nsqds
	removeErr      error               // returned by the deletion of the workload's topics
	noNSQDs        bool
	older          string // a member that does not report simulated nsqds
	simulated      int    // number of nsqds that another drill simulates
	onBegin        func(env.Fault)
	onRemove       func()
	calls          []history.Op // recorded by the workload in its third second
	durability     map[string]history.Durability
	exemption      fakeExemption
	problems       func(nsqd string) workload.Problems

	reconnected time.Time // when all nsqds are listed again
	graceEnd    time.Time // until when a closed session stays registered; guarded by mu
	backoffEnd  time.Time // until when n2 reports a backoff; guarded by mu

	mu        sync.Mutex
	broken    []env.Fault
	begun     []string
	healed    int
	unhealthy bool
	leader    string
	since     time.Time // when the leader's election completes
	term      uint64
	rec       *history.Recorder
	removed   bool
	snapshot  uint64   // the index that every member reports
	lookupds  []string // the arguments of the calls of SetLookupds
}

func newFakeCluster() *fakeCluster { return &fakeCluster{leader: "n1", term: 1, since: time.Now()} }

func (m *fakeCluster) Name() string { return "fake" }

func (m *fakeCluster) Nodes() []env.Node {
	return []env.Node{{Name: "n1", HTTP: "n1"}, {Name: "n2", HTTP: "n2"}, {Name: "n3", HTTP: "n3"}}
}

func (m *fakeCluster) NSQDs() []env.Node {
	if m.noNSQDs {
		return nil
	}
	return []env.Node{{Name: "nsqd1"}, {Name: "nsqd2"}}
}

func (m *fakeCluster) Missing(k env.Kind) string { return m.unavailable[k] }

func (m *fakeCluster) Begin(ctx context.Context, f env.Fault) (verified bool, err error) {
	m.mu.Lock()
	m.broken = append(m.broken, f)
	m.begun = append(m.begun, f.String())
	m.unhealthy = m.unhealthy || f.Kind == m.unhealthyAfter
	m.mu.Unlock()
	if m.onBegin != nil {
		m.onBegin(f)
	}
	if f.Kind == m.fails {
		return false, errors.New("injection failed")
	}
	return f.Kind != m.hidden, nil
}

func (m *fakeCluster) End(ctx context.Context, f env.Fault) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.broken = slices.DeleteFunc(m.broken, func(other env.Fault) bool { return other.String() == f.String() })
	return nil
}

func (m *fakeCluster) Heal(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := errors.Join(ctx.Err(), m.healErr); err != nil {
		return err
	}
	m.healed++
	m.broken = nil
	return nil
}

func (m *fakeCluster) Close() error { return nil }

func (m *fakeCluster) isTarget(node string) bool {
	return slices.ContainsFunc(m.broken, func(f env.Fault) bool { return slices.Contains(f.Targets, node) })
}

// Cluster returns the status that node reports. After a fault on the leader, the first unaffected
// member becomes the leader.
func (m *fakeCluster) Cluster(_ context.Context, node string) (*clusterinfo.Cluster, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isTarget(m.leader) {
		for _, n := range m.Nodes() {
			if !m.isTarget(n.Name) {
				m.leader, m.since = n.Name, time.Now().Add(electionDuration)
				m.term++
				break
			}
		}
	}
	if m.isTarget(node) {
		return nil, errors.New("member is down")
	}
	c := &clusterinfo.Cluster{NodeID: node, Ready: !m.unhealthy, Role: "follower", Term: m.term, Voters: 3, FailureTolerance: 1}
	c.TimeoutBackoff = node == "n2" && time.Now().Before(m.backoffEnd)
	if node != m.older {
		c.SimulatedNSQDs = new(m.simulated)
		if time.Now().Before(m.graceEnd) {
			*c.SimulatedNSQDs++
		}
	}
	for _, n := range m.Nodes() {
		c.Members = append(c.Members, &clusterinfo.Member{ID: n.Name, Voter: true, Healthy: !m.isTarget(n.Name), SnapshotIndex: m.snapshot})
	}
	if away := time.Since(m.leaderlessFrom); !time.Now().Before(m.since) && (away < 0 || away > 2*recoveryTimeout) {
		c.Leader = m.leader
		if node == m.leader {
			c.Role = "leader"
		}
	}
	return c, nil
}

func (m *fakeCluster) SnapshotMember(context.Context, string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.snapshot++
	return nil
}

func (m *fakeCluster) Topics(context.Context, []string) ([]string, error) { return nil, nil }

func (m *fakeCluster) Copies(context.Context, string) (*cluster.Copies, error) {
	return &cluster.Copies{Own: &cluster.OwnCopies{Complete: true}}, nil
}

// Run simulates one client that writes every 100 ms.
func (m *fakeCluster) Run(ctx context.Context) error {
	if m.loadErr != nil {
		return m.loadErr
	}
	client := m.rec.Client()
	timeouts := time.AfterFunc(3*time.Second, func() {
		for _, op := range m.calls {
			m.rec.Op(op)
		}
	})
	defer timeouts.Stop()
	for ctx.Err() == nil {
		op := history.Op{Kind: history.CreateTopic, Client: client, Node: "n3", Topic: "t", Call: m.rec.Now(), Outcome: history.Done}
		op.Return = m.rec.Now()
		m.rec.Op(op)
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
	return nil
}

// reconnectDuration is how long the nsqds of a fakeCluster need to register again.
const reconnectDuration = 4 * time.Second

func (m *fakeCluster) Reconnect() {
	if time.Since(m.reconnected) > reconnectInterval { // otherwise they are already reconnecting
		m.reconnected = time.Now().Add(reconnectDuration)
	}
}

func (m *fakeCluster) Complete(context.Context) bool { return !time.Now().Before(m.reconnected) }

func (m *fakeCluster) Storm(context.Context, int, int) (func(), error) { return func() {}, nil }

func (m *fakeCluster) Crowd(context.Context, int) (func(), error) { return func() {}, nil }

func (m *fakeCluster) Bursts(context.Context, string) func() { return func() {} }

func (m *fakeCluster) ReduceWrites() func() { return func() {} }

func (m *fakeCluster) Slow() func() { return func() {} }

func (m *fakeCluster) Tombstones(context.Context) error { return nil }

func (m *fakeCluster) MakeTopics(_ context.Context, _ string, n int) ([]string, error) {
	return make([]string, n), nil
}

func (m *fakeCluster) DeleteTopic(context.Context, string, string) error { return nil }

func (m *fakeCluster) Look(context.Context, []string, time.Duration) error { return nil }

func (m *fakeCluster) Held(_ context.Context, nsqd string) ([]history.Held, error) {
	return []history.Held{{At: m.rec.Now(), Node: nsqd, Topic: "m", Channel: "c", Messages: 7}}, nil
}

func (m *fakeCluster) Problems(_ context.Context, nsqd string) workload.Problems {
	if m.problems == nil {
		return workload.Problems{}
	}
	return m.problems(nsqd)
}

func (m *fakeCluster) LastReads(context.Context) error { return m.lastErr }

func (m *fakeCluster) Backlog(context.Context) []history.Backlog {
	return []history.Backlog{{Node: "nsqd1", Topic: "m", Channel: "c", Messages: 7}}
}

func (m *fakeCluster) Remove(context.Context) error {
	m.removed = true
	if m.onRemove != nil {
		m.onRemove()
	}
	return m.removeErr
}

func (m *fakeCluster) Progress() workload.Progress {
	return workload.Progress{LookupsPerSecond: 12, RegisterP99: 1500 * time.Microsecond, Sessions: 60}
}

// A fakeExemption records whether the cluster has the workload's policy.
type fakeExemption struct {
	err          error // returned by Set, which still stores the policy
	set, removed bool
}

func (x *fakeExemption) Set(context.Context) error {
	x.set = true
	return x.err
}

func (x *fakeExemption) Remove(ctx context.Context) error {
	x.removed = ctx.Err() == nil
	return ctx.Err()
}

func (x *fakeExemption) RemoveCommand() string { return "nsqctl policy rm 'tag*'" }

// wired returns o with the fields that Run sets.
func (m *fakeCluster) wired(o Options) Options {
	o.checkNSQDs = func(context.Context, env.Env) error { return m.nsqdErr }
	o.readDurability = func(context.Context, env.Env) (map[string]history.Durability, error) { return m.durability, nil }
	o.meter = func(*history.Recorder) func() { return func() {} }
	o.exemption = &m.exemption
	return o
}

// drill runs drills on m. Call it in a synctest bubble.
func (m *fakeCluster) drill(ctx context.Context, t *testing.T, o Options) (*history.Run, error) {
	t.Helper()
	o.Dir = t.TempDir()
	return run(ctx, m, m.wired(o), m, func(r *history.Recorder) load {
		m.rec = r
		return m
	})
}

// must is like drill, but fails the test on an error.
func (m *fakeCluster) must(t *testing.T, o Options) *history.Run {
	t.Helper()
	run, err := m.drill(t.Context(), t, o)
	if err != nil {
		t.Fatal(err)
	}
	return run
}

// claimOf checks run and returns the result with the given ID. It fails the test if there is none.
func claimOf(t *testing.T, run *history.Run, id string) history.Claim {
	t.Helper()
	all := history.Check(run, history.Limits{})
	i := slices.IndexFunc(all, func(c history.Claim) bool { return c.ID == id })
	if i < 0 {
		t.Fatalf("the results lack %s", id)
	}
	return all[i]
}

func faultSummaries(run *history.Run) (all []string) {
	for _, f := range run.Faults {
		all = append(all, f.Drill+" "+f.Kind+" "+f.Target)
	}
	return all
}

func TestRunRecordsFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		run := m.must(t, Options{Drills: []string{"leader-kill", "nsqd-crash"}, Times: 2, Seed: 1})
		if len(run.Faults) != 4 || len(m.broken) > 0 || m.removed {
			t.Fatalf("%d faults, still active %v, topics removed %v; want 4, none, false", len(run.Faults), m.broken, m.removed)
		}
		if s := run.Header.Starts; len(s) != 4 || s[1] != (history.Start{Drill: "nsqd-crash", At: run.Faults[1].Begin - backlogBuilds}) {
			t.Errorf("drill starts %+v, want 4, with nsqd-crash before its backlog builds", s)
		}
		f := run.Faults[0]
		if f.OldLeader != "n1" || f.NewLeader != "n2" || !f.Verified || f.End-f.Begin < brief || f.Healed < f.End {
			t.Errorf("first fault %+v, want a verified and healed fault with a leader change from n1 to n2", f)
		}
		if h := run.Faults[1].Held; len(h) != 1 || h[0].Messages != 7 || h[0].Node != run.Faults[1].Target || f.Held != nil {
			t.Errorf("held messages: %+v for the nsqd and %+v for the member; want 7 and none", h, f.Held)
		}
		if h := run.Header; h.Quiet == 0 || h.Ended != "" || h.Interrupted || h.Length < h.Quiet {
			t.Errorf("header %+v, want a completed run with a quiet period", h)
		}
	})
}

func TestPreflightRefusesAnUnusableNSQDBeforeAnyFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.nsqdErr = errors.New("status 403")
		o := Options{Drills: []string{"leader-kill"}, GoesOn: true}
		if run, err := m.drill(t.Context(), t, o); run != nil || !errors.Is(err, m.nsqdErr) || len(m.begun) > 0 {
			t.Errorf("run returned %v after faults %v, want the preflight error and no faults", err, m.begun)
		}
	})
}

func TestFailingWorkloadPreventsAllFaultsOnALiveCluster(t *testing.T) {
	calls := func(kind history.Kind, node string, done, failed int) []history.Op {
		return slices.Concat(slices.Repeat([]history.Op{{Kind: kind, Node: node, Outcome: history.Done}}, done),
			slices.Repeat([]history.Op{{Kind: kind, Node: node, Outcome: history.Unknown, Error: "timeout"}}, failed))
	}
	for _, tt := range []struct {
		name  string
		calls []history.Op
		live  bool
		want  string // in the error; "": the drill runs
	}{
		{"connections fail", calls(history.Connect, "n1", 73, 181), true, `connect at n1: 181 of 254 calls failed, the first with "timeout"`},
		{"one nsqd fails", append(calls(history.Publish, "nsqd1", 900, 0), calls(history.Publish, "nsqd2", 0, 9)...), true, "publish at nsqd2"},
		{"advice", calls(history.Connect, "n1", 0, 9), true, "check these daemons and the network path"},
		{"one kind fails", append(calls(history.Lookup, "n1", 900, 0), calls(history.Register, "n1", 8, 1)...), true, "register at n1"},
		{"a tenth fails", calls(history.Lookup, "n1", 90, 10), true, ""},
		{"sessions end unobserved", calls(history.Disconnect, "n1", 0, 9), true, ""},
		{"local cluster", calls(history.Connect, "n1", 0, 9), false, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newFakeCluster()
				m.calls = tt.calls
				run, err := m.drill(t.Context(), t, Options{Drills: []string{"leader-kill"}, GoesOn: tt.live})
				if tt.want == "" {
					if err != nil || len(m.begun) != 1 {
						t.Errorf("run returned %v after faults %v, want one fault", err, m.begun)
					}
					return
				}
				if run != nil || !errors.Is(err, errWorkloadFails) || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("run returned a history: %t, and %v; want none, and %q", run != nil, err, tt.want)
				}
				if len(m.begun) > 0 || !m.removed || !m.exemption.removed {
					t.Errorf("faults %v, topics removed %t, policy removed %t; want none, true, true", m.begun, m.removed, m.exemption.removed)
				}
			})
		})
	}
}

func TestProgressDistinguishesSilentMembersFromAMissingLeader(t *testing.T) {
	for want, answers := range map[string]map[string]*clusterinfo.Cluster{
		"no response; ": {"n1": nil, "n2": nil},
		"no leader; ":   {"n1": nil, "n2": {Role: "follower"}},
	} {
		rec, err := history.NewRecorder(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		newScreen(&out, false, rec, newFakeCluster(), new(health)).progress(answers)
		if _, err := rec.Close(history.Header{}); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("the status line is %q (%v), want %q", &out, err, want)
		}
	}
}

func TestBacklogIsRecordedIfTheFinalReadsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.lastErr = errors.New("7 messages are still to be delivered")
		run, err := m.drill(t.Context(), t, Options{Drills: []string{"leader-kill"}})
		if !errors.Is(err, m.lastErr) || len(run.Header.Backlog) != 1 {
			t.Errorf("run returned %v with backlog %v, want the read error and one backlog entry", err, run.Header.Backlog)
		}
	})
}

// The seed determines the drills and their targets. A failed drill does not change the sequence of
// the others.
func TestSeedDeterminesDrillsAndTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := func(seed uint64, fails env.Kind) []string {
			m := newFakeCluster()
			m.fails = fails
			return faultSummaries(m.must(t, Options{Profile: "long", Duration: 10 * time.Minute, Seed: seed}))
		}
		first := faults(1, "")
		if again := faults(1, ""); !slices.Equal(first, again) {
			t.Errorf("the same seed gave different faults: %v\nand %v", first, again)
		}
		// A failed drill ends early, so more drills fit into the run.
		drills := func(faults []string) (names []string) {
			for _, f := range faults {
				name, _, _ := strings.Cut(f, " ")
				names = append(names, name)
			}
			return slices.Compact(names)
		}
		failing := drills(faults(1, env.Kill))
		if want := drills(first); !slices.Equal(failing[:20], want[:20]) {
			t.Errorf("drills with failures: %v\nwant the same start as without failures: %v", failing, want)
		}
		if other := faults(2, ""); slices.Equal(first, other) {
			t.Errorf("different seeds gave the same faults: %v", first)
		}
	})
}

func TestLongProfileStopsAfterItsDuration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run := newFakeCluster().must(t, Options{Profile: "long", Duration: time.Hour, Seed: 1})
		if l := run.Header.Length; l < time.Hour || l > time.Hour+2*time.Minute || len(run.Faults) < 100 {
			t.Errorf("a one-hour run took %s with %d faults, want at most 62m and at least 100 faults", l, len(run.Faults))
		}
	})
}

// A fault whose injection fails is undone and marked as unverified. The run continues.
func TestFailedInjectionIsUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.fails = env.Pause
		var out bytes.Buffer
		run := m.must(t, Options{Drills: []string{"leader-pause", "leader-kill"}, Screen: &out})
		if got := faultSummaries(run); len(got) != 2 || m.healed != 1 {
			t.Fatalf("faults %v, healed %d times; want 2 faults and 1 heal", got, m.healed)
		}
		f := run.Faults[0]
		if f.Verified || f.End == 0 || f.Healed == 0 || !strings.Contains(f.Note, "injection failed") {
			t.Errorf("failed fault %+v, want it unverified, ended and healed, with the error in its note", f)
		}
		if !strings.Contains(out.String(), "leader-pause could not be completed: pause n1: injection failed") {
			t.Errorf("the output does not report the failure:\n%s", &out)
		}
	})
}

// A drill that fails before it injects a fault makes the run inconclusive. A drill of nsqds is
// skipped if the cluster has none.
func TestIncompleteDrillMakesRunInconclusive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.leaderlessFrom = time.Now().Add(warmUp / 2)
		run := m.must(t, Options{Drills: []string{"leader-kill"}})
		if len(run.Faults) > 0 || len(run.Header.Failed) != 1 || !strings.Contains(run.Header.Failed[0], "leader-kill: the drill requires a leader") {
			t.Fatalf("faults %v, failed drills %q; want no faults and leader-kill as failed", faultSummaries(run), run.Header.Failed)
		}
		r := &report.Report{Run: run, Claims: history.Check(run, history.Limits{})}
		if code := r.ExitCode(); code != 3 {
			t.Errorf("exit code %d, want 3", code)
		}
		m = newFakeCluster()
		m.noNSQDs = true
		run = m.must(t, Options{Drills: []string{"follower-kill", "nsqd-crash"}})
		if run.Header.Skipped["nsqd-crash"] == "" || len(run.Header.Failed) > 0 {
			t.Errorf("without an nsqd: skipped %v, failed %q; want nsqd-crash skipped and none failed", run.Header.Skipped, run.Header.Failed)
		}
	})
}

func TestFaultWithoutEffectMakesRunInconclusive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.hidden = env.Kill
		run := m.must(t, Options{Drills: []string{"leader-kill"}})
		r := &report.Report{Run: run, Claims: history.Check(run, history.Limits{})}
		if code := r.ExitCode(); code != 3 {
			t.Errorf("exit code %d, want 3", code)
		}
		if !slices.ContainsFunc(r.Claims, func(c history.Claim) bool {
			return c.ID == "faults/effective" && c.Status == history.Inconclusive
		}) {
			t.Errorf("results %+v, want faults/effective inconclusive", r.Claims)
		}
	})
}

// An interrupt during a fault undoes the fault and keeps the history so far.
func TestInterruptUndoesFaultsAndKeepsHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		m.onBegin = func(f env.Fault) {
			if f.Kind == env.Pause {
				time.AfterFunc(time.Second, interrupt)
			}
		}
		run, err := m.drill(ctx, t, Options{Drills: []string{"leader-kill", "leader-pause", "follower-kill"}, GoesOn: true})
		if !errors.Is(err, context.Canceled) || errors.Is(err, ErrLeft) {
			t.Errorf("run returned %v, want context.Canceled without ErrLeft", err)
		}
		if len(m.broken) > 0 || m.healed != 1 || !m.removed {
			t.Errorf("still active %v, healed %d times, topics removed %v; want none, 1, true", m.broken, m.healed, m.removed)
		}
		if run == nil || len(run.Faults) != 2 || len(run.Ops) < 50 {
			t.Fatalf("history %+v, want 2 faults and at least 50 calls", run)
		}
		if f := run.Faults[1]; f.End == 0 || f.Healed != 0 || f.Note != "" {
			t.Errorf("last fault %+v, want it ended, not healed and without a note", f)
		}
		if h := run.Header; !h.Interrupted || h.Quiet != 0 {
			t.Errorf("header %+v, want an interrupted run without a quiet period", h)
		}
		for _, c := range history.Check(run, history.Limits{}) {
			if len(c.Violations) > 0 {
				t.Errorf("the interrupt caused a violation: %+v", c)
			}
		}
	})
}

func TestInterruptReportsFaultsThatRemain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.healErr = errors.New("heal failed")
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		m.onBegin = func(env.Fault) { interrupt() }
		_, err := m.drill(ctx, t, Options{Drills: []string{"leader-kill"}})
		if !errors.Is(err, ErrLeft) || !errors.Is(err, m.healErr) {
			t.Errorf("run returned %v, want ErrLeft and the error of Heal", err)
		}
	})
}

// The run stops if the cluster does not recover, and keeps the history so far.
func TestUnhealthyClusterStopsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.unhealthyAfter = env.Pause
		run, err := m.drill(t.Context(), t, Options{Drills: []string{"leader-pause", "leader-kill"}})
		if err == nil || !strings.Contains(err.Error(), "still unhealthy") {
			t.Errorf("run returned %v, want \"still unhealthy\"", err)
		}
		if run == nil || len(run.Faults) != 1 || run.Faults[0].Healed != 0 || run.Header.Ended == "" || run.Header.Interrupted {
			t.Fatalf("history %+v, want one unhealed fault and a reason for the early end", run)
		}
		m = newFakeCluster()
		m.unhealthy = true
		if run, err := m.drill(t.Context(), t, Options{Drills: []string{"leader-kill"}}); run != nil || err == nil || len(m.begun) > 0 {
			t.Errorf("initially unhealthy cluster: error %v, faults %v; want an error and no faults", err, m.begun)
		}
	})
}

func TestWorkloadErrorStopsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.loadErr = errors.New("no clients")
		_, err := m.drill(t.Context(), t, Options{Drills: []string{"leader-kill"}})
		if !errors.Is(err, m.loadErr) || errors.Is(err, context.Canceled) || len(m.begun) > 0 {
			t.Errorf("run returned %v after faults %v, want the workload's error and no faults", err, m.begun)
		}
	})
}

func TestUnavailableDrillIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.unavailable = map[env.Kind]string{env.Pause: "no signals"}
		run := m.must(t, Options{Drills: []string{"leader-pause", "leader-kill"}})
		if got := fmt.Sprint(run.Header.Skipped); got != "map[leader-pause:no signals]" || len(run.Faults) != 1 {
			t.Errorf("skipped %s, faults %v; want leader-pause skipped and one fault", got, faultSummaries(run))
		}
	})
}

// On a terminal, each progress line overwrites the previous one. Other outputs get fewer lines.
func TestProgressOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		screen := func(terminal bool) (text string, lines int) {
			var out bytes.Buffer
			newFakeCluster().must(t, Options{Drills: []string{"leader-kill"}, Screen: &out, Terminal: terminal})
			return out.String(), strings.Count(out.String(), "60 sessions")
		}
		plain, few := screen(false)
		live, many := screen(true)
		for _, want := range []string{"leader-kill: kill -9 the leader", "  kill n1", "  n2 replaced n1 as leader\n", "  end of kill n1",
			"n2 is the leader; 12 lookups/s; 0 registrations/s, p99 1.5ms; 0 messages/s; 60 sessions\n"} {
			if !strings.Contains(plain, want) {
				t.Errorf("output lacks %q:\n%s", want, plain)
			}
		}
		if strings.Contains(plain, "\r") || strings.Contains(live, "sessions\n") || !strings.Contains(live, "sessions\r\x1b[K") {
			t.Errorf("want overwritten lines only on a terminal; plain output:\n%q\nterminal output:\n%q", plain, live)
		}
		if strings.Contains(live, "\n") || !strings.Contains(live, "leader-kill: kill n1; ") {
			t.Errorf("want only status lines on a terminal, which name the drill and its fault:\n%q", live)
		}
		if strings.HasSuffix(live, "sessions") {
			t.Error("the last status line remains, so the next output would continue it")
		}
		if few < 2 || many < 4*few {
			t.Errorf("%d plain progress lines and %d on a terminal, want at least 2 and four times as many", few, many)
		}
	})
}

func TestInterruptedRunWritesCompleteFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		ctx, interrupt := context.WithCancel(t.Context())
		m.onBegin = func(env.Fault) { interrupt() }
		defer interrupt()
		dir := t.TempDir()
		run, _ := run(ctx, m, m.wired(Options{Drills: []string{"leader-kill"}, Dir: dir}), m, func(r *history.Recorder) load { m.rec = r; return m })
		again, err := history.ReadDir(dir)
		if err != nil || len(again.Ops) != len(run.Ops) || !again.Header.Interrupted {
			entries, _ := os.ReadDir(dir)
			t.Errorf("ReadDir = %v, %v; want the whole interrupted run; the directory contains %v", again, err, entries)
		}
	})
}

func TestNextDrillWaitsForAReportedBackoff(t *testing.T) {
	for _, tt := range []struct {
		name            string
		backoff         time.Duration // from the start of the first fault
		earliest, limit time.Duration // of the second fault, from the same moment
	}{
		{name: "none", limit: 8 * time.Second},
		{name: "ends", backoff: 15 * time.Second, earliest: 15 * time.Second, limit: 16 * time.Second},
		{name: "never ends", backoff: time.Hour, earliest: 5*time.Second + backoffEnds, limit: 8*time.Second + backoffEnds},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newFakeCluster()
				m.onBegin = func(f env.Fault) {
					m.mu.Lock()
					defer m.mu.Unlock()
					if f.Kind == env.Pause {
						m.backoffEnd = time.Now().Add(tt.backoff)
					}
				}
				faults := m.must(t, Options{Drills: []string{"leader-pause", "leader-isolated"}}).Faults
				if got := faults[1].Begin - faults[0].Begin; got < tt.earliest || got > tt.limit {
					t.Errorf("the second fault began after %s, want %s to %s", got, tt.earliest, tt.limit)
				}
			})
		})
	}
}

func TestNextDrillWaitsForTheEndOfARaftBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := newFakeCluster().must(t, Options{Drills: []string{"throttled-members", "leader-kill", "leader-kill"}}).Faults
		first, second := faults[1].Begin-faults[0].Healed, faults[2].Begin-faults[1].Healed
		if first < backoffEnds || second != pauseBetweenDrills {
			t.Errorf("pauses of %s and %s, want at least %s and %s", first, second, backoffEnds, pauseBetweenDrills)
		}
	})
}
