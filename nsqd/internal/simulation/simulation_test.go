//go:build invariants

package simulation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/testing/seeded"
)

// sample is the default number of seeds. TestSimulationExhaustive runs the next ones.
const sample = 10

var (
	seeds     = flag.Int("seeds", sample, "the number of seeds to run")
	firstSeed = flag.Int("first-seed", 0, "the first of these seeds, before "+seeded.Variable+" shifts them")
	onlySeed  = flag.Int("seed", -1, "run only this seed")
	printLogs = flag.Bool("logs", false, "print the daemons' logs among the operations of a failed run")
)

// regressions are the seeds that have found a fault which no scripted test covers. The sample includes them.
var regressions = []int{
	2654, // a redrive on a full disk and the size limit of the dead-letter topic block each other
	2855, // an I/O error keeps an nsqd with a nearly full disk unhealthy
}

// seedRange returns n consecutive seeds, from first if the seed of the run is 0. Any other value shifts the range,
// so that a seed of the simulation names the same history in every run.
func seedRange(t *testing.T, first, n int) (all []int) {
	first += int(seeded.Seed(t)) * 100_000
	for i := range n {
		all = append(all, first+i)
	}
	return all
}

func selectedSeeds(t *testing.T) []int {
	if *onlySeed >= 0 {
		return []int{*onlySeed}
	}
	all := seedRange(t, *firstSeed, *seeds)
	if *firstSeed == 0 && *seeds == sample {
		all = append(all, regressions...)
	}
	return all
}

// A series sums up concurrent runs.
type series struct {
	program string // see buildReplay

	mu           sync.Mutex
	fingerprints map[int]string // by seed
	runs         int
	total        tally
	occurrences  map[string]int
}

func TestSimulation(t *testing.T) {
	if *replayChild {
		serveParent(t)
		return
	}
	selected := selectedSeeds(t)
	s := runSeries(t, selected)
	checkReached(t, s.runs, s.occurrences)
	s.checkReplays(t, selected)
}

// runSeries runs each seed in a subtest.
func runSeries(t *testing.T, seeds []int) *series {
	s := &series{
		program: buildReplay(t), fingerprints: make(map[int]string),
		total: tally{Lost: make(map[limit]int)}, occurrences: make(map[string]int),
	}

	next := make(chan int)
	var workers sync.WaitGroup // unlike t.Parallel, they keep the order of the seeds and obey -failfast
	for range min(runtime.GOMAXPROCS(0), 8) {
		workers.Go(func() {
			for seed := range next {
				t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { s.run(t, seed) })
			}
		})
	}
	for _, seed := range seeds {
		next <- seed
	}
	close(next)
	workers.Wait()

	t.Logf("messages per channel: %+v; actions and mechanisms: %v", s.total, s.occurrences)
	return s
}

func (s *series) run(t *testing.T, seed int) {
	var o outcome
	if s.program != "" {
		o = runInChild(t.Context(), s.program, seed)
	} else {
		o = runHere(t, seed)
	}
	if o.Violation != "" {
		history := o.Operations
		if *printLogs {
			history = o.Log
		}
		t.Errorf("%s\n%s\n%s\n%s\n%s", o.Violation, s.howToRepeat(seed), o.Config, history, o.Files)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs++
	s.fingerprints[seed] = o.Fingerprint
	s.total.add(o.Tally)
	for name, n := range o.Occurrences {
		s.occurrences[name] += n
	}
}

// An outcome is the result of one run.
type outcome struct {
	Violation                      string // empty if the run has passed
	Config, Operations, Log, Files string
	Fingerprint                    string
	Tally                          tally
	Occurrences                    map[string]int
}

// runHere runs a seed in this process.
func runHere(t *testing.T, seed int) outcome {
	var w *world
	var err error
	synctest.Test(t, func(*testing.T) { w, err = simulate(uint64(seed)) })

	o := outcome{
		Config: fmt.Sprintf("%+v", w.config), Operations: strings.Join(w.operations, "\n"), Log: w.log.String(),
		Fingerprint: w.fingerprint(), Tally: w.ledger.tally(), Occurrences: w.occurrences,
	}
	if err != nil {
		o.Violation = err.Error()
	}
	for _, h := range w.hosts {
		o.Files += fmt.Sprintf("files of %v: %v\n", h, h.disk.Files())
	}
	return o
}

// simulate runs one seed, and returns the first violation.
func simulate(seed uint64) (*world, error) {
	rng := seeded.Pinned(seed, 0)
	w := &world{config: newConfig(rng)}
	idle := seeded.Pinned(seed, 1) // leaves the other choices of a seed as they are without max-idle
	w.MaxIdle = pick(idle, 0, 0, 0, 0, 4*time.Second, 12*time.Second)
	flood := seeded.Pinned(seed, 2) // likewise
	w.Flood = flood.IntN(6) == 0
	w.MemQueueBytes = pick[int64](seeded.Pinned(seed, 3), 0, 0, 4<<10, 64<<10)
	var first opening
	if !slices.Contains(regressions, int(seed)) {
		first = w.vary(seed)
		w.Memory = newMemoryCycle(seeded.Pinned(seed, 16))
		w.Pipelining = seeded.Pinned(seed, 17).IntN(2) == 0
		w.LateChannel = w.chooseLateChannel(seeded.Pinned(seed, 30))
	}
	if !w.mayShowDefect() {
		return w, nil
	}
	var endPartial, endBacklog, endFaults func()
	w.running, w.abort = context.WithCancelCause(context.Background())
	w.partial, endPartial = context.WithCancel(w.running)
	w.backlog, endBacklog = context.WithCancel(w.partial)
	w.faulty, endFaults = context.WithCancel(w.backlog)
	defer endPartial()
	defer endBacklog()
	defer endFaults()
	stop, err := w.start(rng)
	if err != nil {
		return w, err
	}
	w.startIdle(idle)
	for _, phase := range []func() error{
		func() error {
			w.open(first, seeded.Pinned(seed, 5))
			if w.Flood {
				w.flood(flood)
			}
			w.runActions(fork(rng))
			w.record("all temporary faults end")
			endFaults()
			return w.await(time.Minute, w.checkCalm)
		},
		func() error { return w.testBacklog(rng) },
		func() error {
			w.record("all channels get working consumers")
			endBacklog()
			// A large redrive on a slow disk would expire while it is written.
			if w.Shared && w.MaxAge {
				w.ledger.noteMaxAgeRaised()
			}
			if w.Shared && (w.MaxAge || w.retainsOversized()) {
				if err := w.setPolicies(time.Hour); err != nil {
					return err
				}
			}
			return w.await(2*time.Minute, w.checkDelivered)
		},
		func() error {
			endPartial()
			limit := 2 * time.Minute
			if w.LateChannel > 0 || w.retains() {
				limit += wire.RetentionPeriod
			}
			return w.await(limit, w.checkRecovered)
		},
		w.checkPlacement,
		w.checkPublishes,
		func() error { return w.await(10*time.Second, w.checkDelivered) },
		w.checkNoAlarm,
		w.checkExpires,
	} {
		if err := phase(); err != nil {
			w.fail(err)
		}
		if w.running.Err() != nil {
			break
		}
	}
	stop()
	if err := context.Cause(w.running); !errors.Is(err, context.Canceled) {
		return w, err
	}
	return w, nil
}

// checkCalm checks that the temporary faults have ended.
func (w *world) checkCalm() error {
	if w.temporary.Load() > 0 {
		return errors.New("progress: an nsqd does not exit")
	}
	return nil
}

// testBacklog lets the cluster recover with its backlog, and then tests the verdict of nsqctl status.
func (w *world) testBacklog(rng *rand.Rand) error {
	w.mu.Lock()
	wait := max(5*time.Second, time.Until(w.dataLoss.Add(w.detectionTime()+time.Second)))
	w.mu.Unlock()
	ctxtime.Sleep(w.running, wait)
	err := w.checkVerdict()
	if h := pick(rng, w.hosts...); rng.IntN(2) == 0 && !w.Graceful {
		own := fork(rng)
		w.tasks.Go(func() { w.do("lost host", h, own) })
		if w.awaitHost(w.hosts, importing) != nil && w.Aftershocks {
			ctxtime.Sleep(w.running, between(rng, 10*time.Millisecond, time.Second))
			w.do("power failure of all hosts", h, rng)
		}
		ctxtime.Sleep(w.running, upTo(rng, 10*time.Second))
	}
	return err
}
