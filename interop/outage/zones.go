package outage

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"
)

// zones names the zones of a ZoneLoss. Machines N and N+3 share a zone, so each zone has one member.
var zones = [members]string{"a", "b", "c"}

// splitByZone returns the machines in a zone, and all others.
func (c *cluster) splitByZone(zone string) (inside, outside []*machine) {
	for _, m := range c.machines {
		if m.zone == zone {
			inside = append(inside, m)
		} else {
			outside = append(outside, m)
		}
	}
	return inside, outside
}

// startByZone starts the members, and then the nsqds of one zone after another. Each nsqd selects
// its replica before the next one starts, so the first two replicate to each other.
func (c *cluster) startByZone() error {
	for _, m := range c.machines[:members] {
		if err := m.member.Start(); err != nil {
			return err
		}
	}

	var started []*machine
	for _, zone := range zones {
		inside, _ := c.splitByZone(zone)
		for _, m := range inside {
			if err := m.nsqd.Start(); err != nil {
				return err
			}
			started = append(started, m)
			if len(started) == 1 {
				continue // it has no replica yet
			}
			if err := c.await(m.queue+" has joined", func() error { return c.checkInSync(started) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// loseEachZone is the scenario of a ZoneLoss.
func (c *cluster) loseEachZone(app *application, queued *backlog) (Result, error) {
	var worst Result
	for _, zone := range zones {
		if err := c.prepareZone(zone, app, queued); err != nil {
			return Result{}, fmt.Errorf("before the loss of zone %s: %w", zone, err)
		}

		begun := time.Now()
		if err := c.loseZone(zone, app, queued); err != nil {
			return Result{}, fmt.Errorf("during the loss of zone %s: %w", zone, err)
		}
		if err := c.restoreZone(zone, app); err != nil {
			return Result{}, fmt.Errorf("after the return of zone %s: %w", zone, err)
		}

		result := app.result(begun)
		worst.PublishPause = max(worst.PublishPause, result.PublishPause)
		worst.DeliveryDelay = max(worst.DeliveryDelay, result.DeliveryDelay)
		worst.Recovery = max(worst.Recovery, time.Since(begun))
	}

	err := app.finish()
	if err != nil {
		return Result{}, err
	}
	total := app.result(time.Now())
	worst.Acknowledged, worst.Duplicates = total.Acknowledged, total.Duplicates
	worst.BacklogDuplicates, err = queued.consume()
	return worst, err
}

// prepareZone pauses the consumers, and returns when each host has a backlog and a replica in another zone.
func (c *cluster) prepareZone(zone string, app *application, queued *backlog) error {
	for _, m := range c.machines {
		if err := queued.fill(m); err != nil {
			return err
		}
	}
	if err := c.await("each replica is in another zone", c.checkSpread); err != nil {
		return err
	}

	lost, _ := c.splitByZone(zone)
	for _, m := range lost {
		if err := c.await("the zone has a backlog", func() error { return queued.checkFilled(m) }); err != nil {
			return err
		}
	}
	app.pauseConsumers()
	return app.awaitPublishes()
}

// loseZone fails the hosts of a zone, and returns when the other zones have delivered every acknowledged message.
func (c *cluster) loseZone(zone string, app *application, queued *backlog) error {
	lost, survivors := c.splitByZone(zone)
	if err := powerOff(lost); err != nil {
		return err
	}
	app.resumeConsumers()

	if err := app.awaitProgress(); err != nil {
		return err
	}
	if _, err := queued.consumeFrom(survivors); err != nil {
		return err
	}
	return c.await("the other zones are in sync", func() error { return c.checkInSync(survivors) })
}

// powerOff ends the daemons of all machines at the same moment. Their peers receive no reset.
func powerOff(machines []*machine) error {
	for _, m := range machines { // a signal is much faster than iptables
		if err := m.signal(syscall.SIGSTOP); err != nil {
			return err
		}
	}
	for _, m := range machines {
		if err := m.drop(siteNetwork); err != nil {
			return err
		}
		m.kill()
	}
	return nil
}

// restoreZone starts the hosts of a lost zone, and returns when the cluster has fully recovered.
func (c *cluster) restoreZone(zone string, app *application) error {
	lost, _ := c.splitByZone(zone)
	for _, m := range lost {
		if err := errors.Join(m.reconnect(), m.start()); err != nil {
			return err
		}
	}
	if err := c.await("each replica is in another zone", c.checkSpread); err != nil {
		return err
	}
	return app.awaitProgress()
}

// checkSpread fails unless each nsqd is in sync with a replica in another zone.
func (c *cluster) checkSpread() error {
	for _, replica := range c.machines {
		state, err := getJSON[replication](c, replica.nsqdURL()+"/copies")
		if err != nil {
			return err
		}
		neighbours, _ := c.splitByZone(replica.zone)
		for _, kept := range state.Kept {
			isOwner := func(m *machine) bool { return kept.Owner == m.queue+":4151" }
			if kept.Connected && slices.ContainsFunc(neighbours, isOwner) {
				return fmt.Errorf("%s and its replica %s are both in zone %s", kept.Owner, replica.queue, replica.zone)
			}
		}
	}
	return c.checkHealthy()
}
