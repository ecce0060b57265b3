package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"nsqraft/internal/drill"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/drill/report"
	"nsqraft/internal/version"
)

// A runFlags holds the arguments and flags of nsqdrill run.
type runFlags struct {
	place   clusterFlags
	against string // ours, stock, both
	out     string
	custom  drill.CustomFault
	opts    drill.Options
	command string // repeats the whole invocation
}

func (p *program) runCommand() *cobra.Command {
	t := &runFlags{place: clusterFlags{say: p.say, minTimeout: p.minTimeout}}
	cmd := &cobra.Command{
		Use:   "run [DRILL...]",
		Short: "Run drills against a cluster and write a report",
		Long: `Start a temporary cluster and a workload, and run the named drills in order. Without
drill names, run the drills of --profile. Then check every response that the clients
received, and write a report.

Faults affect only the cluster that nsqdrill started. To inject faults into a running
cluster instead, name it with --compose-project or --lookupd-http-address and add
--yes-break-it.

Exit codes: 0 all invariants hold, 1 an invariant was violated, 2 a time bound was
missed, 3 inconclusive, 4 no drill was run, 130 interrupted.`,
		Example: `  nsqdrill run
  nsqdrill run leader-kill --times=20
  nsqdrill run custom --exec-begin='custom=kill -STOP {pid}' --exec-end='custom=kill -CONT {pid}'
  nsqdrill run --profile=standard --against=both --stock-bin-dir=bin/stock --out=report`,
		RunE: func(cmd *cobra.Command, args []string) error {
			t.opts.Drills = args
			return p.drill(cmd.Context(), cmd, t)
		},
	}

	t.place.flags(cmd)
	f := cmd.Flags()
	t.registerCustom(f)
	f.StringVar(&t.opts.Profile, "profile", "smoke",
		"set of drills to run if none is named: smoke (one minute), standard (13 minutes), "+
			"copies (message replication, two minutes) or long (random drills for --duration)")
	f.IntVar(&t.opts.Times, "times", 1, "number of times to run each drill; rolling-upgrade starts a new cluster each time")
	f.DurationVar(&t.opts.Duration, "duration", time.Hour, "how long --profile=long runs")
	f.Uint64Var(&t.opts.Seed, "seed", 0, "seed for the random choices of drills and clients (default: a random seed, shown in the report)")
	f.StringVar(&t.out, "out", "",
		"directory to write the report to; an earlier run there that did not pass is moved to failed/ "+
			"(default: nsqdrill-<date>-<seed>)")
	f.StringVar(&t.against, "against", "ours",
		"implementation to test: ours (nsqraft), stock (upstream NSQ) or both (compare them, using the same seed)")

	f.IntVar(&t.opts.Load.Sessions, "sessions", 0, "number of simulated nsqds (default: 60)")
	f.IntVar(&t.opts.Load.Messages, "messages", 0, "messages per second to publish to each real nsqd (default: 100)")
	f.IntVar(&t.opts.Crowd, "crowd", 0,
		"number of topics that the rejoining member must fetch in the drills thin-link, far-node and slow-disk (default: 30,000)")
	f.Float64Var(&t.opts.Load.TimeScale, "time-scale", 0,
		"factor from 1 to 10 by which to shorten the 15 s PING interval of simulated nsqds (default: 1)")
	return cmd
}

func (p *program) drill(ctx context.Context, cmd *cobra.Command, t *runFlags) error {
	if t.opts.Seed == 0 {
		t.opts.Seed = rand.Uint64N(1_000_000) + 1
	}
	if t.out == "" {
		t.out = fmt.Sprintf("nsqdrill-%s-%d", time.Now().Format("20060102-150405"), t.opts.Seed)
	}

	if err := t.check(); err != nil {
		return err
	}
	err := t.readCustom(cmd.Flags())
	if err != nil {
		return err
	}
	t.place.applyDefaults(cmd)
	if t.against != "ours" && t.against != "stock" && t.against != "both" {
		return fmt.Errorf("--against=%s: must be ours, stock or both", t.against)
	}
	if t.against == "both" {
		if err := t.place.validateUpstream(); err != nil { // fail before the nsqraft run takes minutes
			return err
		}
	}
	t.command, err = p.repeatCommand(t.opts.Seed)
	if err != nil {
		return err
	}

	previous := report.ReadPrevious(t.out)
	kept, err := clearOutput(t.out, previous)
	if err != nil {
		return fmt.Errorf("clear the earlier run from %s: %w", t.out, err)
	}
	if kept != "" {
		p.say("the earlier run in this directory did not pass; it is kept in " + kept)
	}

	r, err := p.runAll(ctx, t)
	if r == nil {
		return errors.Join(err, ctx.Err())
	}
	r.Previous = previous
	return errors.Join(err, p.writeVerdict(ctx, r, t.out))
}

// runAll makes the runs that t selects and returns the main report without writing it. If a later
// run fails, it returns both the report so far and the error.
func (p *program) runAll(ctx context.Context, t *runFlags) (*report.Report, error) {
	if t.isSeries() {
		return p.runSeries(ctx, t)
	}
	r, err := p.runOnCluster(ctx, t, t.out, t.against == "stock", nil)
	if err != nil {
		return nil, err
	}
	err = p.repeatNarrowMisses(ctx, t, r)
	if err == nil && t.against == "both" && ctx.Err() == nil {
		r.Baseline, err = p.baseline(ctx, t, r.Run.Faults)
	}
	return r, err
}

// baselineDir is the subdirectory of a report that holds the run against upstream NSQ.
const baselineDir = "stock"

// recheck checks the recorded runs in dir and returns the main report without writing it. It
// writes the reports of the other runs below out.
func recheck(ctx context.Context, dir, out string) (*report.Report, error) {
	if r, err := recheckSeries(ctx, dir, out); r != nil || err != nil {
		return r, err
	}
	run, err := history.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return nil, err
	}
	r := checkRun(ctx, run, dir, history.Limits{Dir: out}, nil)
	again, err := recheckPart(ctx, dir, out, report.RepetitionDir)
	if err != nil {
		return nil, err
	}
	if again != nil {
		r.AddRepetition(again)
	}
	r.Baseline, err = recheckPart(ctx, dir, out, baselineDir)
	return r, err
}

// recheckPart checks the run in the subdirectory name of dir, and writes its report to the same
// subdirectory of out. It returns nil if there is no such subdirectory.
func recheckPart(ctx context.Context, dir, out, name string) (*report.Report, error) {
	dir, out = filepath.Join(dir, name), filepath.Join(out, name)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	run, err := history.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return nil, err
	}
	r := checkRun(ctx, run, dir, history.Limits{Dir: out}, nil)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return r, r.Write(out)
}

// baseline runs the same drills against upstream NSQ, and writes that report to the stock
// subdirectory.
func (p *program) baseline(ctx context.Context, t *runFlags, like []history.Fault) (*report.Report, error) {
	fmt.Fprintln(p.stderr, "running the same drills against upstream NSQ")
	dir := filepath.Join(t.out, baselineDir)
	r, err := p.runOnCluster(ctx, t, dir, true, like)
	if err == nil {
		err = r.Write(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("run against upstream NSQ: %w", err)
	}
	return r, nil
}

// runOnCluster runs the drills against one cluster, with its files in dir, and returns the report
// without writing it. The faults reuse the targets in like, which may be nil.
func (p *program) runOnCluster(ctx context.Context, t *runFlags, dir string, stock bool, like []history.Fault) (*report.Report, error) {
	_, err := os.Stat(dir)
	fresh := errors.Is(err, fs.ErrNotExist)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	// A starting cluster would delay the fsyncs. If they fail, the usual bounds apply.
	fsync, _ := fsyncCost(dir)

	t.place.copies = !stock && t.opts.NeedCopies()
	e, err := t.place.open(ctx, filepath.Join(dir, "nodes"), stock, t.opts.Seed)
	if err != nil {
		if fresh && t.place.running() { // the directory contains no daemon logs
			err = errors.Join(err, os.RemoveAll(dir))
		}
		return nil, err
	}

	opts := t.opts
	opts.Copies = t.place.copies && t.place.local()
	opts.Dir = dir
	opts.Stock = stock
	opts.GoesOn = t.place.external()
	opts.Screen = p.stderr
	if f, ok := p.stderr.(*os.File); ok {
		opts.Terminal = term.IsTerminal(int(f.Fd()))
	}
	opts.Watch = opts.GoesOn && !t.place.consent
	opts.Load.Grace = t.place.grace
	opts.Load.Tombstone = t.place.tombstone
	opts.Like = like
	opts.Header = p.header(t, dir, fsync)
	opts.Runnable = runnable

	run, err := runAndClose(ctx, e, opts)
	if run == nil {
		return nil, errors.Join(err, ctx.Err())
	}

	limits := history.Limits{Dir: dir}
	if run.Header.Interrupted {
		if !errors.Is(err, drill.ErrLeft) {
			err = nil // the error only reports the interrupt
		}
		p.interrupted(err)
		ctx = context.WithoutCancel(ctx)
		limits.Total = interruptedCheckLimit
	}
	fmt.Fprintln(p.stderr, "checking the recorded history")
	return checkRun(ctx, run, dir, limits, err), nil
}

// runAndClose runs the drills and closes e. A second signal does not end the cleanup of a cluster that is
// in use, whose steps all have timeouts.
func runAndClose(ctx context.Context, e env.Env, opts drill.Options) (*history.Run, error) {
	if opts.GoesOn && !opts.Watch {
		defer catchRepeatedSignals()()
	}
	run, err := drill.Run(ctx, e, opts)
	if closed := e.Close(); closed != nil {
		err = errors.Join(err, fmt.Errorf("%w: %w", drill.ErrLeft, closed))
	}
	return run, err
}

// interruptedCheckLimit limits the linearizability searches of an interrupted run.
const interruptedCheckLimit = 3 * time.Second

// checkRun checks run, whose files are in dir, and returns its report. err is a failure of the
// run that its header may not record. If ctx is done, the linearizability searches stop and are
// inconclusive.
func checkRun(ctx context.Context, run *history.Run, dir string, limits history.Limits, err error) *report.Report {
	limits.Memory = memory()
	r := &report.Report{Run: run, Dir: dir, Claims: history.CheckContext(ctx, run, limits), Broken: run.Header.Ended}
	switch {
	case run.Header.Interrupted:
		r.Broken = fmt.Sprintf("nsqdrill was interrupted after %s", run.Header.Length.Round(100*time.Millisecond))
		if errors.Is(err, drill.ErrLeft) {
			r.Broken += ", and " + err.Error()
		}
	case err != nil:
		r.Broken = err.Error()
	}
	return r
}

// header returns the conditions of a run whose files are in dir. fsync is as in machine.
func (p *program) header(t *runFlags, dir string, fsync time.Duration) history.Header {
	h := history.Header{
		ID:        fmt.Sprintf("%s-%d", time.Now().UTC().Format("20060102T150405Z"), t.opts.Seed),
		Started:   time.Now(),
		Command:   t.command,
		Versions:  map[string]string{"nsqdrill": version.Version},
		Machine:   machine(fsync),
		Cores:     runtime.NumCPU(),
		TimeScale: max(1, t.opts.Load.TimeScale),
		Grace:     t.place.grace,
		Inactive:  t.place.inactive,
		Tombstone: t.place.tombstone,
	}
	if t.place.local() { // the disks of other clusters are not measured
		h.Fsync, h.Disk = fsync, dir
	}
	return h
}

// check validates the drill names and flag values.
func (t *runFlags) check() error {
	for _, name := range t.opts.Drills {
		if drill.Named(name) == nil {
			return drill.Unknown(name)
		}
	}

	load := t.opts.Load
	switch {
	case t.place.olderBinDir != "" && !slices.Equal(t.opts.Drills, []string{"rolling-upgrade"}):
		return errors.New("--older-bin-dir requires rolling-upgrade to be the only drill; " +
			"run: nsqdrill run rolling-upgrade --older-bin-dir=DIRECTORY")
	case t.place.olderBinDir != "" && t.against != "ours":
		return errors.New("--older-bin-dir requires --against=ours, because upstream NSQ cannot run rolling-upgrade")
	case t.opts.Times < 1:
		return fmt.Errorf("--times=%d: must be at least 1", t.opts.Times)
	case t.opts.Duration <= 0:
		return fmt.Errorf("--duration=%s: must be positive", t.opts.Duration)
	case load.Sessions < 0 || load.Messages < 0:
		return fmt.Errorf("--sessions=%d, --messages=%d: the values must not be negative", load.Sessions, load.Messages)
	case t.opts.Crowd < 0:
		return fmt.Errorf("--crowd=%d: must not be negative", t.opts.Crowd)
	case load.TimeScale != 0 && !(load.TimeScale >= 1 && load.TimeScale <= maxTimeScale):
		return fmt.Errorf("--time-scale=%v: must be between 1 and %d", load.TimeScale, maxTimeScale)
	}
	return nil
}

// maxTimeScale keeps the scaled PING interval longer than an upstream nsqd's 1 s timeout.
const maxTimeScale = 10
