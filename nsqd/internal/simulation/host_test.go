//go:build invariants

package simulation

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/server/nsqdenv"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd"
	"nsqraft/nsqd/internal/parts"
	"nsqraft/nsqd/internal/queue"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A host is a machine that keeps one nsqd running, as a service manager does.
type host struct {
	// Read-only.
	w          *world
	name       string
	number     int
	ip         netip.Addr
	twin       *host // if it is not nil, nsqd has its host name and broadcast address
	replicates bool

	tripwire atomic.Pointer[tripwire] // may be nil

	// stopping is the start of a graceful stop, until the next process serves. Otherwise it is nil.
	stopping atomic.Pointer[time.Time]

	started, compacted atomic.Pointer[time.Time] // the last start, and the end of the last compaction; may be nil
	failedOver         atomic.Pointer[time.Time] // when a holder last began to take over its messages; may be nil
	syncedWith         atomic.Pointer[string]    // the HTTP address of the last replica that was seen in sync
	restarted          atomic.Pointer[time.Time] // when a process other than the first one last began; may be nil

	stored, committed horizon  // a crash and a power failure undo no earlier response
	observed          *process // belongs to observeHorizons
	bypassed          int      // the messages that noteBypass has visited; guarded by ledger.mu

	mu        sync.Mutex
	disk      *simdisk.Disk
	process   *process // the most recent process
	holds     int      // faults that keep nsqd from starting
	diskFault bool     // a fault controls the disk's condition
	// retired is set while the cluster must work without the host, until it gets a new disk.
	retired bool
	// handedOver is set from the exit after a hand-over until observeIdle has seen that.
	handedOver bool
	// damaged is set from a corruption until the next start, because nsqd may not notice it earlier.
	damaged bool
	// failedDisk is set once the disk has returned errors, and lostPower by a power failure.
	failedDisk, lostPower bool
	// corrupted is set once a fault has changed a message on the disk, and failedReads once it was unreadable.
	corrupted, failedReads bool
	// full is set until recoveryTime has passed without a lack of space, which sets fullAgain.
	full, fullAgain bool
	// detectsTears is set while the ledger on the disk is sure to list a replica; see diskqueue.Options.SkipTorn.
	detectsTears bool
	// abortedRetention is set once a topic has reported that it no longer retains its first messages.
	abortedRetention bool
	// stoppedID is the ID of an nsqd that has begun a graceful stop, and has not been in sync since.
	stoppedID string

	writes writeLog
}

func (h *host) String() string      { return h.name }
func (h *host) tcpAddress() string  { return h.ip.String() + ":4150" }
func (h *host) httpAddress() string { return h.ip.String() + ":4151" }

// A process is one run of nsqd.
type process struct {
	host     *host
	server   *parts.Server
	mount    *simdisk.Mount
	endpoint *nsqtest.Process
	alive    context.Context
	end      func()
	serving  atomic.Bool               // from the end of Open to the start of Close
	stopped  atomic.Pointer[time.Time] // the start of Close; nil before
	prepared atomic.Bool               // its channels exist

	lacksChannel atomic.Bool // except for orders/b; see config.LateChannel

	parked atomic.Bool // it has parked a message

	backfilled atomic.Pointer[time.Time] // the last step of a backfill; may be nil

	followsStop bool // read-only; see host.stopping

	terminate chan struct{} // SIGTERM; has capacity 1
	exited    atomic.Bool   // with status 0

	loss atomic.Pointer[queue.LossError] // of its shutdown; may be nil

	skipped atomic.Int64 // when a read last skipped the unsynced data of a crash, in Unix nanoseconds
}

// supervise restarts nsqd until the run ends.
func (h *host) supervise(rng *rand.Rand) {
	if h.w.StartDelays != nil {
		ctxtime.Sleep(h.w.running, h.w.StartDelays[h.number])
	}
	for ; h.w.running.Err() == nil; time.Sleep(250 * time.Millisecond) {
		h.mu.Lock()
		var p *process
		if h.holds == 0 {
			p = h.newProcess()
			h.process, h.damaged = p, false
			if h.lostPower && !h.detectsTears { // it may read a torn record again, which no replica can replace
				h.w.ledger.noteTorn(h)
			}
		}
		h.mu.Unlock()
		if p != nil {
			clients := fork(rng)
			h.w.tasks.Go(func() { p.run(clients) })
			<-p.alive.Done()
		}
	}
}

// newProcess prepares a process. mu is held.
func (h *host) newProcess() *process {
	w := h.w
	p := &process{host: h, endpoint: w.network.NewProcess(h.ip.String()), terminate: make(chan struct{}, 1)}
	p.alive, p.end = context.WithCancel(w.running)
	p.mount = h.disk.Mount(p.alive)
	p.followsStop = h.stopping.Load() != nil

	o := w.baseOptions()
	o.DataPath, o.BroadcastAddress, o.NodeID = simdisk.Root, cmp.Or(h.twin, h).ip.String(), int64(h.number)
	at := h.location()
	o.TopologyRegion, o.TopologyZone, o.FailureDomain = at.Region, at.Zone, at.Domain
	o.CopiesPreferOwnRegion = at.OwnRegion
	for _, ip := range w.members() {
		o.LookupdTCPAddresses = append(o.LookupdTCPAddresses, ip.String()+":4160")
	}
	o.AllowConfigFromCIDR = "10.0.0.0/8"
	o.SyncEvery, o.SyncTimeout, o.MemQueueSize, o.MaxBytesPerFile = w.SyncEvery, syncTimeout, 0, w.SegmentSize
	o.MemQueueBytes = nsqd.Size(w.MemQueueBytes)
	o.MsgTimeout, o.DrainTimeout = 5*time.Second, 20*time.Second
	if h.replicates || !w.Replicated { // an nsqd without replication keeps messages from a failover on disk
		o.MemQueueSize = w.MemQueueSize
	}
	if h.replicates {
		o.Copies, o.TakeoverAfter, o.TakeoverAfterStop = 2, w.TakeoverAfter, w.AfterStop
	}
	if !w.Required {
		o.CopiesRequired = 1
	}
	env := nsqdenv.Env{Hostname: cmp.Or(h.twin, h).name, Listen: p.endpoint.Listen, Dial: p.endpoint.Dial}
	p.server = nsqd.NewParts(watchedFS{p.mount, p}, o, watchedLog{w.logger(h.name, p.alive), p}, env)
	p.server.Queues.(*queue.Broker).SetProbe(queue.Probe{
		CompactThreshold: w.CompactThreshold, ParkThreshold: w.ParkThreshold, LogSize: w.LogSize,
		Memory: w.Memory.gauge(), Reached: p.reach, Restoring: w.ledger.noteRestored,
	})
	return p
}

// syncTimeout is --sync-timeout.
const syncTimeout = 2 * time.Second

// volatile reports whether the host has messages in memory only.
func (h *host) volatile() bool { return !h.w.Replicated && h.w.MemQueueSize > 0 && h.w.SyncEvery > 1 }

// run returns when the process has exited. After a kill, it continues without any effect until then.
func (p *process) run(clients *rand.Rand) {
	h, w := p.host, p.host.w
	defer p.release(false)
	w.ledger.countRecords(h.currentDisk())
	w.ledger.noteRestart(h)
	if err := p.server.Open(); err != nil {
		if p.alive.Err() == nil {
			w.record("%v fails to start: %v", h, err)
		}
		return
	}
	p.serving.Store(true)
	if p.alive.Err() == nil {
		h.stopping.Store(nil)
	}
	w.tasks.Go(func() { p.auditStats("a start") })
	w.tasks.Go(func() { w.startClients(p, clients) })
	select {
	case <-p.alive.Done():
	case <-p.terminate:
	case <-p.server.Drained():
	}
	now := time.Now()
	p.stopped.Store(&now)
	p.serving.Store(false)
	if p.alive.Err() == nil {
		h.stopping.Store(&now)
		h.noteStopped(p.server.Replication.ID())
		if w.AfterStop > 0 && !w.Graceful {
			w.tasks.Go(func() { h.watchDowntime(p) })
		}
	}
	err := p.server.Close()
	p.noteInterruptedBackfill(now)
	if p.parked.Load() {
		w.ledger.exemptFromOrder(beforeGap, func(m *message, _ channel) bool { return m.origin == h && m.published.Before(now) })
	}
	if p.alive.Err() != nil {
		return
	}
	w.record("%v exits with error %v", h, err)
	p.exited.Store(err == nil)
	if loss, ok := errors.AsType[*queue.LossError](err); ok {
		p.loss.Store(loss)
	}
	_, rescued := h.currentDisk().Files()["nsqd.rescued.dat"] // the next start may load it into memory
	switch {
	case err == nil && !rescued && !w.Replicated && !h.is(&h.failedDisk):
		w.ledger.noteFlushed(h)
	case errors.Is(err, syscall.EIO):
		h.loseMemory(unflushed)
	}
}

// diskTroubled reports whether the disk is nearly full or not working.
func (h *host) diskTroubled() bool {
	d := h.currentDisk()
	condition, free := d.State()
	return free < d.Size()/4 || condition != simdisk.Working
}

// watchDowntime records a fault if a stopped nsqd stays down for long enough to fail over. Together with
// another fault or stop, that failover can use an outdated copy. See longStop.
func (h *host) watchDowntime(stopped *process) {
	w := h.w
	down := func() bool { return h.serving() == nil }
	for down() && time.Since(*stopped.stopped.Load()) < w.AfterStop-2*time.Second && w.running.Err() == nil {
		time.Sleep(250 * time.Millisecond)
	}
	if !down() {
		return
	}
	defer w.ledger.fault(w.separation())()
	for down() && w.running.Err() == nil {
		time.Sleep(time.Second)
	}
}

// release closes the sockets and files, as the kernel does when a process ends.
func (p *process) release(powerOff bool) {
	p.end()
	p.endpoint.Exit(powerOff)
	p.mount.CloseFiles()
}

// hold keeps nsqd from starting until release is called. It returns the last process.
func (h *host) hold() (p *process, release func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds++
	return h.process, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.holds--
	}
}

// kill ends the process at once.
func (p *process) kill(powerOff bool) {
	p.host.w.disturb()
	alive := p.alive.Err() == nil
	p.release(powerOff)
	if alive {
		p.host.loseMemory(inMemory)
	}
}

// stop sends SIGTERM, and waits for the exit.
func (p *process) stop() {
	select {
	case p.terminate <- struct{}{}:
	default:
	}
	p.awaitExit()
}

// awaitExit waits for the end of the process. It kills the process if its disk hangs.
func (p *process) awaitExit() {
	for ctxtime.Sleep(p.alive, 30*time.Second) {
		if c, _ := p.mount.Disk().State(); c == simdisk.Hanging {
			p.kill(false)
		}
	}
}

// serving returns the process if it serves clients and the host is not retired, and otherwise nil.
func (h *host) serving() *process {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.process; !h.retired && p != nil && p.alive.Err() == nil && p.serving.Load() {
		return p
	}
	return nil
}

// respondingIn is like serving, but also returns a process that is stopping if it has responded to the poll
// of v. A hanging disk prolongs that state, which status reports under discovery.
func (h *host) respondingIn(v *clusterinfo.View) *process {
	h.mu.Lock()
	p, retired := h.process, h.retired
	h.mu.Unlock()
	stopping := p != nil && p.alive.Err() == nil && p.stopped.Load() != nil
	if !retired && stopping && v.Responding("", h.httpAddress()) != nil {
		return p
	}
	return h.serving()
}

func (h *host) currentDisk() *simdisk.Disk {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.disk
}

// set changes one of the host's flags, and reports whether it had the other value.
func (h *host) set(flag *bool, value bool) (changed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	changed, *flag = *flag != value, value
	return changed
}

func (h *host) is(flag *bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return *flag
}

func (h *host) noteStopped(id string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stoppedID = id
}

// retire reports whether the host was not retired before. A later stop is not noted, because nsqd must then
// notice that it cannot return.
func (h *host) retire() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := h.retired
	h.retired = true
	if !was && h.stoppedID != "" {
		h.w.lostStopped.Store(h.stoppedID, nil)
	}
	return !was
}

// replaceDisk gives a retired host an empty disk, and ends its retirement.
func (h *host) replaceDisk(rng *rand.Rand) {
	p, release := h.hold()
	defer release()
	p.kill(true)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.disk = h.w.newDisk(h.disk.Size(), fork(rng))
	h.retired, h.detectsTears, h.failedDisk, h.lostPower = false, false, false, false
	h.corrupted, h.failedReads = false, false
	h.w.record("%v gets an empty disk", h)
}
