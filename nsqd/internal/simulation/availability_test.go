//go:build invariants

package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// runScript runs a scenario on three nsqds with --copies-required=2, for a tenth of the seeds and at least
// scriptSeeds. It records no fault, so no check excuses a loss or a duplicate. Only the script publishes.
func runScript(t *testing.T, script func(*world, *rand.Rand) error) {
	runScriptWith(t, func(*config) {}, script)
}

// runScriptWith is runScript with changes to the configuration.
func runScriptWith(t *testing.T, configure func(*config), script func(*world, *rand.Rand) error) {
	runScriptSeeds(t, max(scriptSeeds, *seeds/10), configure, script)
}

// runScriptSeeds is runScriptWith for n seeds.
func runScriptSeeds(t *testing.T, n int, configure func(*config), script func(*world, *rand.Rand) error) {
	for _, seed := range seedRange(t, 0, n) {
		synctest.Test(t, func(t *testing.T) {
			rng := seeded.Pinned(uint64(seed), 0)
			w := &world{config: config{
				Hosts: 3, Replicated: true, Required: true, SyncEvery: []int64{1, 2500}[seed%2], SegmentSize: 256 << 10,
				TakeoverAfter: 5 * time.Second, Latency: pick(rng, simdisk.SolidState, simdisk.Rotating), LargestBody: 500,
				Backlog: true, CommitInterval: 30 * time.Second, ParkThreshold: pick(rng, 0, 4),
			}}
			configure(&w.config)
			var endBacklog, endPublishers func()
			w.running, w.abort = context.WithCancelCause(context.Background())
			w.partial = w.running
			w.backlog, endBacklog = context.WithCancel(w.running)
			w.faulty, endPublishers = context.WithCancel(w.backlog)
			defer endBacklog()
			endPublishers()
			stop, err := w.start(rng)
			if err != nil {
				t.Fatal(err)
			}
			defer stop()
			time.Sleep(5 * time.Second)
			err = errors.Join(w.await(time.Minute, w.unprotected), script(w, rng))
			endBacklog()
			err = errors.Join(err, w.await(time.Minute, w.checkDelivered), w.await(time.Minute, w.checkRecovered))
			if err := cmp.Or(context.Cause(w.running), err); err != nil {
				w.abort(err)
				w.mu.Lock()
				defer w.mu.Unlock()
				t.Errorf("seed %d: %v\n%s", seed, err, strings.TrimSpace(w.log.String()))
			}
		})
	}
}

// publishSteadily publishes to the host until ctx ends. A refusal fails the run, unless nsqd is stopping.
func (w *world) publishSteadily(ctx context.Context, h *host, rng *rand.Rand) {
	for ctxtime.Sleep(ctx, 10*time.Millisecond) {
		p := h.serving()
		if p == nil {
			continue
		}
		conn, err := w.connect(p)
		if err != nil {
			continue
		}
		for err == nil && ctxtime.Sleep(ctx, upTo(rng, 50*time.Millisecond)) {
			_, err = w.publishTo(conn, ordersA.topic, 1, 0, func() int { return rng.IntN(w.LargestBody) })
		}
		conn.Close()
		if err != nil && p.serving.Load() {
			w.fail(fmt.Errorf("availability: %v refused a publish: %w", h, err))
		}
	}
}

func TestRollingRestartRefusesNoPublish(t *testing.T) {
	runScript(t, func(w *world, rng *rand.Rand) error {
		publishing, end := context.WithCancel(w.running)
		defer end()
		for _, h := range w.hosts {
			rng := fork(rng)
			w.tasks.Go(func() { w.publishSteadily(publishing, h, rng) })
		}
		for _, h := range w.hosts {
			time.Sleep(upTo(rng, time.Second))
			p, release := h.hold()
			p.stop()
			time.Sleep(pick(rng, 0, 5*time.Second))
			release()
			if err := w.await(time.Minute, w.unprotected); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestPartitionedHostRepeatsNothingThatWasTakenOver(t *testing.T) {
	runScript(t, func(w *world, rng *rand.Rand) error {
		h := pick(rng, w.hosts...)
		conn, err := w.connect(h.serving())
		if err != nil {
			return err
		}
		defer conn.Close()
		for range 30 { // they become due during the partition
			if _, err := w.publishTo(conn, ordersA.topic, 1, 15*time.Second, func() int { return 100 }); err != nil {
				return err
			}
		}
		defer w.network.CutRoutes(w.routes(h.ip, lookupdIP, clientIP)...)()
		time.Sleep(pick(rng, 20*time.Second, 90*time.Second))
		return nil
	})
}

// The registry fails at a random point of the replica's replacement. Whichever replica it has recorded by then,
// all nsqds must accept publishes once they reach each other.
func TestPublishingResumesWithoutTheRegistry(t *testing.T) {
	runScript(t, func(w *world, rng *rand.Rand) error {
		publishToAll := func() (err error) {
			for _, h := range w.hosts {
				err = errors.Join(err, w.publishOne(h))
			}
			return err
		}
		if err := publishToAll(); err != nil {
			return err
		}

		heal := w.network.CutRoutes(w.routes(pick(rng, w.hosts...).ip)...)
		time.Sleep(2500*time.Millisecond + upTo(rng, 2*time.Second))
		defer w.network.CutRoutes(w.routes(lookupdIP)...)()
		time.Sleep(2*time.Second + upTo(rng, 20*time.Second))
		heal()

		if err := w.await(20*time.Second, publishToAll); err != nil {
			return fmt.Errorf("availability: publishes fail although all nsqds reach each other: %w", err)
		}
		return nil
	})
}
