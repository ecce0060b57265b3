package env

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/escape"
	"nsqraft/internal/testing/nsqtest"
)

func startProcesses(t *testing.T, change func(*ProcessesOptions)) *Processes {
	t.Helper()
	o := ProcessesOptions{Dir: t.TempDir(), NSQDs: 1, BinDir: programs(t), NoDisks: true, Seed: 1, MinTimeout: nsqtest.Timeout}
	if change != nil {
		change(&o)
	}
	e, err := OpenProcesses(o)
	return manage(t, e, err)
}

func withoutNSQDs(o *ProcessesOptions) { o.NSQDs = 0 }

var poll = nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: readyPause}

// write creates topics through a member, and waits until they are in its log.
func write(t testing.TB, e *Processes, node string) {
	t.Helper()
	for i := range 20 {
		poll.NoError(t, func() error { // a member refuses writes during an election
			return send(waitContext(t), http.MethodPost, nodeOf(e.cluster.Process(node)), "/topic/create?topic=t"+strings.Repeat("x", i+1))
		})
	}
}

// follower returns the names of a follower and of the leader.
func follower(t testing.TB, e *Processes) (follower, leader string) {
	t.Helper()
	for ctx := waitContext(t); ; time.Sleep(5 * time.Millisecond) {
		if l, err := e.cluster.Leader(ctx); err == nil {
			i := slices.IndexFunc(e.nodes, func(n string) bool { return n != l.Name })
			return e.nodes[i], l.Name
		}
		must(t, ctx.Err())
	}
}

// withDefaultTargets directs a one-way fault without targets at the leader and a follower, because
// followers exchange no traffic with each other.
func withDefaultTargets(t testing.TB, e *Processes, f Fault) Fault {
	if f.directed() && f.Targets == nil {
		follower, leader := follower(t, e)
		f.Targets = []string{leader, follower}
	}
	return f
}

// Each fault that needs no privileges is injected, verified and undone in turn.
func TestUnprivilegedProcessFaults(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, nil)
	for _, f := range []Fault{
		{Kind: Kill, Targets: []string{"n1"}},
		{Kind: Kill, Targets: []string{"n1", "n2", "n3", "nsqd1"}},
		{Kind: Stop, Targets: []string{"n2"}},
		{Kind: Pause, Targets: []string{"n3"}},
		{Kind: Pause, Targets: []string{"nsqd1"}},
		{Kind: Isolate, Targets: []string{"n1"}},
		{Kind: Cut},
		{Kind: Deaf, Targets: []string{"n2"}},
		{Kind: Mute, Targets: []string{"n3"}},
		{Kind: Inbound, Targets: []string{"n1", "n2", "n3"}},
		{Kind: OneWay},
		{Kind: Split, Targets: []string{"n1", "n2"}},
		{Kind: Isolate, Targets: []string{"n1", "n2", "n3"}},
		{Kind: Delay, Targets: []string{"n1"}, Amount: 20 * time.Millisecond, Jitter: 10 * time.Millisecond},
		{Kind: Unreach, Targets: []string{"n1"}},
		{Kind: Unreach, Targets: []string{"nsqd1"}},
		{Kind: Wipe, Targets: []string{"n3"}},
	} {
		if why := e.Missing(f.Kind); why != "" {
			t.Errorf("%s: %s", f, why)
			continue
		}
		f = withDefaultTargets(t, e, f)
		begin(t, e, f)
		end(t, e, f)
	}
	if ended := e.Ended(); len(ended) > 0 {
		t.Errorf("unexpected exits: %+v", ended)
	}
}

func TestOperatorProcedures(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, nil)
	for _, f := range []Fault{
		{Kind: Replace, Targets: []string{"n1"}},
		{Kind: Remove, Targets: []string{"n2"}},
		{Kind: Copy, Targets: []string{"n3"}},
		{Kind: Restore, Targets: []string{"n3"}},
	} {
		must(t, e.ctl(waitContext(t), "", "wait", "--members=3"))
		begin(t, e, f)
		end(t, e, f)
	}
	drainNSQD(t, e)
	if ended := e.Ended(); len(ended) > 0 {
		t.Errorf("unexpected exits: %+v", ended)
	}
}

func TestRemovalSucceedsIfNSQCtlFailsAfterItTookEffect(t *testing.T) {
	// Not parallel: a process that another test forks would keep the script open for writing.
	e := startProcesses(t, withoutNSQDs)
	must(t, e.ctl(waitContext(t), "", "wait", "--members=3"))
	script := "#!/bin/sh\n" + escape.Shell(filepath.Join(programs(t), "nsqctl")) + ` "$@"` + "\nexit 1\n"
	e.opts.BinDir = t.TempDir()
	must(t, os.WriteFile(filepath.Join(e.opts.BinDir, "nsqctl"), []byte(script), 0o700))
	if e.isRemoved(waitContext(t), "n2") {
		t.Error("n2 counts as removed before its removal")
	}
	begin(t, e, Fault{Kind: Remove, Targets: []string{"n2"}})
}

// drainNSQD drains an nsqd that has no consumers, and checks that it exits without being killed.
func drainNSQD(t *testing.T, e *Processes) {
	t.Helper()
	f := Fault{Kind: Drain, Targets: []string{"nsqd1"}, Amount: nsqtest.Timeout}
	if killed, err := e.Begin(waitContext(t), f); killed || err != nil || e.NSQDs()[0].PID != 0 {
		t.Errorf("drain: killed %v, error %v, PID %d; want false, nil, 0", killed, err, e.NSQDs()[0].PID)
	}
	end(t, e, f)
}

// A member with a damaged log serves again, if necessary after its data directory is emptied.
func TestMemberRecoversFromDamagedLog(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, withoutNSQDs)
	write(t, e, "n1")
	for _, kind := range []Kind{TornLog, FlipBit, TornLog, FlipBit} {
		victim, _ := follower(t, e)
		f := Fault{Kind: kind, Targets: []string{victim}}
		begin(t, e, f)
		p := e.cluster.Process(victim)
		poll.Until(t, victim+" exits or serves", func() bool {
			return p.State() == localcluster.Down || ping(t.Context(), nodeOf(p)) == nil
		})
		t.Logf("%s is %v: %s", victim, p.State(), p.LogEnd(1))
		end(t, e, f)
	}
}

// Ending one of two network faults leaves the other in effect.
func TestOverlappingNetworkFaults(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, withoutNSQDs)
	one, other := Fault{Kind: Isolate, Targets: []string{"n1"}}, Fault{Kind: Mute, Targets: []string{"n2"}}
	begin(t, e, one)
	begin(t, e, other)
	must(t, e.End(waitContext(t), one))
	if left := effects(e.breakages.faults(), e.nodes); len(left) != 2 || !left[path{"n2", "n1"}].Cut {
		t.Errorf("remaining effects %v, want only n2 muted", left)
	}
	if err := e.End(waitContext(t), one); err == nil {
		t.Error("second End succeeded, want an error")
	}
	must(t, e.Heal(waitContext(t)))
	awaitHealthy(t, e)
}

// Isolate each member in turn, and then cut a link that is already cut.
func TestOverlappingPartitions(t *testing.T) {
	t.Parallel()
	isolateEach(t, startProcesses(t, withoutNSQDs))
}

func isolateEach(t *testing.T, e *Processes) {
	for _, f := range []Fault{
		{Kind: Isolate, Targets: []string{"n1"}},
		{Kind: Isolate, Targets: []string{"n2"}},
		{Kind: Isolate, Targets: []string{"n3"}},
		{Kind: Cut, Targets: []string{"n1", "n2"}},
	} {
		begin(t, e, f)
	}
	must(t, e.Heal(waitContext(t)))
	awaitHealthy(t, e)
	follower, leader := follower(t, e)
	begin(t, e, Fault{Kind: Cut, Targets: []string{leader, follower}})
	begin(t, e, Fault{Kind: Cut, Targets: []string{follower, leader}})
}

// Heal undoes all faults that an aborted drill left, and restarts exited processes.
func TestHealUndoesAllFaults(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, nil)
	begin(t, e, Fault{Kind: Kill, Targets: []string{"n1"}})
	begin(t, e, Fault{Kind: Pause, Targets: []string{"n2"}})
	begin(t, e, Fault{Kind: Unreach, Targets: []string{"n3"}})
	must(t, e.cluster.Process("nsqd1").Kill())
	must(t, e.Heal(waitContext(t)))
	awaitHealthy(t, e)
	if left := e.breakages.faults(); len(left) > 0 {
		t.Errorf("faults %v remain after Heal, want none", left)
	}
}

func TestCloseSucceedsWithActiveFaults(t *testing.T) {
	t.Parallel()
	root := os.Geteuid() == 0 // root would mount file systems
	e := startProcesses(t, func(o *ProcessesOptions) { o.NoDisks = root })
	begin(t, e, Fault{Kind: Pause, Targets: []string{"n1"}})
	begin(t, e, Fault{Kind: Isolate, Targets: []string{"n2"}})
	if want := "per-process file systems require root"; !root && e.Missing(PowerCut) != want {
		t.Errorf("an ordinary user is told %q, want %q", e.Missing(PowerCut), want)
	}
}

func TestBeginRejectsInvalidFaults(t *testing.T) {
	e, cfg := newProcesses("processes", ProcessesOptions{Dir: t.TempDir(), NSQDs: 1, NoDisks: true, MinTimeout: nsqtest.Timeout})
	e.cluster = localcluster.New(cfg)
	e.net, e.noDisks = proxies{e.cluster, false}, "none"
	for want, f := range map[string]Fault{
		"unknown target n9":    {Kind: Kill, Targets: []string{"n9"}},
		"needs a target":       {Kind: Kill},
		"named twice":          {Kind: Kill, Targets: []string{"n1", "n1"}},
		`fault kind "melt"`:    {Kind: "melt", Targets: []string{"n1"}},
		"not an nsqlookupd":    {Kind: Isolate, Targets: []string{"nsqd1"}},
		"requires two targets": {Kind: Cut, Targets: []string{"n1"}},
		"must not be a target": {Kind: Split, Targets: []string{"n1", "n2", "n3"}},
		"requires a duration":  {Kind: Delay, Targets: []string{"n1"}},
		"require --env=netns":  {Kind: Loss, Targets: []string{"n1"}, Percent: 10},
		"between 1 and 100":    {Kind: Reorder, Targets: []string{"n1"}},
		"none":                 {Kind: PowerCut, Targets: []string{"n1"}},
	} {
		if _, err := e.Begin(t.Context(), f); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", f, err, want)
		}
	}
}

func TestNetworkFaultEffects(t *testing.T) {
	nodes := []string{"n1", "n2", "n3"}
	ms := time.Millisecond
	for _, tt := range []struct {
		name   string
		faults []Fault
		want   map[path]effect
	}{
		{"nothing", []Fault{{Kind: Kill, Targets: []string{"n1"}}}, map[path]effect{}},
		{"one way", []Fault{{Kind: Cut, Targets: []string{"n1", "n3"}}}, map[path]effect{{"n1", "n3"}: {Cut: true}}},
		{"deaf", []Fault{{Kind: Deaf, Targets: []string{"n1"}}}, map[path]effect{{"n2", "n1"}: {Cut: true}, {"n3", "n1"}: {Cut: true}}},
		{"lossy", []Fault{{Kind: Loss, Targets: []string{"n1"}, Percent: 30}}, map[path]effect{{"n1", "n2"}: {Loss: 30}, {"n1", "n3"}: {Loss: 30}}},
		{"split", []Fault{{Kind: Split, Targets: []string{"n1", "n2"}}}, map[path]effect{
			{"n1", "n3"}: {Cut: true}, {"n3", "n1"}: {Cut: true}, {"n2", "n3"}: {Cut: true}, {"n3", "n2"}: {Cut: true}}},
		{"unreachable", []Fault{{Kind: Unreach, Targets: []string{"n1"}}}, map[path]effect{
			{clients, "n1"}: {Cut: true}, {"n1", clients}: {Cut: true}}},
		{"together", []Fault{{Kind: Mute, Targets: []string{"n1"}}, {Kind: Delay, Targets: []string{"n1"}, Amount: 5 * ms, Jitter: ms}}, map[path]effect{
			{"n1", "n2"}: {Cut: true, Delay: 5 * ms, Jitter: ms}, {"n1", "n3"}: {Cut: true, Delay: 5 * ms, Jitter: ms},
			{"n2", "n1"}: {Delay: 5 * ms, Jitter: ms}, {"n3", "n1"}: {Delay: 5 * ms, Jitter: ms}}},
	} {
		got := effects(tt.faults, nodes)
		if len(got) != len(tt.want) {
			t.Errorf("%s: %v, want %v", tt.name, got, tt.want)
		}
		for p, e := range tt.want {
			if got[p] != e {
				t.Errorf("%s: %v is %v, want %v", tt.name, p, got[p], e)
			}
		}
	}
}

// Upstream nsqlookupds have no links to each other and no data on disk.
func TestFaultsAvailableForUpstream(t *testing.T) {
	e, cfg := newProcesses("processes", ProcessesOptions{Dir: t.TempDir(), Stock: true, MinTimeout: nsqtest.Timeout})
	e.cluster = localcluster.New(cfg)
	e.net = proxies{e.cluster, true}
	can := []Kind{Kill, Stop, Unreach, Wipe}
	for _, k := range Kinds() {
		if k == Pause || k == Throttle || k == ClockJump || k == LateClock {
			continue // depends on the system
		}
		if why := e.Missing(k); (why == "") != slices.Contains(can, k) {
			t.Errorf("Missing(%s) = %q, want available = %v", k, why, slices.Contains(can, k))
		}
	}
}

// Process faults also work on standalone nsqlookupds, such as upstream's.
func TestProcessFaultsOnUpstream(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, func(o *ProcessesOptions) { o.Stock = true })
	injectStockFaults(t, e)
}

func injectStockFaults(t *testing.T, e Env) {
	for _, k := range []Kind{Kill, Stop, Pause, Wipe, Unreach} {
		f := Fault{Kind: k, Targets: []string{"n1"}}
		begin(t, e, f)
		end(t, e, f)
	}
	if _, err := e.Begin(t.Context(), Fault{Kind: Isolate, Targets: []string{"n1"}}); err == nil || !strings.Contains(err.Error(), "do not connect to each other") {
		t.Errorf("isolating a standalone nsqlookupd: error %v, want \"do not connect to each other\"", err)
	}
}

// Started immediately reports a process that exits at startup, with its output.
func TestStartedReportsExitedProcess(t *testing.T) {
	bad := t.TempDir()
	must(t, os.WriteFile(filepath.Join(bad, "nsqlookupd"), []byte("#!/bin/sh\necho no such flag\nexit 2\n"), 0o700))
	e, err := OpenProcesses(ProcessesOptions{Dir: t.TempDir(), Lookupds: 1, BinDir: bad, NoDisks: true, Seed: 1, MinTimeout: nsqtest.Timeout})
	must(t, err)
	defer e.Close()
	err = Started(waitContext(t), e)
	if err == nil || !strings.Contains(err.Error(), "n1 exited (exit status 2)") || !strings.Contains(err.Error(), "no such flag") {
		t.Errorf("Started = %v, want the exit status and the output of n1", err)
	}
}

func TestThrottledProcessRunsUntilItIsSuspendedAgain(t *testing.T) {
	t.Parallel()
	e := startProcesses(t, func(o *ProcessesOptions) { o.Lookupds, o.NSQDs = 1, 0 })
	p, ctx := e.cluster.Process("n1"), waitContext(t)
	f := Fault{Kind: Throttle, Targets: []string{"n1"}, Amount: 200 * time.Millisecond, Percent: 50}
	begin(t, e, f)
	for _, want := range []localcluster.State{localcluster.Running, localcluster.Paused} {
		for p.State() != want {
			must(t, ctx.Err())
			time.Sleep(readyPause)
		}
	}
	end(t, e, f)
	if stopped(p.PID()) {
		t.Error("n1 is still suspended after the fault")
	}
}
