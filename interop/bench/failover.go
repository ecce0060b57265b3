package main

import (
	"cmp"
	"fmt"
	"net/http"
	"sync"
	"syscall"
	"time"
)

// settle is the idle time between two injected failures.
const settle = 300 * time.Millisecond

// outages records what the clients of surviving members observed during leader failures.
type outages struct {
	took   samples // one for each failure
	failed int     // commands that would have failed for an upstream nsqd
	lookups
}

// measureKills kills the leader with -9.
func measureKills(b *bench) error {
	const what = "Leader process killed (`kill -9`): time until the next committed registration"
	o, ok := b.failovers(what, b.kills, b.startIdle, func(c cluster, leader *node, p *prober, o *outages) error {
		begun := time.Now()
		leader.Kill() // returns after the process has exited, so it can commit nothing more
		if err := o.next(p, begun); err != nil {
			return err
		}
		return leader.Start()
	})
	if !ok {
		return nil
	}
	p50, p99 := o.took.quantile(.5), o.took.quantile(.99)
	b.report.add(row{
		Group: "kill", What: fmt.Sprintf("%s, %d runs", what, len(o.took)),
		Ours: o.took.String(), Goal: "p50 ≤ 30 ms, p99 ≤ 250 ms, no command or lookup fails on a surviving member",
		Verdict: verdict(p50 <= 30*time.Millisecond && p99 <= 250*time.Millisecond && o.clean()), Note: o.note(), Failures: o.failures(),
	})
	return nil
}

// measureStops stops the leader with SIGTERM while a client of another node registers
// without a pause.
func measureStops(b *bench) error {
	const what = "Leader stopped (SIGTERM): longest registration stall on a surviving member"
	o, ok := b.failovers(what, b.stops, b.startIdle, func(c cluster, leader *node, p *prober, o *outages) error {
		stopped := make(chan error, 1)
		go func() { stopped <- leader.Stop() }()
		var stall time.Duration
		var over time.Time // zero while it runs
		for over.IsZero() || time.Now().Before(over) {
			took, failed, err := p.register()
			if err != nil {
				return err
			}
			stall = max(stall, took)
			o.failed += failed
			select {
			case err := <-stopped:
				if err != nil {
					return err
				}
				over = time.Now().Add(settle)
				stopped = nil // never ready again
			default:
			}
		}
		o.took = append(o.took, stall)
		return leader.Start()
	})
	if !ok {
		return nil
	}
	worst := o.took.quantile(1)
	b.report.add(row{
		Group: "stop", What: fmt.Sprintf("%s, %d runs", what, len(o.took)),
		Ours: o.took.String(), Goal: "≤ 100 ms, no command or lookup fails",
		Verdict: verdict(worst <= 100*time.Millisecond && o.clean()), Note: o.note(), Failures: o.failures(),
	})
	return nil
}

// measurePauses freezes the leader with SIGSTOP, which the followers cannot distinguish from a
// dead host.
func measurePauses(b *bench) error {
	const what = "Leader's host dead (simulated with SIGSTOP): time until the next committed registration"
	o, ok := b.failovers(what, b.stops, b.startIdle, func(c cluster, leader *node, p *prober, o *outages) error {
		begun := time.Now()
		if err := leader.Signal(syscall.SIGSTOP); err != nil {
			return err
		}
		defer leader.Signal(syscall.SIGCONT) // fails only if the process has exited
		for {
			u, err := usageOf(leader.Process)
			if err != nil {
				return err
			}
			if u.stopped {
				return o.next(p, begun)
			}
		}
	})
	if !ok {
		return nil
	}
	p99 := o.took.quantile(.99)
	b.report.add(row{
		Group: "pause", What: fmt.Sprintf("%s, %d runs", what, len(o.took)),
		Ours: o.took.String(), Goal: "p99 ≤ 700 ms", Verdict: verdict(p99 <= 700*time.Millisecond), Note: o.note(), Failures: o.failures(),
	})
	return nil
}

// next registers through p after the leader has failed, and records the time since begun, when
// the failure was injected.
func (o *outages) next(p *prober, begun time.Time) error {
	_, failed, err := p.register()
	o.failed += failed
	o.took = append(o.took, time.Since(begun))
	return err
}

func (o *outages) clean() bool { return o.failed == 0 && o.lookups.failed == 0 }

func (o *outages) note() string { return o.failures() + " failed" }

func (o *outages) failures() string {
	return fmt.Sprintf("%s and %d of %s lookups", counted(o.failed, "command"), o.lookups.failed, count(o.asked))
}

// A failure function makes the leader fail, records what a client of a surviving member
// observes, and restores the leader.
type failure func(c cluster, leader *node, p *prober, o *outages) error

func (b *bench) startIdle(s side) (cluster, error) { return b.startCluster(s, idle) }

// failovers injects the failure the given number of times into one cluster per side, spread over
// the rounds of a trial. It returns nsqraft's outages, and try's ok.
func (b *bench) failovers(what string, times int, start func(side) (cluster, error), failure failure) (*outages, bool) {
	clusters := perSide(start)
	observed := map[side]*outages{ourRegistry: {}}
	_, ok := b.try(trial{
		name: what, ours: ourRegistry,
		figures: []figure{duration(what + ", median of a round"), duration(what + ", longest of a round"), incidents(what + ", failed requests")},
		measure: func(s side) ([]float64, error) {
			c, err := clusters(s)
			if err != nil {
				return nil, err
			}
			o := cmp.Or(observed[s], new(outages))
			observed[s] = o
			runs, failed := len(o.took), o.failed+o.lookups.failed
			for range b.perRound(times) {
				if err := o.inject(c, failure); err != nil {
					return nil, err
				}
			}
			took := o.took[runs:]
			return []float64{took.quantile(.5).Seconds(), took.quantile(1).Seconds(), float64(o.failed + o.lookups.failed - failed)}, nil
		},
	})
	return observed[ourRegistry], ok
}

// inject injects the failure once. Meanwhile it polls both surviving members, and registers through
// one of them, alternating between runs.
func (o *outages) inject(c cluster, failure failure) error {
	turn := len(o.took)
	leader, err := c.leader()
	if err != nil {
		return err
	}
	time.Sleep(settle)
	survivors := c.without(leader)
	p := &prober{nsqd: &nsqd{addr: survivors[turn%2].tcp, number: turn}}
	defer p.close()
	if _, _, err := p.register(); err != nil {
		return err
	}
	defer o.watch(survivors, "/topics")()
	if err := failure(c, leader, p, o); err != nil {
		return fmt.Errorf("run %d, leader %s: %w", turn+1, leader.id, err)
	}
	return nil
}

// A prober is a simulated nsqd that registers through one member and retries failed commands.
type prober struct {
	*nsqd
	sent int
}

// register registers a new channel, and returns the elapsed time and the number of failed
// attempts.
func (p *prober) register() (took time.Duration, failed int, err error) {
	begun := time.Now()
	p.sent++
	failed, err = p.insist(fmt.Sprintf("REGISTER probe-%d channel-%d", p.number, p.sent))
	return time.Since(begun), failed, err
}

// lookups counts background requests and their failures.
type lookups struct {
	mu            sync.Mutex
	asked, failed int
}

// watch requests target from each node every 5 ms until stop is called.
func (l *lookups) watch(nodes cluster, target string) (stop func()) {
	quit := make(chan struct{})
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for {
				select {
				case <-quit:
					return
				case <-tick.C:
				}
				a, err := get(n.http, target)
				l.mu.Lock()
				l.asked++
				if err != nil || a.status != http.StatusOK {
					l.failed++
				}
				l.mu.Unlock()
			}
		})
	}
	return func() {
		close(quit)
		wg.Wait()
	}
}
