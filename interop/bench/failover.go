package main

import (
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
	o, err := b.fail(b.kills, func(c cluster, leader *node, p *prober, o *outages) error {
		begun := time.Now()
		leader.Kill() // returns after the process has exited, so it can commit nothing more
		if err := o.next(p, begun); err != nil {
			return err
		}
		return leader.Start()
	})
	if err != nil {
		return err
	}
	p50, p99 := o.took.quantile(.5), o.took.quantile(.99)
	b.report.add(row{
		Group: "kill", What: fmt.Sprintf("Leader process killed (`kill -9`): time until the next committed registration, %d runs", len(o.took)),
		Ours: o.took.String(), Goal: "p50 ≤ 30 ms, p99 ≤ 250 ms, no command or lookup fails on a surviving member",
		Verdict: verdict(p50 <= 30*time.Millisecond && p99 <= 250*time.Millisecond && o.clean()), Note: o.note(), Failures: o.failures(),
	})
	return nil
}

// measureStops stops the leader with SIGTERM while a client of another node registers
// without a pause.
func measureStops(b *bench) error {
	o, err := b.fail(b.stops, func(c cluster, leader *node, p *prober, o *outages) error {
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
	if err != nil {
		return err
	}
	worst := o.took.quantile(1)
	b.report.add(row{
		Group: "stop", What: fmt.Sprintf("Leader stopped (SIGTERM): longest registration stall on a surviving member, %d runs", len(o.took)),
		Ours: o.took.String(), Goal: "≤ 100 ms, no command or lookup fails",
		Verdict: verdict(worst <= 100*time.Millisecond && o.clean()), Note: o.note(), Failures: o.failures(),
	})
	return nil
}

// measurePauses freezes the leader with SIGSTOP, which the followers cannot distinguish from a
// dead host.
func measurePauses(b *bench) error {
	o, err := b.fail(b.stops, func(c cluster, leader *node, p *prober, o *outages) error {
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
	if err != nil {
		return err
	}
	p99 := o.took.quantile(.99)
	b.report.add(row{
		Group: "pause", What: fmt.Sprintf("Leader's host dead (simulated with SIGSTOP): time until the next committed registration, %d runs", len(o.took)),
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

// fail starts a cluster and calls failIn.
func (b *bench) fail(times int, failure failure) (*outages, error) {
	c, err := b.startCluster(idle)
	if err != nil {
		return nil, err
	}
	return b.failIn(c, times, failure)
}

// failIn injects the failure the given number of times. Meanwhile it polls both surviving
// members, and registers through one of them, alternating between runs.
func (b *bench) failIn(c cluster, times int, failure failure) (*outages, error) {
	o := new(outages)
	for turn := range times {
		leader, err := c.leader()
		if err != nil {
			return nil, err
		}
		time.Sleep(settle)
		survivors := c.without(leader)
		p := &prober{nsqd: &nsqd{addr: survivors[turn%2].tcp, number: turn}}
		if _, _, err := p.register(); err != nil {
			return nil, err
		}
		stop := o.watch(survivors, "/topics")
		err = failure(c, leader, p, o)
		stop()
		p.close()
		if err != nil {
			return nil, fmt.Errorf("run %d, leader %s: %w", turn+1, leader.id, err)
		}
	}
	return o, nil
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
