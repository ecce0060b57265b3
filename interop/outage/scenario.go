package outage

import (
	"errors"
	"fmt"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/capped"
)

// A Scenario is one fault of one host, or of each zone.
type Scenario struct {
	Fault  Fault
	Leader bool // the host is the Raft leader's, and otherwise a follower's
	// Defaults selects go-nsq's default settings, and publishers that try the next nsqd after an
	// error. Otherwise the clients use the manual's settings and publish through HAProxy.
	Defaults bool
	// Backlog is the size in bytes of the bodies that wait in another topic on each affected host.
	Backlog int64
	// HandlerTime is how long a consumer works on each message. If it is set, the fault of a host meets busy
	// handlers. Otherwise the consumers are paused before the fault.
	HandlerTime time.Duration
	// DNS lists the nsqds in DNS as well as in /etc/hosts. Without it, HAProxy uses its static entries, and
	// waits 1 s after a refused connection before it tries another nsqd.
	DNS bool
	// RoundTrip is the network delay between two zones in a ZoneLoss.
	RoundTrip time.Duration
	// Pipelining adds publishers that send bursts on one connection, partly to a full queue. A response that
	// does not match the deliveries is an error. It cannot be combined with Defaults.
	Pipelining bool
	// Volumes has a volume for the data of each host, or is nil. It cannot be combined with HangDisk.
	Volumes capped.Volumes

	NSQD, NSQLookupd, NSQCtl string   // paths of the programs
	MemberFlags              []string // override the settings of deploy/production
	Dir                      string   // for data and logs; the caller removes it
}

func (s Scenario) String() string {
	if s.Fault == ZoneLoss {
		return fmt.Sprintf("Each zone lost in turn, round trip %d ms", s.RoundTrip.Milliseconds())
	}
	if s.Leader {
		return "Leader's host " + string(s.Fault)
	}
	return "Follower's host " + string(s.Fault)
}

// hosts returns the number of machines.
func (s Scenario) hosts() int {
	if s.Fault == ZoneLoss {
		return 2 * len(zones)
	}
	return members
}

// A Result describes the time from the fault until the host has rejoined the cluster.
type Result struct {
	// PublishPause is the longest time that one publish took, with its retries.
	PublishPause time.Duration
	// DeliveryDelay is the longest time until a message's first delivery. It counts from the fault,
	// or from the first attempt to publish the message if that was later.
	DeliveryDelay time.Duration
	Acknowledged  int // messages, including those before the fault
	Duplicates    int // deliveries after a message's first

	Recovery          time.Duration // until all hosts are in sync again
	BacklogDuplicates int           // the duplicates in Scenario.Backlog

	Pipelined PipelinedCounts // the other fields do not include these publishes
}

// await polls check until it succeeds. The limits are generous, because the machine may be busy.
func (s Scenario) await(what string, check func() error) error {
	limit := 2*time.Minute + time.Duration(s.Backlog/1e7)*time.Second
	if s.Defaults { // a max-in-flight of 1 moves to a random connection every 10 to 30 s
		limit = 10 * time.Minute
	}
	return host.Eventually(limit, "wait until "+what, func() error {
		err := check()
		if err != nil {
			time.Sleep(100 * time.Millisecond)
		}
		return err
	})
}

// run starts the cluster and the application, and applies the fault.
func (c *cluster) run() (Result, error) {
	if err := c.start(); err != nil {
		return Result{}, err
	}
	app, queued := &application{cluster: c}, &backlog{cluster: c}
	defer app.stop()
	if err := app.start(); err != nil {
		return Result{}, err
	}
	if c.Fault == ZoneLoss {
		return c.loseEachZone(app, queued)
	}

	victim, err := c.prepareVictim(app, queued)
	if err != nil {
		return Result{}, err
	}

	begun := time.Now()
	for _, m := range c.affected(victim) {
		if err := c.failAndRepair(m, app); err != nil {
			return Result{}, fmt.Errorf("during the fault of %s: %w", m.queue, err)
		}
	}
	recovery := time.Since(begun)
	if err := app.finish(); err != nil {
		return Result{}, fmt.Errorf("after the return of %s: %w", victim.queue, err)
	}

	result := app.result(begun)
	result.Recovery = recovery
	result.BacklogDuplicates, err = queued.consume()
	return result, err
}

// affected returns the hosts to which the fault is applied, in order.
func (c *cluster) affected(victim *machine) []*machine {
	all := []*machine{victim}
	for _, m := range c.machines {
		if c.Fault == RollingRestart && m != victim {
			all = append(all, m)
		}
	}
	return all
}

// failAndRepair applies the fault to m, and returns when m has rejoined the cluster.
func (c *cluster) failAndRepair(m *machine, app *application) error {
	app.prepareFault()
	repair, err := c.Fault.inject(m)
	if err != nil {
		return err
	}
	app.resumeConsumers()

	// A process on a frozen volume cannot exit, so the repair also follows an error.
	if err := errors.Join(c.observeFault(m, app), repair()); err != nil {
		return err
	}
	return c.await("the host has rejoined", c.checkHealthy)
}

// observeFault checks what the application and the other hosts do between the fault of m and its repair.
func (c *cluster) observeFault(m *machine, app *application) error {
	switch c.Fault {
	case Restart, RollingRestart:
		return app.awaitProgress()
	case Reboot: // the messages on m wait for its return
		booted := time.Now().Add(rebootTime)
		if err := app.awaitPublishes(); err != nil {
			return err
		}
		time.Sleep(time.Until(booted))
		return c.checkAwaited(m)
	default: // the backlog of an unreachable host can come only from its replica
		if err := app.awaitProgress(); err != nil {
			return err
		}
		return c.await("the replica has taken over", func() error { return c.checkFailedOver(m) })
	}
}

// prepareVictim returns the host to fail once it has a replicated backlog. Without a HandlerTime,
// it pauses the consumers.
func (c *cluster) prepareVictim(app *application, queued *backlog) (victim *machine, err error) {
	var fillErr error
	err = c.await("the host has a replicated backlog", func() error {
		if victim, err = c.chooseVictim(); err != nil {
			return err
		}
		for _, m := range c.affected(victim) {
			if fillErr = queued.fill(m); fillErr != nil {
				return nil // ends the wait
			}
		}

		if c.HandlerTime == 0 {
			app.pauseConsumers()
			if err := c.checkBacklog(victim); err != nil {
				return err
			}
		}
		return c.checkHealthy()
	})
	return victim, errors.Join(err, fillErr)
}
