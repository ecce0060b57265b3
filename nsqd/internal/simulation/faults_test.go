//go:build invariants

package simulation

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/origin"
	"nsqraft/nsqd/internal/parts"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// An action is a fault, or a command of the operator. It runs in its own goroutine, and overlaps with others.
type action struct {
	name         string
	needsReplica bool
	// run reports whether the action was possible.
	run func(w *world, h *host, rng *rand.Rand) bool
}

var actions = slices.Concat(plainActions, aimedActions, logActions, zoneActions)

var plainActions = []action{
	{"restart", false, (*world).restart},
	{"kill", false, (*world).kill},
	{"power failure", false, (*world).cutPower},
	{"power failure of all hosts", false, (*world).cutAllPower},
	{"slow disk", false, diskFault(simdisk.Slow)},
	{"hanging disk", false, (*world).hangDisks},
	{"read-only disk", false, diskFault(simdisk.ReadOnly)},
	{"unreadable disk", false, diskFault(simdisk.Unreadable)},
	{"full disk", false, (*world).fillDisk},
	{"partition", true, (*world).partition},
	{"isolation", false, (*world).isolate},
	{"registry outage", false, (*world).cutRegistry},
	{"slow link", true, (*world).slowLinks},
	{"connection reset", true, (*world).resetConnections},
	{"lost host", true, (*world).loseHost},
	{"loss in a catch-up", true, (*world).loseInCatchUp},
	{"dead disk", true, (*world).killDisk},
	{"corruption", true, (*world).corrupt},

	{"drain", false, (*world).drain},
	{"hand-over", true, (*world).handOver},
	{"pause", false, (*world).pause},
	{"empty", false, (*world).emptyChannel},
	{"delete", false, (*world).deleteChannel},
	{"move", false, (*world).changeMessages},
	{"redrive", false, (*world).redrive},
	{"status", false, (*world).status},
}

// aimedActions produce a brief state, and then a fault.
var aimedActions = []action{
	{"stop on a full disk", false, (*world).stopOnFullDisk},
	{"power failure after a move", false, (*world).cutPowerAfterMove},
	{"power failure in a topic's backlog", false, (*world).cutPowerInTopicBacklog},
	{"kill after deletions", false, (*world).killAfterDeletions},
	{"damaged state", false, (*world).damageState},
	{"lost writes", false, (*world).loseWrites},
}

func actionNamed(name string) action {
	return actions[slices.IndexFunc(actions, func(a action) bool { return a.name == name })]
}

// runActions starts the enabled actions at random times.
func (w *world) runActions(rng *rand.Rand) {
	ctxtime.Sleep(w.running, 2*time.Second+upTo(rng, 5*time.Second))
	for n := 3 + rng.IntN(10); n > 0 && len(w.Actions) > 0 && w.running.Err() == nil; n-- {
		name, h := pick(rng, w.Actions...), pick(rng, w.hosts...)
		pause, reaction := between(rng, 100*time.Millisecond, 12*time.Second), between(rng, time.Millisecond, 500*time.Millisecond)
		aftershock := pick(rng, "lost host", "lost host", "power failure", "power failure of all hosts", "connection reset")
		if rng.IntN(2) == 0 {
			ctxtime.Sleep(w.running, pause)
		} else if recovering := w.awaitRecovery(); recovering != nil {
			h = recovering
			if w.Aftershocks {
				name = aftershock
			}
			time.Sleep(reaction)
		}
		own := fork(rng)
		w.tasks.Go(func() { w.do(name, h, own) })
	}
	ctxtime.Sleep(w.running, between(rng, time.Second, max(10*time.Second, 2*w.TakeoverAfter)))
}

func (w *world) do(name string, h *host, rng *rand.Rand) {
	if actionNamed(name).run(w, h, rng) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.occurrences[name]++
	}
}

// awaitRecovery returns the next host that catches up or imports a copy, or nil after some seconds. These
// states are brief, so faults at random times would rarely meet them.
func (w *world) awaitRecovery() *host {
	return w.awaitHost(w.hosts, func(r parts.Replication) bool { return importing(r) || catchingUp(r) })
}

func catchingUp(r parts.Replication) bool {
	return r.Status().State == cluster.ReplicationCatchingUp
}

func importing(r parts.Replication) bool {
	return slices.ContainsFunc(r.Stored(), func(k cluster.Kept) bool { return k.Importing })
}

func (w *world) awaitHost(hosts []*host, selected func(parts.Replication) bool) *host {
	for end := time.Now().Add(7 * time.Second); w.Replicated && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for _, h := range hosts {
			if p := h.serving(); p != nil && h.replicates && selected(p.server.Replication) {
				return h
			}
		}
	}
	return nil
}

// begin records the start of a temporary fault, and returns the function that ends it.
func (w *world) begin(f fault, format string, args ...any) (end func()) {
	w.record(format, args...)
	w.temporary.Add(1)
	endFault := w.ledger.fault(f)
	return func() {
		w.record("end: "+format, args...)
		w.temporary.Add(-1)
		w.tasks.Go(func() {
			ctxtime.Sleep(w.running, recoveryTime)
			endFault()
		})
	}
}

// beginCut is begin for a fault of the network.
func (w *world) beginCut(f fault, format string, args ...any) (end func()) {
	endFault := w.begin(f, format, args...)
	w.cuts.Add(1)
	return func() {
		w.lastCut.Store(time.Now().UnixNano())
		w.cuts.Add(-1)
		endFault()
	}
}

// last waits for the duration of a temporary fault, which can exceed the failover delay.
func (w *world) last(rng *rand.Rand) {
	ctxtime.Sleep(w.faulty, between(rng, 300*time.Millisecond, max(25*time.Second, 3*w.TakeoverAfter)))
}

// routes returns both directions between ip and the other nsqds, and also the given addresses.
func (w *world) routes(ip netip.Addr, others ...netip.Addr) (all []nsqtest.Route) {
	for _, h := range w.hosts {
		others = append(others, h.ip)
	}
	for _, other := range others {
		all = append(all, route(ip, other), route(other, ip))
	}
	return all
}

func (w *world) restart(h *host, rng *rand.Rand) bool {
	defer w.begin(harmless(), "%v stops", h)()
	p, release := h.hold()
	defer release()
	p.stop()
	w.last(rng)
	return true
}

func (w *world) kill(h *host, rng *rand.Rand) bool {
	defer w.beginCrash(h)()
	p, release := h.hold()
	defer release()
	p.kill(false)
	w.last(rng)
	return true
}

func (w *world) cutPower(h *host, rng *rand.Rand) bool    { return w.cutPowerOf(rng, h) }
func (w *world) cutAllPower(_ *host, rng *rand.Rand) bool { return w.cutPowerOf(rng, w.hosts...) }

func (w *world) cutPowerOf(rng *rand.Rand, hosts ...*host) bool {
	for _, h := range hosts {
		end, rng := w.beginPowerFailure(h, len(hosts) == 1), fork(rng)
		w.tasks.Go(func() {
			w.last(rng)
			end()
		})
	}
	return true
}

// beginPowerFailure cuts the power of the host until end is called. alone means that the other hosts keep theirs.
func (w *world) beginPowerFailure(h *host, alone bool) (end func()) {
	endFault := w.begin(h.powerFailure(), "%v loses power", h)
	powerOn := w.powerOff(h)
	w.ledger.notePowerLoss(h, alone && h.replicates)
	if !h.is(&h.detectsTears) {
		w.ledger.noteTorn(h)
	}
	w.ledger.countRecords(h.currentDisk()) // the message log can restore them

	h.currentDisk().LosePower()
	h.set(&h.lostPower, true)
	return func() {
		powerOn()
		endFault()
	}
}

func (w *world) cutPowerAfterMove(h *host, rng *rand.Rand) bool {
	if !w.redriveToSources(h, rng) && !w.changeMessages(h, rng) {
		return false
	}
	return ctxtime.Sleep(w.faulty, between(rng, time.Millisecond, syncTimeout)) && w.cutPower(h, rng)
}

// cutPowerInTopicBacklog cuts the power while a topic passes its backlog to its channels.
func (w *world) cutPowerInTopicBacklog(h *host, rng *rand.Rand) bool {
	w.holdBacklog(h, time.Second+upTo(rng, 6*time.Second))
	w.tasks.Go(func() { w.publishBehindBacklog(h) })
	return ctxtime.Sleep(w.faulty, between(rng, 5*time.Millisecond, syncTimeout)) && w.cutPower(h, rng)
}

// holdBacklog pauses the topic orders on the host for some time. It returns when it begins to unpause it.
func (w *world) holdBacklog(h *host, duration time.Duration) {
	to, topic := clusterinfo.Targets{NSQDs: []string{h.httpAddress()}}, channel{topic: ordersA.topic}
	w.record("pause %v on %v: %v", topic, h, w.setPaused(to, topic, true))
	ctxtime.Sleep(w.faulty, duration)
	w.tasks.Go(func() { w.setPaused(to, topic, false) }) // cleanUp repeats it
}

// powerOff ends the host's process without a sign to other hosts.
func (w *world) powerOff(h *host) (powerOn func()) {
	p, release := h.hold()
	reconnect := w.network.CutRoutes(w.routes(h.ip, lookupdIP, clientIP)...)
	p.kill(true)
	return func() {
		reconnect()
		release()
	}
}

// faultOf returns the fault that a condition of the host's disk is.
func (h *host) faultOf(c simdisk.Condition) fault {
	switch c {
	case simdisk.Slow:
		return harmless()
	case simdisk.Hanging:
		return h.crash()
	default:
		return h.damage()
	}
}

func diskFault(c simdisk.Condition) func(*world, *host, *rand.Rand) bool {
	return func(w *world, h *host, rng *rand.Rand) bool {
		if !h.set(&h.diskFault, true) {
			return false
		}
		defer h.set(&h.diskFault, false)
		defer w.begin(h.faultOf(c), "the disk of %v is %v", h, c)()
		d := h.currentDisk()
		w.disturb()
		d.SetCondition(c)
		if c != simdisk.Slow && c != simdisk.Hanging {
			h.set(&h.failedDisk, true)
		}
		if c == simdisk.Unreadable {
			h.set(&h.failedReads, true)
		}
		w.last(rng)
		d.SetCondition(simdisk.Working)
		return true
	}
}

// loseWriteback fails the kernel's own writes of some or all unsynced pages, and soon evicts those pages.
func (w *world) loseWriteback(h *host, rng *rand.Rand) {
	defer w.begin(h.damage(), "a writeback fails on %v", h)()
	d := h.currentDisk()
	w.disturb()
	h.set(&h.failedDisk, true)
	pick(rng, d.FailWriteback, d.FailWritebackPartly)()

	time.Sleep(upTo(rng, syncTimeout))
	h.currentDisk().Evict()
	w.last(rng)
}

// loseWrites makes fsyncs fail for some time, and later empties the page cache, which hides their losses.
func (w *world) loseWrites(h *host, rng *rand.Rand) bool {
	if rng.IntN(3) == 0 {
		delay := upTo(rng, 2*syncTimeout)
		w.tasks.Go(func() {
			if ctxtime.Sleep(w.faulty, delay) {
				w.interrupt(h, true)
			}
		})
	}
	if w.SyncEvery == 1 && rng.IntN(2) == 0 {
		w.loseWriteback(h, rng)
	}
	if !diskFault(simdisk.LosingWrites)(w, h, rng) {
		return false
	}
	if !ctxtime.Sleep(w.faulty, upTo(rng, 10*time.Second)) {
		return true
	}
	if w.SyncEvery > 1 || rng.IntN(2) == 0 {
		return w.cutPower(h, rng)
	}

	defer w.begin(harmless(), "%v reboots", h)()
	p, release := h.hold()
	defer release()
	p.stop()
	h.currentDisk().Remount()
	return true
}

func (w *world) fillDisk(h *host, rng *rand.Rand) bool {
	defer w.begin(harmless(), "another program fills the disk of %v", h)() // see noteFull
	d := h.currentDisk()
	w.disturb()
	d.Fill(pick[int64](rng, 0, 100<<10, 1<<20))
	w.last(rng)
	d.Unfill()
	return true
}

// stopOnFullDisk stops nsqd while another program takes all space that becomes free.
func (w *world) stopOnFullDisk(h *host, rng *rand.Rand) bool {
	defer w.begin(harmless(), "%v stops while another program keeps its disk full", h)()
	p, release := h.hold()
	d := h.currentDisk()
	w.disturb()
	d.KeepFull()
	p.stop()
	d.Unfill()
	if rng.IntN(2) == 0 {
		d.Fill(0)
		defer d.Unfill()
	}
	release()
	w.last(rng)
	return true
}

func (w *world) partition(h *host, rng *rand.Rand) bool {
	routes, to := w.routes(h.ip), "all nsqds"
	if other := pick(rng, w.hosts...); other != h {
		routes, to = []nsqtest.Route{route(h.ip, other.ip)}, other.name
	}
	defer w.beginCut(w.separation(), "%v cannot reach %s", h, to)()
	defer w.network.CutRoutes(routes...)()
	w.last(rng)
	return true
}

func (w *world) isolate(h *host, rng *rand.Rand) bool {
	defer w.beginCut(w.separation(), "%v reaches only its clients", h)()
	defer w.network.CutRoutes(w.routes(h.ip, lookupdIP)...)()
	w.last(rng)
	return true
}

func (w *world) cutRegistry(_ *host, rng *rand.Rand) bool {
	defer w.beginCut(harmless(), "no nsqd reaches the registry")()
	defer w.network.CutRoutes(w.routes(lookupdIP)...)()
	w.last(rng)
	return true
}

func (w *world) slowLinks(h *host, rng *rand.Rand) bool {
	defer w.beginCut(harmless(), "the links of %v are slow", h)()
	defer w.network.SlowRoutes(slowRate, w.routes(h.ip)...)()
	w.last(rng)
	return true
}

func (w *world) resetConnections(h *host, _ *rand.Rand) bool {
	defer w.beginCut(w.separation(), "the connections of %v are reset", h)()
	for _, r := range w.routes(h.ip, lookupdIP) {
		w.network.Reset(r)
	}
	return true
}

// beginDataLoss reports whether a fault may destroy data on the host's disk now, and records that it does.
func (w *world) beginDataLoss(h *host, f fault, what string) bool {
	if !h.replicates || h.is(&h.retired) || !w.ledger.beginDataLoss(h) {
		return false
	}
	h.faultUntilRepaired(f)
	w.record("%s on %v", what, h)
	w.noteDataLoss()
	return true
}

func (w *world) noteDataLoss() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dataLoss = time.Now()
}

// awaitReplacement returns when a retired host gets a new disk: soon, or only at the end of the run.
func (w *world) awaitReplacement(h *host, rng *rand.Rand) {
	if rng.IntN(2) == 0 {
		ctxtime.Sleep(w.partial, between(rng, time.Second, 30*time.Second))
	} else {
		<-w.partial.Done()
	}
	h.replaceDisk(rng)
}

func (w *world) loseHost(h *host, rng *rand.Rand) bool {
	if !w.beginDataLoss(h, h.crash(), "loss of the host") {
		return false
	}
	h.retire()
	if rng.IntN(2) == 0 {
		defer w.powerOff(h)()
	} else {
		p, release := h.hold()
		defer release()
		p.kill(false)
	}
	w.awaitReplacement(h, rng)
	return true
}

// loseInCatchUp loses a host while it sends its replica the changes that a partition has held back.
func (w *world) loseInCatchUp(h *host, rng *rand.Rand) bool {
	end, heal := w.beginCut(w.separation(), "%v cannot reach any nsqd", h), w.network.CutRoutes(w.routes(h.ip)...)
	ctxtime.Sleep(w.faulty, 4*time.Second+upTo(rng, 2*time.Second))
	heal()
	end()
	if w.awaitHost([]*host{h}, catchingUp) == nil {
		return false
	}
	time.Sleep(between(rng, time.Millisecond, 50*time.Millisecond))
	return w.faulty.Err() == nil && w.loseHost(h, rng)
}

// killDisk makes a disk fail permanently. nsqd continues, unless another action stops it.
func (w *world) killDisk(h *host, rng *rand.Rand) bool {
	if !h.set(&h.diskFault, true) {
		return false
	}
	defer h.set(&h.diskFault, false)
	c := pick(rng, simdisk.ReadOnly, simdisk.Unreadable, simdisk.Hanging)
	if !w.beginDataLoss(h, h.faultOf(c), "permanently "+c.String()+" disk") {
		return false
	}
	h.retire()
	h.currentDisk().SetCondition(c)
	w.awaitReplacement(h, rng)
	return true
}

func (w *world) corrupt(h *host, rng *rand.Rand) bool {
	if !w.beginDataLoss(h, h.damage(), "corruption") {
		return false
	}
	h.set(&h.damaged, true)
	h.set(&h.corrupted, true)
	w.oldState.CompareAndSwap(oldDeleted, oldMayReturn) // a copy may lose the record of the deletion
	if w.SyncEvery == 1 && rng.IntN(3) == 0 {           // only the start after a crash reads the log
		defer w.beginCrash(h)()
		p, release := h.hold()
		defer release()
		p.kill(false)
		w.originsCorrupt.Store(true)
		path, offset := h.currentDisk().Corrupt(isMessageLog)
		w.record("%s is corrupt at offset %d", path, offset)
		return true
	}
	path, offset := h.currentDisk().Corrupt(holdsMessages)
	if strings.HasSuffix(path, origin.Suffix) {
		w.originsCorrupt.Store(true)
	}
	w.record("%s is corrupt at offset %d", path, offset)
	w.last(rng)
	return w.restart(h, rng) // nsqd verifies its files at a start
}
