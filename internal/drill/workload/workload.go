package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// Options configure the workload. For counts and rates, zero selects the default and a
// negative value disables the client type.
type Options struct {
	Seed      uint64
	TimeScale float64 // divides intervals such as the 15 s PING, but not the 1 s timeout; default 1
	Sessions  int     // simulated nsqds; default 60
	Unique    int     // producers per second that connect, register once and leave; default 20
	Readers   int     // per member and read mode, each with a lookup every 40 ms; default 2
	Mutators  int     // clients that create, delete and tombstone over HTTP; default 2; a negative value also disables the writers
	Messages  int     // messages per second published to and consumed from each nsqd; default 100
	Stock     bool    // upstream NSQ, which has no consistent reads

	// Grace is the members' --session-grace, or 0 if unknown. An upstream nsqd detects a lost
	// connection at one PING and reconnects at the next. Grace must therefore cover two PING
	// intervals plus the timeout, or sessions that the workload considers live would expire.
	Grace time.Duration
	// Tombstone is the members' --tombstone-lifetime, or 0 if unknown.
	Tombstone time.Duration

	// Tag is the prefix of all names, from NewTag. The default is a new one.
	Tag string
}

func (o Options) withDefaults() Options {
	if o.TimeScale <= 0 {
		o.TimeScale = 1
	}
	for _, n := range []struct {
		value    *int
		standard int
	}{{&o.Sessions, 60}, {&o.Unique, 20}, {&o.Readers, 2}, {&o.Mutators, 2}, {&o.Messages, 100}} {
		if *n.value == 0 {
			*n.value = n.standard
		}
		*n.value = max(*n.value, 0)
	}
	return o
}

// pingInterval is upstream nsqd's PING interval, before division by TimeScale.
const pingInterval = 15 * time.Second

// ErrNotRunning is returned by methods that require Run to be running.
var ErrNotRunning = errors.New("the workload is not running")

// recorder is the subset of history.Recorder that the workload uses.
type recorder interface {
	Now() time.Duration
	Client() int
	Session() int64
	Op(history.Op)
	Sample(history.Sample)
}

// A Workload runs the clients of a cluster. Create one with New and start it with Run.
type Workload struct {
	// Read-only after New.
	opts  Options
	rec   recorder
	nodes []*daemon
	nsqds []*daemon // the real nsqds, not the simulated ones
	names *names
	// reconnect has a channel of capacity 1 for each long-lived simulated nsqd.
	reconnect  []chan struct{}
	minTimeout time.Duration // the highest MinTimeout of the daemons

	// Read-only once Run has begun.
	run      context.Context // done when all clients must stop
	load     context.Context // done when only the final reads may still start
	stopLoad context.CancelFunc

	started  chan struct{}  // closed when all clients have started
	loading  sync.WaitGroup // clients that stop with load
	progress progress
	guests   atomic.Int64       // current number of unique producers
	lodgers  lingeringProducers // unique producers that stay connected
	reach    addressMap
	unnamed  unnamedNSQDs
	vanished atomic.Int64
	storms   atomic.Int64
	slow     atomic.Bool  // set by Slow
	reduced  atomic.Bool  // set by ReduceWrites
	written  atomic.Int64 // recorder time of the last acknowledged write
	hidden   atomic.Int64 // calls of Tombstones
	made     atomic.Int64 // numbers the topics and nsqds that drills ask for

	mu      sync.Mutex
	state   state
	clients sync.WaitGroup // added to while state is running
}

type state int

const (
	fresh state = iota
	running
	ended
)

// A daemon is an nsqlookupd or an nsqd.
type daemon struct {
	env.Node
	api *api
}

// New returns a Workload against the nodes and nsqds of e that records into r.
func New(e env.Env, r *history.Recorder, opts Options) *Workload { return newWorkload(e, r, opts) }

func newWorkload(e env.Env, r recorder, opts Options) *Workload {
	w := &Workload{opts: opts.withDefaults(), rec: r, started: make(chan struct{})}
	w.names = newNames(r.Now, cmp.Or(opts.Tag, NewTag()))
	for range w.opts.Sessions {
		w.reconnect = append(w.reconnect, make(chan struct{}, 1))
	}
	w.nodes = daemonsOf(e.Nodes())
	w.nsqds = daemonsOf(e.NSQDs())
	for _, d := range slices.Concat(w.nodes, w.nsqds) {
		w.minTimeout = max(w.minTimeout, d.MinTimeout)
	}
	return w
}

// limit is like env.Node.Limit, for an operation on any of the daemons.
func (w *Workload) limit(timeout time.Duration) time.Duration { return max(timeout, w.minTimeout) }

func daemonsOf(nodes []env.Node) (all []*daemon) {
	for _, n := range nodes {
		all = append(all, &daemon{n, newAPI(n)})
	}
	return all
}

// rng returns the random source of one client. Each client must have a unique pair of kind and
// number.
func (w *Workload) rng(kind, number int) *rand.Rand {
	return rand.New(rand.NewPCG(w.opts.Seed, uint64(kind)<<32|uint64(number)))
}

// The kinds of clients.
const (
	kindNSQD = iota + 1
	kindStorm
	kindUnique
	kindMutator
	kindReader
	kindPublisher
	kindProbe
)

// Run runs the clients, which record their calls, until ctx is done. It returns when all have
// stopped. It may be called only once.
func (w *Workload) Run(ctx context.Context) error {
	w.mu.Lock()
	if w.state != fresh {
		w.mu.Unlock()
		return errors.New("a workload can run only once")
	}
	if err := w.validate(); err != nil {
		w.mu.Unlock()
		return err
	}
	w.state = running
	w.run = ctx
	w.load, w.stopLoad = context.WithCancel(ctx)
	w.mu.Unlock()

	w.startClients()
	close(w.started)
	<-ctx.Done()
	w.mu.Lock()
	w.state = ended
	w.mu.Unlock()
	w.stopLoad()
	w.clients.Wait()
	w.closeIdle()
	return nil
}

// closeIdle closes the idle HTTP connections to all daemons.
func (w *Workload) closeIdle() { closeIdle(slices.Concat(w.nodes, w.nsqds)) }

func closeIdle(daemons []*daemon) {
	for _, d := range daemons {
		d.api.close()
	}
}

func (w *Workload) validate() error {
	if len(w.nodes) == 0 {
		return errors.New("a workload requires at least one nsqlookupd")
	}
	if least := 2*w.tick() + stockTimeout; w.opts.Grace > 0 && w.opts.Grace < least {
		return fmt.Errorf("--session-grace=%v is shorter than the %v that an upstream nsqd needs to reconnect at --time-scale=%v",
			w.opts.Grace, least, w.opts.TimeScale)
	}
	daemons := slices.Concat(w.nodes, w.nsqds)
	for _, d := range daemons {
		usesTCP := w.opts.Messages > 0 || slices.Contains(w.nodes, d)
		if err := typed.Address(d.TCP); err != nil && usesTCP {
			return fmt.Errorf("TCP address of %s: %w", d.Name, err)
		}
		if err := typed.Endpoint(d.HTTP); err != nil {
			return fmt.Errorf("HTTP address of %s: %w", d.Name, err)
		}
	}
	return nil
}

func (w *Workload) startClients() {
	w.startNSQDs()
	if w.opts.Unique > 0 {
		w.goLoad(w.startUniqueProducers)
	}
	for i := range w.opts.Mutators {
		w.goLoad(func() { w.mutate(i) })
	}
	if w.opts.Mutators > 0 {
		w.startWriters()
	}
	w.startReaders()
	for _, n := range w.nodes {
		w.goRun(func() { w.sample(n) })
	}
	w.startMessages()
}

// goRun starts f as a client goroutine that Run waits for. It returns false, without calling
// f, if Run is not running.
func (w *Workload) goRun(f func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state != running {
		return false
	}
	w.clients.Go(f)
	return true
}

// goLoad is like goRun for a client that stops with w.load. LastReads waits for it.
func (w *Workload) goLoad(f func()) {
	w.loading.Add(1)
	if !w.goRun(func() { defer w.loading.Done(); f() }) {
		w.loading.Done()
	}
}

// record records a call that has just returned.
func (w *Workload) record(op history.Op) {
	if op.Return == 0 {
		op.Return = w.rec.Now()
	}
	if op.Writes() && op.Outcome == history.Done {
		w.written.Store(int64(op.Return))
	}
	w.rec.Op(op)
	w.progress.see(&op)
}

// tick is the time between two PINGs.
func (w *Workload) tick() time.Duration {
	return time.Duration(float64(pingInterval) / w.opts.TimeScale)
}

// every calls f at interval d until ctx is done. It skips calls while f overruns the interval.
func every(ctx context.Context, d time.Duration, f func()) {
	t := time.NewTicker(d)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			if ctx.Err() != nil {
				return // select chooses randomly when both are ready
			}
			f()
		case <-ctx.Done():
			return
		}
	}
}
