//go:build invariants

package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/testing/nsqtest"
)

// The seeds of this file have five or six hosts in zones, which fail as a whole. The nsqlookupd and the clients are
// outside of all zones.

// hasZones selects a tenth of the seeds. A third of them have the production settings; see profileOf.
func hasZones(seed uint64) bool { return seed%10 == 3 }

// longestZonePause bounds the time for which the loss of a zone delays a publish in another zone.
const longestZonePause = 5 * time.Second

// zoneActions can hit a zone while its replicas move, or during other faults.
var zoneActions = []action{
	{"power failure of a zone", true, temporarily((*world).beginZonePowerFailure)},
	{"partition of a zone", true, temporarily((*world).beginZonePartition)},
}

func zoneOpening(rng *rand.Rand) opening {
	return opening{"zones", func(c *config) { c.configureZones(rng) }, once((*world).openWithZones)}
}

func (c *config) configureZones(rng *rand.Rand) {
	c.Locations = newLocations(rng)
	c.Hosts, c.Replicated, c.Mixed, c.Backlog = len(c.Locations), true, false, true
	c.Required = c.Required || rng.IntN(2) == 0
	c.RoundTrip = pick(rng, 2*time.Millisecond, 60*time.Millisecond)
	for _, a := range zoneActions {
		c.Actions = append(c.Actions, a.name)
	}

	// A lack of space would excuse a near replica or a refused publish.
	c.SmallDisks, c.Reject = false, false
	// These would make a run with so many hosts expensive.
	c.Flood, c.HugeBodies, c.Tenants, c.LargestBody = false, false, 0, min(c.LargestBody, 500)

	var delay time.Duration
	for range c.Hosts {
		c.StartDelays = append(c.StartDelays, delay)
		delay += upTo(rng, 3*time.Second)
	}
	if rng.IntN(2) == 0 {
		c.StartDelays = shuffled(rng, c.StartDelays)
	}
}

// openWithZones waits for the staggered starts, and then loses one zone at a time.
func (w *world) openWithZones(rng *rand.Rand) {
	w.network.Slow(w.RoundTrip/2, 0)
	defer w.network.Slow(networkLatency, 0)

	err := w.awaitMoves(w.hosts, rng)
	for n := 1 + rng.IntN(2); n > 0 && err == nil && w.running.Err() == nil; n-- {
		err = w.surviveZoneFault(rng)
	}
	if err != nil {
		w.fail(err)
	}
}

// awaitMoves waits until all replicas are in their final places. Meanwhile, each of the given hosts must accept all
// publishes once it has had a replica.
func (w *world) awaitMoves(available []*host, rng *rand.Rand) error {
	defer w.runOnEach(available, rng, w.publishWithoutRefusal)()
	if err := w.awaitPlacement(w.hosts, 0); err != nil {
		return err
	}
	w.awaitSync()
	return w.awaitPlacement(w.hosts, time.Second+upTo(rng, 2*time.Second))
}

// surviveZoneFault takes a zone from a settled cluster until the other hosts have new replicas, and then returns it.
func (w *world) surviveZoneFault(rng *rand.Rand) error {
	h := pick(rng, w.hosts...)
	zone, survivors := w.splitZone(h)
	faults := []zoneFault{(*world).beginZonePowerFailure, (*world).beginZonePartition}
	if !slices.ContainsFunc(zone, (*host).prefersOwnZone) {
		faults = append(faults, (*world).beginZoneLoss)
	}
	begin := pick(rng, faults...)

	endFault := begin(w, h, rng)
	endPublishers := w.runOnEach(survivors, rng, w.publishWithRetries)
	err := w.awaitPlacement(survivors, 0)
	ctxtime.Sleep(w.running, upTo(rng, 2*w.TakeoverAfter))
	endPublishers()
	endFault()
	if err != nil {
		return err
	}
	return w.awaitMoves(survivors, rng)
}

// prefersOwnZone reports whether the host's best replica is in its zone. That requires --copies-prefer-own-region and
// a region with one zone. The messages are then lost with that region ("Regions" in the manual).
func (h *host) prefersOwnZone() bool {
	at := h.location()
	best := slices.MaxFunc(h.w.Locations, func(a, b location) int { return at.preference(a) - at.preference(b) })
	return at.OwnRegion && at.distance(best) == sameZone
}

// A zoneFault makes the zone of h unavailable until end is called.
type zoneFault func(w *world, h *host, rng *rand.Rand) (end func())

func temporarily(begin zoneFault) func(*world, *host, *rand.Rand) bool {
	return func(w *world, h *host, rng *rand.Rand) bool {
		defer begin(w, h, rng)()
		w.last(rng)
		return true
	}
}

func (w *world) beginZonePowerFailure(h *host, rng *rand.Rand) (end func()) {
	zone, _ := w.splitZone(h)
	var starts []func()
	for _, h := range zone {
		starts = append(starts, w.beginPowerFailure(h, len(zone) == 1))
	}
	return func() { w.stagger(starts, rng) }
}

func (w *world) beginZonePartition(h *host, _ *rand.Rand) (end func()) {
	zone, others := w.splitZone(h)
	var routes []nsqtest.Route
	for _, h := range zone {
		routes = append(routes, route(h.ip, lookupdIP), route(lookupdIP, h.ip))
		for _, other := range others {
			routes = append(routes, route(h.ip, other.ip), route(other.ip, h.ip))
		}
	}

	endFault := w.beginCut(w.separation(), "%v reach only each other and their clients", zone)
	heal := w.network.CutRoutes(routes...)
	return func() {
		heal()
		endFault()
	}
}

// beginZoneLoss destroys the hosts of a zone, and end replaces them. The placement must have settled, because this
// fault excuses no lost message.
func (w *world) beginZoneLoss(h *host, rng *rand.Rand) (end func()) {
	zone, _ := w.splitZone(h)
	if !w.ledger.beginDecommissioning() {
		w.fail(errors.New("progress: the cluster has not recovered from the last fault"))
	}
	w.record("permanent loss of %v", zone)
	w.noteDataLoss()

	var replacements []func()
	for _, h := range zone {
		h.faultUntilRepaired(h.crash())
		h.retire()
		powerOn, rng := w.powerOff(h), fork(rng)
		replacements = append(replacements, func() {
			h.replaceDisk(rng)
			powerOn()
		})
	}
	return func() { w.stagger(replacements, rng) }
}

// stagger calls each function in the background, after a random delay.
func (w *world) stagger(starts []func(), rng *rand.Rand) {
	for _, start := range starts {
		delay := upTo(rng, 4*time.Second)
		w.tasks.Go(func() {
			ctxtime.Sleep(w.faulty, delay)
			start()
		})
	}
}

// runOnEach runs a client for each host until end is called. An error of a client fails the run.
func (w *world) runOnEach(hosts []*host, rng *rand.Rand, client func(context.Context, *host, *rand.Rand) error) (end func()) {
	ctx, cancel := context.WithCancel(w.running)
	var clients sync.WaitGroup
	for _, h := range hosts {
		rng := fork(rng)
		clients.Go(func() {
			if err := client(ctx, h, rng); err != nil {
				w.fail(err)
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

// publishWithoutRefusal waits until the host has a replica, and then publishes until ctx ends or a publish fails.
func (w *world) publishWithoutRefusal(ctx context.Context, h *host, rng *rand.Rand) error {
	for _, err := h.replicaAmong(w.hosts); err != nil; _, err = h.replicaAmong(w.hosts) {
		if !ctxtime.Sleep(ctx, observeInterval) {
			return nil
		}
	}

	for ctx.Err() == nil {
		if err := w.publishOne(h); err != nil {
			return fmt.Errorf("availability: %v refused a publish while replicas moved: %w", h, err)
		}
		pace := time.Second
		if _, err := h.bestReplica(w.hosts); err != nil { // a move is brief
			pace = 100 * time.Millisecond
		}
		ctxtime.Sleep(ctx, upTo(rng, pace))
	}
	return nil
}

// publishWithRetries publishes until ctx ends, or until a message needs more than longestZonePause.
func (w *world) publishWithRetries(ctx context.Context, h *host, rng *rand.Rand) error {
	for ; ctx.Err() == nil; ctxtime.Sleep(ctx, upTo(rng, time.Second)) {
		began := time.Now()
		err := w.publishOne(h)
		for err != nil && time.Since(began) <= longestZonePause && ctxtime.Sleep(w.running, 50*time.Millisecond) {
			err = w.publishOne(h)
		}
		if pause := time.Since(began); pause > longestZonePause {
			return fmt.Errorf("availability: the loss of another zone has paused publishes to %v for %v; last error: %v", h, pause, err)
		}
	}
	return nil
}

// publishOne publishes a small message on a new connection.
func (w *world) publishOne(h *host) error {
	p := h.serving()
	if p == nil {
		return errors.New("nsqd is not running")
	}
	conn, err := w.connect(p)
	if err != nil {
		return err
	}
	defer conn.Close()

	conn.SetDeadline(time.Now().Add(2 * longestZonePause))
	_, err = w.publishTo(conn, ordersA.topic, 1, 0, func() int { return 10 })
	return err
}
