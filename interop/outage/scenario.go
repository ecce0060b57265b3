package outage

import (
	"fmt"
	"time"

	"nsqraft/interop/host"
)

// A Scenario is one fault of one host.
type Scenario struct {
	Fault  Fault
	Leader bool // the host is the Raft leader's, and otherwise a follower's
	// Defaults selects go-nsq's default settings, and publishers that try the next nsqd after an
	// error. Otherwise the clients use the manual's settings and publish through HAProxy.
	Defaults bool

	NSQD, NSQLookupd, NSQCtl string   // paths of the programs
	MemberFlags, NSQDFlags   []string // override the settings of deploy/production
	Dir                      string   // for data and logs; the caller removes it
}

func (s Scenario) String() string {
	if s.Leader {
		return "Leader's host " + string(s.Fault)
	}
	return "Follower's host " + string(s.Fault)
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
}

// await polls check until it succeeds. The limits are generous, because the machine may be busy.
func (s Scenario) await(what string, check func() error) error {
	limit := 2 * time.Minute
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
	app := &application{cluster: c}
	defer app.stop()
	if err := app.start(); err != nil {
		return Result{}, err
	}
	victim, err := c.prepareVictim(app)
	if err != nil {
		return Result{}, err
	}

	begun := time.Now()
	repair, err := c.Fault.inject(victim)
	if err != nil {
		return Result{}, err
	}
	app.resumeConsumers()
	// The repair comes later, so the backlog of an unreachable host can come only from its replica.
	if err := app.awaitProgress(); err != nil {
		return Result{}, fmt.Errorf("during the fault of %s: %w", victim.queue, err)
	}
	if c.Fault != Restart {
		if err := c.await("the replica has taken over", func() error { return c.checkFailedOver(victim) }); err != nil {
			return Result{}, err
		}
	}

	if err := repair(); err != nil {
		return Result{}, err
	}
	if err := c.await("the host has rejoined", c.checkHealthy); err != nil {
		return Result{}, err
	}
	if err := app.finish(); err != nil {
		return Result{}, fmt.Errorf("after the return of %s: %w", victim.queue, err)
	}
	return app.ledger.result(begun), nil
}

// prepareVictim pauses the consumers, and returns the host to fail once it has a replicated backlog.
func (c *cluster) prepareVictim(app *application) (victim *machine, err error) {
	app.pauseConsumers()
	err = c.await("the host has a replicated backlog", func() error {
		if victim, err = c.chooseVictim(); err != nil {
			return err
		}
		if err := c.checkBacklog(victim); err != nil {
			return err
		}
		return c.checkHealthy()
	})
	return victim, err
}
