package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/drill/workload"
)

const (
	// readyWithin is the timeout for the cluster to become healthy before the first drill.
	readyWithin = 60 * time.Second
	// warmUp is how long the workload runs before the first fault, to provide a baseline.
	warmUp = 2 * time.Second
	// liveWarmUp is added to warmUp on a cluster that is in use, so that the workload's first calls can time out.
	liveWarmUp = 2 * time.Second

	// liveUnique and liveReaders are the defaults of those workload.Options on a cluster that is in use.
	liveUnique, liveReaders = 5, 1

	// pauseBetweenDrills is the fault-free pause between two drills.
	pauseBetweenDrills = time.Second
	// backoffEnds is how long members keep extended Raft timeouts after repeated delays. The bounds
	// of the next drill assume the normal timeouts.
	backoffEnds = 12 * time.Second
	// backoffInterval is the time between two checks for the end of a backoff.
	backoffInterval = 250 * time.Millisecond
	// watchFor is the duration of an observe-only run (Options.Watch).
	watchFor = 20 * time.Second
	// quietPeriod is the fault-free period before the workload ends. All recovery guarantees must be
	// met within it.
	quietPeriod = 6 * time.Second
	// lastReadsWithin is the timeout for the final lookups and for delivering the remaining
	// messages.
	lastReadsWithin = 30 * time.Second
	// cleanWithin is the timeout for undoing faults after an interrupt.
	cleanWithin = 30 * time.Second
)

// Options configure a run.
type Options struct {
	Drills   []string      // drill names; if empty, Profile selects the drills
	Profile  string        // one of Profiles; required if Drills is empty
	Times    int           // repetitions of each drill; default 1
	Duration time.Duration // length of the long profile, which picks random drills
	Seed     uint64        // seed for all random choices
	Custom   *CustomFault  // the fault of the drill Custom; nil for other drills
	Load     workload.Options
	Crowd    int             // topics to fetch in the slow catch-up drills; default 30,000
	Dir      string          // existing directory for the history
	Stock    bool            // the cluster runs upstream NSQ
	Copies   bool            // at least three nsqds run with --copies=2, --copies-required=2 and TakeoverAfter
	Like     []history.Fault // faults of another run, whose targets this run reuses
	GoesOn   bool            // the cluster is in use: run the preflight check, and delete the workload's topics afterwards
	Watch    bool            // observe only: no faults, registrations or publishes
	Screen   io.Writer       // destination of progress output; may be nil
	Terminal bool            // Screen is a terminal, so status lines are overwritten
	Runnable func() int      // samples the number of runnable threads on the machine; may be nil
	Header   history.Header  // fields set by the caller: command, versions, machine

	// Set by Run.
	checkNSQDs     func(context.Context, env.Env) error // the preflight check of the workload's clients
	readDurability func(context.Context, env.Env) (map[string]history.Durability, error)
	meter          func(*history.Recorder) (stop func()) // records the CPU contention
	exemption      exemption
	notExempt      error // why the policies of the applications may apply to the workload
}

// ErrLeft reports that the run could not undo a fault or remove something that it created.
var ErrLeft = errors.New("cleanup failed")

// Run starts the workload on e, runs the drills in order, and returns the recorded history. It
// undoes all faults before returning, even if ctx is canceled. If the run ends early, Run
// returns the partial history with the error, and the header records the reason. It returns no
// history if the cluster or the workload fails before the first drill.
func Run(ctx context.Context, e env.Env, o Options) (*history.Run, error) {
	o.Load.Seed = o.Seed
	o.Load.Stock = o.Stock
	if o.GoesOn { // a TLS handshake and a consistent lookup are expensive, and the cluster has its own load
		o.Load.Unique, o.Load.Readers = cmp.Or(o.Load.Unique, liveUnique), cmp.Or(o.Load.Readers, liveReaders)
	}
	if o.Watch {
		o.Load.Sessions, o.Load.Unique, o.Load.Mutators, o.Load.Messages = -1, -1, -1, -1
	}
	if !o.GoesOn { // for a cluster in use, preflight checks readiness
		if err := ready(ctx, e); err != nil {
			return nil, err
		}
	}
	shown := e.Nodes()[0].Shown
	timeout := limit(e, statusTimeout)
	client := clusterinfo.NewClient(clusterinfo.Options{
		ConnectTimeout: timeout, RequestTimeout: timeout, UserAgent: "nsqdrill",
		TLS: shown.TLS, LookupdToken: shown.LookupdToken,
	})
	o.Header.Versions = withVersions(ctx, o.Header.Versions, e, client)
	o.Load.Tag = workload.NewTag()
	o.checkNSQDs = workload.Preflight
	o.readDurability = workload.ReadDurability
	o.meter = recordContention
	o.exemption = workload.NewExemption(e, o.Load.Tag)
	return run(ctx, e, o, client, func(r *history.Recorder) load { return workload.New(e, r, o.Load) })
}

// limit is like env.Node.Limit, for an operation on the whole of e.
func limit(e env.Env, timeout time.Duration) time.Duration { return e.Nodes()[0].Limit(timeout) }

// withVersions returns known plus the version of each daemon of e that responds, by name.
func withVersions(ctx context.Context, known map[string]string, e env.Env, client *clusterinfo.Client) map[string]string {
	all := make(map[string]string)
	maps.Copy(all, known)
	for _, n := range slices.Concat(e.Nodes(), e.NSQDs()) {
		if v, err := client.Version(ctx, n.HTTP); err == nil {
			all[n.Name] = v
		}
	}
	return all
}

// ready waits until all processes of e respond. Its error names the process that does not.
func ready(ctx context.Context, e env.Env) error {
	within, cancel := context.WithTimeout(ctx, limit(e, readyWithin))
	defer cancel()
	err := env.Started(within, e)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("start the cluster: %w", err)
	}
	return nil
}

// A load is the subset of workload.Workload that drills use.
type load interface {
	Run(context.Context) error
	Storm(ctx context.Context, sessions, topics int) (leave func(), err error)
	Crowd(ctx context.Context, topics int) (leave func(), err error)
	Bursts(ctx context.Context, member string) (stop func())
	ReduceWrites() (restore func())
	Slow() (hurry func())
	Tombstones(ctx context.Context) error
	MakeTopics(ctx context.Context, nsqd string, n int) ([]string, error)
	DeleteTopic(ctx context.Context, nsqd, topic string) error
	Look(ctx context.Context, topics []string, d time.Duration) error
	NewTopic() string
	CreateTopic(ctx context.Context, nsqd, topic string) error
	SetLookupds(ctx context.Context, nsqd string, members ...string) error
	StartProducer(ctx context.Context, topic string, reconnect bool) (address string, stop func())
	AwaitProducers(ctx context.Context, member, topic string, want func([]string) bool) error
	DeletePending(ctx context.Context, partitioned, connected string, heal func() error) error
	DelayDeletions(ctx context.Context, delayed, connected string, inject, heal func() error) (timedOut bool, err error)
	Poison(ctx context.Context, nsqd string) (history.Probe, error)
	ConsumeNewTopics(ctx context.Context, faults func() error) error
	Held(ctx context.Context, nsqd string) ([]history.Held, error)
	StartTime(ctx context.Context, nsqd string) (int64, error)
	DataID(ctx context.Context, nsqd string) (string, error)
	Problems(ctx context.Context, nsqd string) workload.Problems
	Reconnect()
	Complete(context.Context) bool
	LastReads(context.Context) error
	Backlog(context.Context) []history.Backlog
	Remove(context.Context) error
	Progress() workload.Progress
}

func run(ctx context.Context, e env.Env, o Options, nodes asker, newLoad func(*history.Recorder) load) (_ *history.Run, err error) {
	rng := rand.New(rand.NewPCG(o.Seed, 0x6e737164))
	h := &health{env: e, nodes: nodes, stock: o.Stock, copies: o.Copies}

	breakable := e
	if o.Stock {
		breakable = stockEnv{e}
	}
	if o.Custom != nil {
		breakable, err = o.Custom.open(e, filepath.Join(o.Dir, "nodes", Custom.Name))
		if err != nil {
			return nil, err
		}
		defer func() {
			closed := breakable.Close()
			if closed != nil {
				err = errors.Join(err, fmt.Errorf("%w: %w", ErrLeft, closed))
			}
		}()
	}

	p, err := newPlan(o, rng, func(d *Drill) string { return missing(breakable, d, o) })
	if err != nil {
		return nil, err
	}

	if o.GoesOn {
		if err := h.preflight(ctx, !o.Watch); err != nil {
			return nil, fmt.Errorf("the preflight check failed, and the cluster was not changed: %w", err)
		}
		if !o.Watch {
			if err := o.checkNSQDs(ctx, e); err != nil {
				return nil, fmt.Errorf("the preflight check failed, and no fault was injected: %w", cmp.Or(ctx.Err(), err))
			}
		}
	}
	if _, local := e.(localCluster); !local && !o.Watch {
		h.noteNSQDs(ctx)
	}
	if !await(ctx, limit(e, readyWithin), h.healthy) {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if pending := h.pendingReplication(ctx); pending != "" {
			return nil, fmt.Errorf("%s after %s; no fault was injected", pending, readyWithin)
		}
		return nil, fmt.Errorf("the cluster did not become healthy within %s; no fault was injected", readyWithin)
	}
	o.Header.Durability, err = o.readDurability(ctx, e)
	if err != nil && !o.Watch { // an observer needs no access to the nsqds
		return nil, fmt.Errorf("%w; no fault was injected", err)
	}
	if o.GoesOn && !o.Watch {
		o.notExempt = o.exemption.Set(ctx)
	}
	if o.notExempt != nil { // most drills do not depend on the exemption, so only the others are skipped
		p, err = newPlan(o, rng, func(d *Drill) string { return missing(breakable, d, o) })
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return nil, errors.Join(err, leftBy(removeExemption(ctx, e, o.exemption)))
		}
	}

	rec, err := history.NewRecorder(o.Dir)
	if err != nil {
		return nil, errors.Join(err, leftBy(removeExemption(ctx, e, o.exemption)))
	}
	load := newLoad(rec)
	scr := newScreen(o.Screen, o.Terminal, rec, load, h)
	announce(ctx, o, p, available(breakable, o), h, scr)
	inj := &injector{
		env: breakable, health: h, rec: rec, screen: scr, load: load, custom: o.Custom,
		ran: make(map[string]int), like: faultTargetsOf(o.Like), crowd: cmp.Or(o.Crowd, defaultCrowd),
	}

	problems := inj.nsqdProblems(ctx)
	head := o.Header
	meanRunnable := sampleRunnable(o.Runnable)
	stopContention := o.meter(rec)
	runErr := underLoad(ctx, load, scr, func(ctx context.Context) error {
		inj.ctx = ctx
		if o.Watch {
			inj.hold(watchFor)
			return ctx.Err()
		}
		if err := warmUpWorkload(inj, o.GoesOn); err != nil {
			return err
		}
		if err := runDrills(ctx, p, rng, inj, func() { watch(e, rec, &head) }); err != nil {
			return err
		}
		head.Quiet = rec.Now()

		// The final reads must run while the sessions are still registered.
		last, cancel := context.WithTimeout(ctx, lastReadsWithin)
		defer cancel()
		err := load.LastReads(last)
		head.Backlog = load.Backlog(ctx)
		return err
	})
	stopContention()
	head.Runnable = meanRunnable()
	head.Ran = inj.ran
	head.Starts = inj.starts

	if o.GoesOn && !o.Watch {
		runErr = errors.Join(runErr, inj.cleanUp(ctx, o.exemption, problems, o.Load.Grace))
	}

	if runErr != nil {
		head.Ended = runErr.Error()
	}
	watch(e, rec, &head)
	head.Interrupted = ctx.Err() != nil
	if len(o.Drills) > 0 {
		o.Profile = "" // the drills were selected by name
	}
	head.Seed = o.Seed
	head.Profile = o.Profile
	head.Env = e.Name()
	head.Skipped = p.skipped
	head.Failed = inj.failed
	head.Copies = o.Copies
	head.Against = map[bool]string{false: "ours", true: "stock"}[o.Stock]
	head.Nodes = names(e.Nodes())
	head.NSQDs = names(e.NSQDs())
	head.Length = rec.Now()

	run, err := rec.Close(head)
	if errors.Is(runErr, errWorkloadFails) {
		run = nil // a verdict would attribute the failures to the cluster
	}
	return run, errors.Join(runErr, err)
}

// A localCluster is an environment whose daemons and links belong to nsqdrill, such as env.Processes.
type localCluster interface {
	BytesSent(from, to string) uint64
}

// Unavailable returns the reason why a run that selects d would skip it in e, or "" if d would run. It
// assumes that the user consents to faults.
func (d *Drill) Unavailable(e env.Env) string {
	_, local := e.(localCluster)
	return missing(e, d, Options{Copies: local})
}

// available returns the drills that o selects and that can run in e, if the user consents to faults.
func available(e env.Env, o Options) []*Drill {
	drills, _ := chosen(o) // newPlan has returned the error
	o.Watch = false
	return slices.DeleteFunc(drills, func(d *Drill) bool { return missing(e, d, o) != "" })
}

// missing returns the reason why d is skipped in e with options o, or "" if it can run.
func missing(e env.Env, d *Drill, o Options) string {
	if d == Custom && o.Custom == nil {
		return "no custom fault is defined"
	}
	if o.Stock && !d.Stock {
		return "upstream nsqlookupds do not form a cluster"
	}
	if why := d.Missing(e.Missing); why != "" {
		return why
	}
	if d.NSQD && len(e.NSQDs()) == 0 {
		return "the drill requires an nsqd, and the cluster has none"
	}
	if d.twoNSQDs && len(e.NSQDs()) < 2 {
		return "the drill requires two nsqds, and the cluster has one"
	}
	if d.Copies && !o.Copies {
		return "message replication drills require a cluster that nsqdrill starts as local processes"
	}
	if _, ok := e.(localCluster); d.local && !ok {
		return "the drill requires a cluster that nsqdrill starts as local processes"
	}
	if d.requeues && o.notExempt != nil {
		return "a policy could make its message a dead letter, because the workload is not exempt: " + o.notExempt.Error()
	}
	if o.Watch {
		return "injecting faults into a running cluster requires --yes-break-it"
	}
	return ""
}

// underLoad runs f concurrently with the workload and the progress display, and returns when
// all three have stopped. A workload error cancels f's context.
func underLoad(ctx context.Context, load load, scr *screen, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	loadCtx, endLoad := context.WithCancel(ctx)
	defer endLoad()
	var wg sync.WaitGroup
	var loadErr error // read only after wg.Wait
	wg.Go(func() {
		if loadErr = load.Run(loadCtx); loadErr != nil {
			cancel()
		}
	})
	wg.Go(func() { scr.run(loadCtx) })
	err := f(ctx)
	endLoad()
	wg.Wait()
	if loadErr == nil {
		return err
	}
	if err == ctx.Err() { //nolint:errorlint // a wrapped or joined error has more to report
		err = nil // f was canceled because the workload failed
	}
	return errors.Join(fmt.Errorf("run the workload: %w", loadErr), err)
}

// errWorkloadFails reports that the workload's calls failed before the first drill.
var errWorkloadFails = errors.New("the workload already fails, so no fault was injected")

// warmUpWorkload lets the workload run without a fault. If the cluster is in use and too many calls
// fail, it returns errWorkloadFails.
func warmUpWorkload(inj *injector, inUse bool) error {
	inj.hold(warmUp)
	if !inUse {
		return nil
	}
	inj.hold(liveWarmUp)
	if err := inj.rec.CheckBaseline(); err != nil && !inj.stopped() {
		return fmt.Errorf("%w:\n%w\ncheck these daemons and the network path to them; "+
			"if the calls time out, run nsqdrill on an idle host, or lower --sessions and --messages", errWorkloadFails, err)
	}
	return nil
}

// runDrills runs the drills of p and calls after when each one ends. A failed drill is
// recorded and undone, and the run continues. The run stops if the cluster does not recover.
//
// Each drill has its own random source, so events in one drill do not change the choices of
// the next, and the same seed selects the same targets.
func runDrills(ctx context.Context, p *plan, rng *rand.Rand, inj *injector, after func()) error {
	for d := p.next(); d != nil && !inj.stopped(); d = p.next() {
		inj.awaitNormalTimeouts()
		if inj.stopped() {
			break
		}
		inj.drill = d.Name
		inj.rng = rand.New(rand.NewPCG(rng.Uint64(), rng.Uint64()))
		inj.screen.drill(d)
		inj.ran[d.Name]++
		inj.starts = append(inj.starts, history.Start{Drill: d.Name, At: inj.rec.Now()})
		d.script(inj)

		if inj.stopped() {
			err := inj.err
			undone := inj.clean(ctx)
			switch {
			case undone != nil && ctx.Err() != nil:
				return fmt.Errorf("%s: %w; %w: undo the faults: %w", d.Name, err, ErrLeft, undone)
			case undone != nil:
				return fmt.Errorf("%s: %w; recovering from the failed drill also failed: %w", d.Name, err, undone)
			case ctx.Err() != nil:
				return ctx.Err()
			}
			inj.failed = append(inj.failed, fmt.Sprintf("%s: %v", d.Name, err))
			inj.screen.failed(d, err)
		}

		after()
		inj.awaitReconnections(d)
		inj.hold(pauseBetweenDrills)
		if d.backsOff && !inj.health.stock {
			inj.hold(backoffEnds)
		}
	}

	inj.hold(quietPeriod)
	return ctx.Err()
}

// clean clears the error of a failed drill, undoes all faults and waits until the cluster is
// healthy. If ctx is canceled, it still undoes the faults but does not wait.
func (inj *injector) clean(ctx context.Context) error {
	inj.err = nil
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), cleanWithin)
		defer cancel()
		return inj.undo(ctx)
	}
	if err := inj.undo(ctx); err != nil {
		return err
	}
	inj.awaitRecovery()
	return inj.err
}

// Skipped returns the names in skipped, sorted.
func Skipped(skipped map[string]string) []string { return slices.Sorted(maps.Keys(skipped)) }
