//go:build invariants

package simulation

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
)

// An opening is a scenario that each host runs before the random actions, which would rarely produce it.
type opening struct {
	name      string
	configure func(*config)
	run       func(w *world, h *host, rng *rand.Rand)
}

// openings is indexed by the seed modulo its length. Those at a multiple of three must keep the production settings;
// see profileOf. A seed with zones runs zoneOpening instead.
var openings = [24]opening{
	1:  {"rescue", configureRescue, (*world).openWithRescue},
	2:  {"inspection", configureInspection, once((*world).openWithInspection)},
	3:  {"restarts", configureRestarts, (*world).openWithRestarts},
	4:  {"restarts", configureRestarts, (*world).openWithRestarts},
	5:  {"unsynced backlog", configureUnsyncedBacklog, (*world).openWithUnsyncedBacklog},
	6:  {"inspection", configureInspection, once((*world).openWithInspection)},
	7:  {"moves", configureMoves, (*world).openWithMoves},
	8:  {"crashes", configureCrashes, (*world).openWithCrashes},
	9:  {"topic backlog", func(*config) {}, (*world).openWithTopicBacklog},
	10: {"crashes", configureRestarts, (*world).openWithCrashes},
	11: {"inspection", configureInspection, once((*world).openWithInspection)},
	12: {"lost writes", configureBacklog, (*world).openWithLostWrites},
	13: {"rescue", configureRescue, (*world).openWithRescue},
	14: {"lost writes", configureBacklog, (*world).openWithLostWrites},
	15: {"reboots", configureReboots, once((*world).openWithReboots)},
	16: {"commits", configureCommits, (*world).openWithCommits},
	17: {"lost heir", configureLostHeir, once((*world).openWithLostHeir)},
	18: {"crashes", configureRestarts, (*world).openWithCrashes},
	19: {"moves", configureMoves, (*world).openWithMoves},
	20: {"topic backlog", func(*config) {}, (*world).openWithTopicBacklog},
	21: {"planned stops", configurePlannedStops, once((*world).openWithPlannedStops)},
	22: {"crashes", configureCrashes, (*world).openWithCrashes},
}

// once adapts a scenario for the whole cluster, which only the first host then runs.
func once(run func(*world, *rand.Rand)) func(*world, *host, *rand.Rand) {
	return func(w *world, h *host, rng *rand.Rand) {
		if h.number == 0 {
			run(w, rng)
		}
	}
}

func (w *world) open(o opening, rng *rand.Rand) {
	if o.run == nil {
		return
	}
	ctxtime.Sleep(w.running, 3*time.Second)
	var hosts sync.WaitGroup
	for _, h := range w.hosts {
		rng := fork(rng)
		hosts.Go(func() { o.run(w, h, rng) })
	}
	hosts.Wait()
}

func configureRescue(c *config) {
	c.disableReplication()
	c.SyncEvery, c.MemQueueSize, c.Backlog = 2500, 1000, true
}

// openWithRescue stops the host on a full disk, usually while publishes wait for the disk reserve to grow. It checks
// the exit at once, because a later crash would excuse the loss of messages in memory.
func (w *world) openWithRescue(h *host, rng *rand.Rand) {
	p := h.serving()
	if p == nil {
		return
	}

	var publishers sync.WaitGroup
	defer publishers.Wait()
	for range rng.IntN(4) {
		conn, err := w.connect(p)
		if err != nil {
			break
		}
		topic := pick(rng, ordersA.topic, eventsA.topic)
		publishers.Go(func() {
			defer conn.Close()
			w.publishTo(conn, topic, largestBatch, 0, func() int { return 30_000 }) // a size limit may refuse it
		})
	}
	ctxtime.Sleep(w.running, upTo(rng, time.Millisecond+w.Latency[1]))

	w.do("stop on a full disk", h, rng)
	if loss := p.loss.Load(); loss != nil {
		w.fail(fmt.Errorf("loss: the shutdown of %v has %w", h, loss))
	}
}

func configureRestarts(c *config) { c.Deferrals, c.Requeues = true, true }

// openWithRestarts restarts the host while no fault permits a duplicate.
func (w *world) openWithRestarts(h *host, rng *rand.Rand) {
	for range 2 {
		ctxtime.Sleep(w.running, upTo(rng, 5*time.Second))
		w.interrupt(h, false)
	}
}

func configureMoves(c *config) {
	c.disableReplication()
	c.SyncEvery, c.MemQueueSize, c.MaxAttempts, c.Backlog = 2500, 0, true, true
	// A full file would sync the destination, and an unfinished message would keep the old records of the source.
	c.SegmentSize, c.Deferrals, c.Requeues, c.Lagging = 1<<20, false, false, false
}

// openWithMoves waits until some dead letters are old enough to be durable.
func (w *world) openWithMoves(h *host, rng *rand.Rand) {
	ctxtime.Sleep(w.running, 10*time.Second)
	w.do("power failure after a move", h, rng)
}

func (w *world) openWithTopicBacklog(h *host, rng *rand.Rand) {
	w.do("power failure in a topic's backlog", h, rng)
}

func configureUnsyncedBacklog(c *config) {
	c.disableReplication()
	c.SyncEvery, c.MemQueueSize, c.Backlog, c.Reject = 2500, 0, true, false
	c.SegmentSize, c.SmallDisks = 1<<20, false // a full file would sync the channels
}

// openWithUnsyncedBacklog lets a topic pass on a durable backlog, and cuts the power when a channel begins to sync it.
func (w *world) openWithUnsyncedBacklog(h *host, rng *rand.Rand) {
	w.holdBacklog(h, 6*time.Second+upTo(rng, syncTimeout))
	if w.awaitSyncs(h, 1, func(s syncCall) bool { return isSegment(s.path) && strings.Contains(s.path, "/orders:") }) {
		w.cutPower(h, rng)
	}
}

func configureBacklog(c *config) { c.Backlog = true }

func (w *world) openWithLostWrites(h *host, rng *rand.Rand) {
	if w.SyncEvery == 1 && !w.SmallDisks && rng.IntN(2) == 0 {
		w.tearPublishes(h, rng)
	}
	w.do("lost writes", h, rng)
}

func configureCommits(c *config) {
	c.disableReplication()
	c.SyncEvery, c.Backlog, c.Reject = 1, true, false
	c.Requeues, c.MaxAttempts, c.Shared, c.DropOldest, c.Overflows = true, true, true, true, false // each needs a file
	c.LargestBody = max(c.LargestBody, 5000)                                                       // a write of several blocks can tear
}

// openWithCommits cuts the power in several commits of the message log.
func (w *world) openWithCommits(h *host, rng *rand.Rand) {
	for range 3 {
		ctxtime.Sleep(w.running, upTo(rng, 8*time.Second))
		w.publishBurst(h)
		w.do("power failure in a commit", h, rng)
	}
}

// publishBurst publishes a deferred event, and then more events than the limit of events/a, as fast as they are
// finished. A crash brings those back, and they must not displace the first.
func (w *world) publishBurst(h *host) {
	p := h.serving()
	if p == nil {
		return
	}
	conn, err := w.connect(p)
	if err != nil {
		return
	}
	defer conn.Close()

	size := func() int { return 10 }
	_, err = w.publishTo(conn, eventsA.topic, 1, 30*time.Second, size)
	for n := 0; n < 2*maxDepth && err == nil && ctxtime.Sleep(w.running, 20*time.Millisecond); n += largestBatch {
		_, err = w.publishTo(conn, eventsA.topic, largestBatch, 0, size)
	}
}
