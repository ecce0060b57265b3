package replication

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/fnv"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A world runs nsqds, their network and the registry on one goroutine and a virtual clock.
type world struct {
	rng      *rand.Rand
	now      time.Time
	events   eventHeap
	sequence int
	nested   bool        // events run inside a request to the registry or a probe
	trace    hash.Hash64 // of everything that happens
	verbose  bool

	hosts             []*host
	connections       []*connection
	sent              int // bytes of requests
	disputes          int // greetings that were refused because of their lineage
	required          bool
	quickDials        bool // a dial fails without a timeout
	silentDials       bool // a dial fails only with a timeout
	slowProbes        bool // other events may run during a probe
	sparseIDs         bool // each message begins a new block of IDs
	ownRegion         bool
	syncWrites        bool
	segmentSize       int64 // 0 for tiny segments
	takeover          time.Duration
	takeoverAfterStop time.Duration

	registry   *fsm.Registry
	cluster    string // the registry's ID
	index      uint64
	noQuorum   bool
	readOnly   bool       // proposals fail
	lossy      bool       // responses of the registry get lost
	registered []*process // including dead ones whose sessions have not expired
}

type event struct {
	at       time.Time
	sequence int
	run      func()
}

type eventHeap []event

func (h eventHeap) Len() int { return len(h) }
func (h eventHeap) Less(i, j int) bool {
	return h[i].at.Before(h[j].at) || (h[i].at.Equal(h[j].at) && h[i].sequence < h[j].sequence)
}
func (h eventHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *eventHeap) Push(e any)   { *h = append(*h, e.(event)) }
func (h *eventHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

var simStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func newWorld(seed uint64) *world {
	return &world{rng: seeded.Pinned(seed, 0), now: simStart, trace: fnv.New64a(), registry: fsm.New(), cluster: "C", takeover: 3 * time.Second}
}

func (w *world) logf(format string, args ...any) {
	line := fmt.Sprintf("%8.3f ", w.now.Sub(simStart).Seconds()) + fmt.Sprintf(format, args...)
	io.WriteString(w.trace, line)
	if w.verbose {
		fmt.Println(line)
	}
}

func (w *world) after(d time.Duration, run func()) {
	w.sequence++
	heap.Push(&w.events, event{w.now.Add(d), w.sequence, run})
}

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.rng.Int64N(int64(d))) + 1 }

// advance runs the events of the next d.
func (w *world) advance(d time.Duration) {
	end := w.now.Add(d)
	for w.wake(); len(w.events) > 0 && !w.events[0].at.After(end); w.wake() {
		e := heap.Pop(&w.events).(event)
		if e.at.After(w.now) {
			w.now = e.at
		}
		e.run()
	}
	if end.After(w.now) {
		w.now = end
	}
}

// wake schedules the tasks whose signals are set. Nothing else wakes them early, so a missing signal
// shows as a lack of progress.
func (w *world) wake() {
	for _, h := range w.hosts {
		if h.process == nil {
			continue
		}
		for _, t := range h.process.tasks {
			for _, c := range t.signals {
				if len(c) > 0 && !t.running {
					<-c
					t.schedule(w.upTo(2 * time.Millisecond))
				}
			}
		}
	}
}

// A task stands for a goroutine that calls step when it is due or signalled.
type task struct {
	process *process
	step    func() time.Duration // a negative result waits for a signal
	signals []chan struct{}
	due     time.Time // zero if it is not scheduled
	running bool
	ended   bool
}

func (t *task) schedule(d time.Duration) {
	w := t.process.world
	at := w.now.Add(d)
	if d < 0 || (!t.due.IsZero() && !at.Before(t.due)) {
		return
	}
	t.due = at
	w.after(d, func() {
		if t.process.dead || t.ended || !t.due.Equal(at) {
			return
		}
		t.due = time.Time{}
		if frozen := t.process.thaw.Sub(w.now); frozen > 0 {
			t.schedule(frozen + w.upTo(100*time.Millisecond)) // consumers may run first
			return
		}
		t.running = true
		next := t.step()
		t.running = false
		if next == 0 {
			next = w.upTo(20 * time.Millisecond)
		}
		t.schedule(next)
	})
}

// A host is a data directory and the process that runs on it.
type host struct {
	id       string
	address  string
	domain   string // its failure domain, unless it has its own
	zone     string
	region   string
	disk     *simdisk.Disk
	storage  simStorage
	process  *process // nil while it is down
	stopped  bool     // its last process exited gracefully
	gone     bool     // it will not run again
	isolated bool     // from other nsqds
	offline  bool     // from the registry
	deserted bool     // no client reaches it

	hostname string   // if it is not the ID
	lookupds []string // only an Option; they do not select the registry
}

// A process is one run of an nsqd. It implements Registry and Network for it.
type process struct {
	world     *world
	host      *host
	node      replicaset.Node
	instance  string
	queues    *simQueues
	primary   *Primary
	replica   *Replica
	mount     *simdisk.Mount
	io        ioCounts
	unmount   func()
	tasks     []*task
	leaving   bool
	stopping  bool
	unhealthy error
	thaw      time.Time // it is frozen until then
	probed    time.Time // when it last asked for loads
	inProbe   func()    // if not nil, the next probe calls it before it returns
	dead      bool
	fuse      int    // disk operations until it dies; 0 if none is set
	blow      func() // kills it then
}

// alive is called before each access to the disk, so that a process can die in the middle of a step.
func (p *process) alive() bool {
	if p.fuse > 0 && !p.dead {
		p.fuse--
		if p.fuse == 0 {
			p.blow()
		}
	}
	return !p.dead
}

func (p *process) start(step func() time.Duration, signals ...chan struct{}) *task {
	t := &task{process: p, step: step, signals: signals}
	p.tasks = append(slices.DeleteFunc(p.tasks, func(t *task) bool { return t.ended }), t)
	t.schedule(p.world.upTo(5 * time.Millisecond))
	return t
}

func (w *world) addHost(address string) *host {
	h := &host{id: fmt.Sprintf("N%d", len(w.hosts)), address: address, disk: newSimDisk(w.rng), storage: make(simStorage)}
	w.hosts = append(w.hosts, h)
	return h
}

func (w *world) host(id string) *host {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.id == id })]
}

func (w *world) boot(h *host) { w.bootWith(h, 2) }

func (w *world) bootWith(h *host, copies int) {
	p := &process{world: w, host: h, instance: fmt.Sprint("I", w.rng.Uint32())}
	p.node = replicaset.Node{ID: h.id, TCP: h.address, HTTP: h.address, Hostname: cmp.Or(h.hostname, h.id), Domain: cmp.Or(h.domain, h.id), Zone: h.zone, Region: h.region}
	alive, unmount := context.WithCancel(context.Background())
	p.mount, p.unmount = h.disk.Mount(alive), unmount
	p.mount.Before = func() { p.alive() }
	p.queues = &simQueues{process: p, storage: h.storage}
	w.logf("%s starts at %s", h.id, h.address)
	o := &Options{
		ID: h.id, Instance: p.instance, Self: func() replicaset.Node { return p.node }, FollowsStop: h.stopped,
		Lookupds: h.lookupds, Clusters: p.clusters,
		Copies: copies, Required: w.required && copies > 1, TakeoverAfter: w.takeover, SegmentSize: cmp.Or(w.segmentSize, 600),
		TakeoverAfterStop: w.takeoverAfterStop, DiskPercent: 50, SyncWrites: w.syncWrites, OwnRegion: w.ownRegion,
		Queues: p.queues, Registry: p, Network: p, Disk: diskOn(countedFS{p.mount, &p.io}),
		Log: hclog.NewNullLogger(), Now: func() time.Time { return w.now }, Random: w.rng.Uint64,
	}
	if w.verbose {
		o.Log = hclog.New(&hclog.LoggerOptions{Name: h.id, Output: os.Stdout, DisableTime: true, Level: hclog.Debug})
	}
	h.disk.Unfill()
	var err error
	if p.primary, err = OpenPrimary(o); err == nil {
		p.replica, err = OpenReplica(o, p.primary)
	}
	if err != nil {
		panic(err)
	}
	h.process, h.stopped = p, false
	for _, name := range h.storage.names() {
		p.primary.Open(Queue{Name: name, Paused: h.storage[name].paused})
	}
	p.primary.Start()
	ctx := context.Background()
	p.start(p.replica.StepDisk, p.replica.wakeDisk)
	p.start(func() time.Duration { return p.replica.StepFailover(ctx) }, p.replica.wakeFailover)
	p.start(func() time.Duration { return p.primary.StepConfig(ctx) }, p.primary.wakeConfig)
	p.start(func() time.Duration { return p.primary.StepLinks(ctx) }, p.primary.wakeLinks)
	p.start(p.primary.StepLedger)
	p.start(p.primary.StepHealth)
	p.start(func() time.Duration { h.storage.sync(); return 2 * time.Second })
	w.after(w.upTo(100*time.Millisecond), func() { // a new session replaces the one at its address
		w.registered = slices.DeleteFunc(w.registered, func(other *process) bool { return other.node.TCP == p.node.TCP })
		if !p.dead {
			w.registered = append(w.registered, p)
		}
	})
}

// exit ends a process. After a power cut, its connections and its registration linger.
func (w *world) exit(p *process, powerCut bool) {
	p.dead, p.host.process = true, nil
	p.unmount()
	p.mount.CloseFiles()
	linger := w.upTo(20 * time.Millisecond)
	if powerCut {
		linger = w.upTo(8 * time.Second)
	}
	w.after(linger, func() {
		w.registered = slices.DeleteFunc(w.registered, func(other *process) bool { return other == p })
	})
	for _, c := range w.connections {
		if !powerCut && (c.from == p || c.to == p) {
			c.reset()
		}
	}
}

func (w *world) kill(p *process, powerCut bool) {
	w.logf("%s is killed; power cut: %v", p.host.id, powerCut)
	w.exit(p, powerCut)
	p.host.storage.crash(powerCut)
	if powerCut {
		p.host.disk.LosePower()
	}
}

// until polls done on the process, and then calls next with its last result.
func (p *process) until(timeout time.Duration, done func() bool, next func(bool)) {
	end := p.world.now.Add(timeout)
	var t *task
	t = p.start(func() time.Duration {
		if ok := done(); ok || p.world.now.After(end) {
			t.ended = true
			next(ok)
		}
		return 20 * time.Millisecond
	})
}

// stop shuts a process down gracefully, as Server.Close does.
func (w *world) stop(p *process, then func()) {
	w.logf("%s stops", p.host.id)
	p.stopping = true
	p.until(exitTimeout, p.primary.Stop, func(bool) {
		receipt := p.primary.Leave()
		p.until(time.Minute, func() bool { return answered(receipt) }, func(bool) { w.close(p, then) })
	})
}

func (w *world) close(p *process, then func()) {
	p.host.storage.sync()
	p.primary.Close()
	p.replica.Close()
	if !p.dead {
		p.host.stopped = true
		w.exit(p, false)
		then()
	}
}

func answered(r Receipt) bool {
	if r.request == nil {
		return true
	}
	select {
	case <-r.request.done:
		return true
	default:
		return false
	}
}

// A connection carries one Link. Each direction delivers in order.
type connection struct {
	from, to *process
	link     *Link
	session  *Session
	arrival  [2]time.Time
	broken   bool
}

// carry runs deliver after a delay. A partition postpones it.
func (c *connection) carry(direction int, deliver func()) {
	w := c.from.world
	at := w.now.Add(w.upTo(10 * time.Millisecond))
	if at.Before(c.arrival[direction]) {
		at = c.arrival[direction]
	}
	c.arrival[direction] = at
	w.after(at.Sub(w.now), func() {
		c.broken = c.broken || c.from.host.isolated || c.to.host.isolated
		if !c.broken {
			deliver()
		}
	})
}

// reset closes the connection, after the data in transit.
func (c *connection) reset() {
	c.carry(0, func() {
		if !c.to.dead {
			c.session.Close(true)
		}
	})
	c.carry(1, func() { c.link.Fail(io.EOF) })
}

func (p *process) Connect(l *Link) {
	w := p.world
	to := p.reach(l.Address())
	if to == nil {
		delay := w.upTo(dialTimeout)
		if w.rng.IntN(2) == 1 || w.quickDials {
			delay >>= 8
		}
		if w.silentDials {
			delay = dialTimeout
		}
		w.after(delay, func() { l.Fail(errors.New("failed to dial")) })
		return
	}
	c := &connection{from: p, to: to, link: l}
	c.session = c.to.replica.NewSession(func(string) error { return nil })
	w.connections = append(slices.DeleteFunc(w.connections, func(c *connection) bool { return c.link.Ended() || c.from.dead }), c)
	refused := false
	writer := p.start(func() time.Duration {
		for data := l.Next(); data != nil; data = l.Next() {
			w.sent += len(data)
			c.carry(0, func() {
				if c.to.dead || refused {
					return
				}
				response, err := c.session.Handle(data[commandHeader:])
				refused = err != nil
				if refused && strings.Contains(err.Error(), errDiverged.Error()) {
					w.disputes++
				}
				if c.to.dead {
					return
				} else if refused {
					c.session.Close(false)
					c.carry(1, func() { l.Fail(err) })
				} else {
					c.carry(1, func() { l.Receive(response) })
				}
			})
		}
		return -1
	}, l.urgent, l.lazy)
	worker := p.start(func() time.Duration {
		if l.Work() {
			return 0
		}
		return -1
	}, l.workable)
	var watcher *task
	watcher = p.start(func() time.Duration {
		l.Tick()
		if l.Ended() {
			writer.ended, worker.ended, watcher.ended = true, true, true
			l.Release()
			c.reset()
		}
		return tickInterval
	})
}

func (p *process) Loads(_ context.Context, probes []Probe, _ bool) []int {
	p.probed = p.world.now
	loads := p.world.rng.Perm(len(probes))
	for i, probe := range probes {
		if p.reach(probe.Address) == nil {
			loads[i] = math.MaxInt
		}
	}

	if during := p.inProbe; during != nil {
		p.inProbe = nil
		during()
	}
	if p.world.slowProbes {
		p.world.mayWait(time.Second)
	}
	return loads
}

// reach returns the process that accepts a connection to the address, or nil.
func (p *process) reach(address string) *process {
	w := p.world
	i := slices.IndexFunc(w.hosts, func(h *host) bool { return h.process != nil && h.address == address })
	if i < 0 || p.dead || p.host.isolated || w.hosts[i].isolated {
		return nil
	}
	return w.hosts[i].process
}

var errUnavailable = errors.New("the registry is unavailable")

// mayWait sometimes runs the events of up to d inside the current step.
func (w *world) mayWait(d time.Duration) {
	if !w.nested && w.rng.IntN(4) == 0 {
		w.nested = true
		w.advance(w.upTo(d))
		w.nested = false
	}
}

// roundTrip lets other events run while a request to the registry or its response is under way.
func (p *process) roundTrip(needsQuorum bool) error {
	w := p.world
	w.mayWait(200 * time.Millisecond)
	if p.dead || p.host.offline || (needsQuorum && w.noQuorum) || (w.lossy && w.rng.IntN(5) == 0) {
		return errUnavailable
	}
	return nil
}

// clusters implements Options.Clusters.
func (p *process) clusters() (ids []string, unreachable bool) {
	if p.host.offline {
		return nil, true
	}
	return []string{p.world.cluster}, false
}

func (p *process) Nodes(context.Context) (nodes []replicaset.Node, err error) {
	for _, other := range p.world.registered {
		if node := other.node; !other.host.offline {
			if other.leaving {
				node.State = "draining"
			}
			nodes = append(nodes, node)
		}
	}
	if err := p.roundTrip(false); err != nil {
		return nil, err
	}
	return nodes, nil
}

func (w *world) record(primary string) replicaset.Config {
	return stored.Load(w.registry.View(), primary)
}

func (w *world) facts(c replicaset.Config, primary string) replicaset.Facts {
	f := replicaset.Facts{Now: w.now}
	for _, p := range w.registered {
		if p.host.offline {
			continue
		} else if p.node.ID == primary {
			f.Instances = append(f.Instances, p.instance)
		} else if p.node.HTTP == c.Primary.Address && w.record(p.node.ID).Replaces(c) {
			f.Replaced = true
		}
	}
	f.Replaced = f.Replaced && len(f.Instances) == 0
	return f
}

func (p *process) Get(_ context.Context, primary string) (replicaset.Status, error) {
	c := p.world.record(primary)
	f := p.world.facts(c, primary)
	if err := p.roundTrip(true); err != nil {
		return replicaset.Status{}, err
	}
	return replicaset.Status{Config: c, Running: len(f.Instances) > 0, Replaced: f.Replaced}, nil
}

// Propose does what nsqlookupd does: it reads, decides, and commits by compare-and-set.
func (p *process) Propose(_ context.Context, proposal replicaset.Proposal) (replicaset.Config, error) {
	w, id := p.world, proposal.Primary.ID
	c := w.record(id)
	next, refusal := replicaset.Apply(c, proposal, w.facts(c, id))
	if err := p.roundTrip(true); err != nil || refusal != nil {
		if err == nil {
			err = refusal
		}
		return replicaset.Config{}, err
	}
	if w.readOnly || !w.commit(id, c.Epoch, next) {
		return replicaset.Config{}, replicaset.ErrConflict
	}
	w.logf("%s commits %s of %s: %d %s replica=%s joining=%s holders=%d obsolete=%d", p.host.id, proposal.Kind, id,
		next.Epoch, next.State, next.Replica.ID, next.Joining.ID, len(next.Holders()), len(next.Obsolete))
	return next, p.roundTrip(false)
}

func (w *world) commit(primary string, before uint64, next replicaset.Config) bool {
	w.index++
	outcome := w.registry.Apply(w.index, 1, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{stored.Mutation(primary, before, next)}})
	return outcome.Results[0] == fsm.ResultOK
}

// Ended reports whether the link has ended.
func (l *Link) Ended() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}
