//go:build invariants

package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// The seeds of this file have the production settings, and only graceful stops. They record no fault, so no
// finished message may be delivered again. In the other seeds, some fault would excuse nearly every duplicate.

// shortStopDelay is a --takeover-after-stop that makes a reboot a failover.
const shortStopDelay = 5 * time.Second

// configurePlannedStops removes all faults, and selects the shipped --takeover-after-stop.
func configurePlannedStops(c *config) {
	c.Graceful, c.AfterStop = true, profiles[c.Profile].options.TakeoverAfterStop
	c.SmallDisks, c.Flood, c.Aftershocks = false, false, false
	c.LargestBody = min(c.LargestBody, 5000)
}

func configureReboots(c *config) {
	configurePlannedStops(c)
	c.AfterStop = shortStopDelay
}

// openWithReboots reboots one host at a time, and waits for replication in between, as an operator does.
func (w *world) openWithReboots(rng *rand.Rand) {
	for n := 3 + rng.IntN(4); n > 0 && w.awaitSync(); n-- {
		ctxtime.Sleep(w.running, upTo(rng, 5*time.Second))
		w.stopInTurn(rng, 0, pick(rng, w.hosts...))
	}
	w.awaitSync()
}

// openWithPlannedStops stops two or all hosts together. None may fail over, however outdated its copy becomes.
func (w *world) openWithPlannedStops(rng *rand.Rand) {
	for n := 2 + rng.IntN(2); n > 0 && w.running.Err() == nil; n-- {
		ctxtime.Sleep(w.running, upTo(rng, 10*time.Second))
		hosts := shuffled(rng, w.hosts)[:2+rng.IntN(len(w.hosts)-1)]
		w.stopInTurn(rng, pick(rng, 0, time.Second, 20*time.Second), hosts...)
		if rng.IntN(2) == 0 {
			w.awaitSync()
		}
	}
	if w.awaitSync() && w.hasFailedOver() {
		w.fail(errors.New("availability: a planned stop has caused a failover"))
	}
}

// stopInTurn stops the hosts, and later starts them in a random order. gap is the longest time between two stops
// or two starts.
func (w *world) stopInTurn(rng *rand.Rand, gap time.Duration, hosts ...*host) {
	var starts []func()
	for _, h := range hosts {
		ctxtime.Sleep(w.running, upTo(rng, gap))
		end := w.begin(harmless(), "%v stops", h)
		p, release := h.hold()
		p.stop()
		starts = append(starts, func() {
			release()
			end()
		})
	}

	ctxtime.Sleep(w.running, upTo(rng, 5*shortStopDelay))
	for _, start := range shuffled(rng, starts) {
		ctxtime.Sleep(w.running, upTo(rng, gap))
		start()
	}
}

func shuffled[T any](rng *rand.Rand, all []T) []T {
	all = slices.Clone(all)
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// A departure ends a process as planned, and returns when its replica has taken over the messages.
type departure func(w *world, h *host, p *process) error

var departures = map[string]departure{
	"stop": func(w *world, _ *host, p *process) error {
		p.stop()
		time.Sleep(3 * shortStopDelay)
		if !w.hasFailedOver() {
			return errors.New("availability: the stopped nsqd has not failed over")
		}
		return nil
	},
	"hand-over": func(w *world, h *host, p *process) error {
		if err := w.admin.HandOver(p.alive, h.httpAddress()); err != nil {
			return err
		}
		p.awaitExit()
		if !p.exited.Load() {
			return errors.New("availability: the hand-over has failed")
		}
		return nil
	},
}

// departDuring publishes messages to the host, which departs when begin returns. The host then starts again.
func (w *world) departDuring(h *host, depart departure, count int, begin func()) error {
	conn, err := w.connect(h.serving())
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := w.publishTo(conn, ordersA.topic, count, 0, func() int { return 10 }); err != nil {
		return err
	}
	begin()

	p, release := h.hold()
	defer release()
	return depart(w, h, p)
}

func TestDepartureDuringAMoveOfDeadLettersRepeatsNone(t *testing.T) {
	configure := func(c *config) {
		c.AfterStop, c.Graceful, c.Latency = shortStopDelay, true, simdisk.Rotating
		c.MaxAttempts, c.Backlog, c.Abandoned = true, false, true
	}
	for name, depart := range departures {
		t.Run(name, func(t *testing.T) {
			runScriptWith(t, configure, func(w *world, rng *rand.Rand) error {
				h := pick(rng, w.hosts...)
				return w.departDuring(h, depart, 700, func() {
					for h.serving().queueStates()[w.deadLetters()].Depth < 10 && ctxtime.Sleep(w.running, 10*time.Millisecond) {
					}
				})
			})
		})
	}
}

func TestDepartureWhileATopicPassesOnItsBacklogRepeatsNothing(t *testing.T) {
	configure := func(c *config) { c.AfterStop, c.Graceful, c.Latency = shortStopDelay, true, simdisk.Rotating }
	for name, depart := range departures {
		t.Run(name, func(t *testing.T) {
			runScriptWith(t, configure, func(w *world, rng *rand.Rand) error {
				h, topic := pick(rng, w.hosts...), channel{topic: ordersA.topic}
				to := clusterinfo.Targets{NSQDs: []string{h.httpAddress()}}
				if err := w.setPaused(to, topic, true); err != nil {
					return err
				}
				return w.departDuring(h, depart, 3000, func() {
					if err := w.setPaused(to, topic, false); err != nil {
						w.fail(err)
					}
				})
			})
		})
	}
}

func TestHandOverWhileDeferredMessagesBecomeDueRepeatsNone(t *testing.T) {
	configure := func(c *config) { c.AfterStop, c.Graceful, c.Latency = shortStopDelay, true, simdisk.Rotating }
	runScriptWith(t, configure, func(w *world, rng *rand.Rand) error {
		h := pick(rng, w.hosts...)
		conn, err := w.connect(h.serving())
		if err != nil {
			return err
		}
		defer conn.Close()

		firstDue := time.Now().Add(20 * time.Second)
		for i := range 30 {
			delay := time.Until(firstDue) + time.Duration(i)*200*time.Millisecond
			if _, err := w.publishTo(conn, ordersA.topic, 1, delay.Truncate(time.Millisecond), func() int { return 10 }); err != nil {
				return err
			}
		}
		return w.departDuring(h, departures["hand-over"], 1, func() { time.Sleep(time.Until(firstDue)) })
	})
}

// work consumes from c until the connection ends, and publishes a result before it finishes each message.
// It returns an error if a publish fails.
func (w *world) work(p *process, c channel, rng *rand.Rand) error {
	var conns [2]*clientConn
	for i := range conns {
		conn, err := w.connect(p)
		if err != nil {
			return err
		}
		defer conn.Close()
		conns[i] = conn
	}

	jobs, results := conns[0], conns[1]
	fmt.Fprintf(jobs, "SUB %s %s\nRDY 2\n", c.topic, c.name)
	for kind, frame, closed := jobs.next(); closed == nil; kind, frame, closed = jobs.next() {
		if kind != frameMessage {
			continue
		}
		m, err := w.ledger.deliver(p, c, frame)
		if err != nil {
			return err
		}

		time.Sleep(between(rng, 100*time.Millisecond, 300*time.Millisecond))
		if _, err := w.publishTo(results, eventsA.topic, 1, 0, func() int { return 10 }); err != nil {
			return fmt.Errorf("availability: %v refused the result of a message in flight: %w", p.host, err)
		}
		if err := w.ledger.finish(p, c, m); err != nil {
			return err
		}
		fmt.Fprintf(jobs, "FIN %s\n", frame[10:26])
	}
	return nil
}

func TestStopAcceptsAndReplicatesTheResultsOfAWorker(t *testing.T) {
	configure := func(c *config) { c.AfterStop, c.Graceful = shortStopDelay, true }
	runScriptWith(t, configure, func(w *world, rng *rand.Rand) error {
		h := pick(rng, w.hosts...)
		return w.departDuring(h, departures["stop"], 50, func() {
			p, own := h.serving(), fork(rng)
			w.tasks.Go(func() {
				if err := w.work(p, ordersB, own); err != nil {
					w.fail(err)
				}
			})
			time.Sleep(between(rng, time.Second, 3*time.Second))
		})
	})
}
