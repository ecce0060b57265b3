package replication

import (
	"errors"
	"fmt"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// A primary whose disk fails gives way: it behaves towards its holders as if it had crashed, and as if it
// had restarted once the disk works again. Saving the ledger is the test of the disk.

const (
	// probeInterval is the longest time between two saves of a ledger that lists messages.
	probeInterval = 5 * time.Second
	// failureTime is how long a disk error must persist.
	failureTime = 3 * time.Second
	// minShortageTime is the least time for which a disk must lack the space for a repair. The
	// failover delay applies if it is longer, because such a state usually passes.
	minShortageTime = 10 * time.Second
)

// ErrDiskFailed is wrapped by the error for a publish to a primary that has given way.
var ErrDiskFailed = errors.New("this nsqd cannot serve its messages and leaves them to its replica")

// diskState is a Primary's knowledge of its own disk.
type diskState struct {
	saved    time.Time // when the last save began
	saves    streak
	repairs  streak // of the reads and writes that a merge needs
	failure  error  // why the primary has given way; nil if it has not
	failedAt time.Time

	stalled     time.Time // when the disk was last seen with a stall of minSharedStall
	sharedStall time.Time // when the replica last reported a hung disk while this one had stalled too

	// When a holder first and last reported its current hang.
	holderHungSince, holderHung time.Time
}

// A streak is a series of failures without a success. The zero value is empty.
type streak struct {
	first, last time.Time
	err         error
}

func (s *streak) add(err error, now time.Time) {
	if s.err == nil {
		s.first = now
	}
	s.last, s.err = now, err
}

func (s *streak) lasts(d time.Duration) bool { return s.err != nil && s.last.Sub(s.first) >= d }

// repairFailed records that a merge failed because of this nsqd's queues, and returns err. mu is not held.
func (p *Primary) repairFailed(err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disk.repairs.add(err, p.o.Now())
	return err
}

// diagnose returns why this nsqd cannot serve its messages, or nil. mu is held.
func (p *Primary) diagnose(stall datadir.Stall, now time.Time) error {
	if now.Sub(p.disk.repairs.last) > p.failoverDelay()+holdTimeout { // no merge runs while the primary gives way
		p.disk.repairs = streak{}
	}
	switch {
	case p.disk.saves.lasts(failureTime) && !datadir.IsShortage(p.disk.saves.err): // consumers can still free a full disk
		return p.disk.saves.err
	case p.disk.repairs.lasts(failureTime) && !datadir.IsShortage(p.disk.repairs.err), p.disk.repairs.lasts(max(minShortageTime, p.failoverDelay())):
		return p.disk.repairs.err
	case p.hangsTooLong(stall, now):
		return datadir.ErrHung
	}
	return nil
}

// failoverDelay returns the failover delay, or a substitute if there is no automatic failover.
func (p *Primary) failoverDelay() time.Duration { return delayOrDefault(p.o.TakeoverAfter) }

// StepHealth makes the primary give way if its disk has failed, and come back if the disk works again. It also
// checks the timeouts of the fence and of a switchover, because it is the step that never waits for I/O. It returns
// the time until it is due again.
func (p *Primary) StepHealth() time.Duration {
	p.checkFence()
	stall := p.o.stall()

	p.mu.Lock()
	now := p.o.Now()
	p.advanceSwitchover()
	next := p.untilHealthCheck(stall, now)

	p.noteStall(stall, now)
	cause := p.diagnose(stall, now) // why the disk counts as failed; nil if it works
	gaveWay := p.disk.failure != nil
	wasHung := errors.Is(p.disk.failure, datadir.ErrHung)
	// Giving way helps only if a holder can deliver the messages instead, and if this nsqd is not exiting anyway.
	mayGiveWay := !p.left && p.o.Copies > 1 && len(p.registry.config.Holders()) > 0
	holdExpired := false
	if gaveWay && cause != nil {
		holdExpired = p.expireHoldOfFailedDisk(now)
	}
	p.mu.Unlock()

	switch {
	case cause == nil:
		if gaveWay {
			p.comeBack()
		}
	case !gaveWay:
		if mayGiveWay {
			p.giveWay(fmt.Errorf("%w: %w", ErrDiskFailed, cause))
		}

	// The primary has given way earlier, and the disk still fails.
	case holdExpired: // true in only one call, whereas the case below can wait for the next call
		p.o.Log.Warn("no failover has occurred; delivering the messages that this nsqd can still read")
		p.updateDelivery()
	case wasHung && !errors.Is(cause, datadir.ErrHung):
		// The hang has turned into an error. giveWay reports only an error in the nsqd's health, so it is repeated.
		p.giveWay(fmt.Errorf("%w: %w", ErrDiskFailed, cause))
	}
	return next
}

// expireHoldOfFailedDisk ends the hold of delivery if no failover has followed the disk failure in time, because
// duplicates are better than no delivery. It reports whether it has ended the hold. The function updateDelivery ends
// no hold while the disk has failed. mu is held.
func (p *Primary) expireHoldOfFailedDisk(now time.Time) bool {
	timeout := p.o.TakeoverAfter + holdTimeout // TakeoverAfter is 0 without automatic failover
	if !p.holding || p.registry.config.FailedOver() || now.Sub(p.disk.failedAt) <= timeout {
		return false
	}
	p.holding = false
	return true
}

// untilHealthCheck returns the time until StepHealth is due again. It runs more often during a fence or a stall, and
// exactly when the primary becomes isolated or a switchover times out. mu is held.
func (p *Primary) untilHealthCheck(stall datadir.Stall, now time.Time) time.Duration {
	next := time.Second
	if p.fence.fenced || stall.For > 0 {
		next = fenceInterval
	}
	if left := p.untilIsolated(now); left > 0 {
		next = min(next, left)
	}
	if s := p.switchover; s != nil {
		next = min(next, s.until.Sub(now))
	}
	return next
}

// giveWay disconnects from the holders. If the replica will deliver all messages, this nsqd stops doing so.
func (p *Primary) giveWay(failure error) {
	p.mu.Lock()
	hold := p.inSync() != nil && p.o.TakeoverAfter > 0
	p.disk.failure = failure
	p.disk.failedAt = p.o.Now()
	p.holding = p.holding || hold
	p.verified = p.verified && errors.Is(failure, datadir.ErrHung) // a hang loses nothing, and a scan would add to its cause
	p.fence.fenced = false
	p.failed.Store(true)
	p.invalidateMerges(nil)
	p.mu.Unlock()

	if errors.Is(failure, datadir.ErrHung) { // the nsqd is already unhealthy, and must keep passing /ping
		p.o.Log.Warn(failure.Error())
	} else {
		p.o.Queues.SetFailure(failure)
	}
	p.updateDelivery()
}

// comeBack undoes giveWay. As after a restart, delivery waits for the news of a failover.
func (p *Primary) comeBack() {
	p.o.Log.Info("connecting to the replica again, because the disk may have recovered")
	p.o.Queues.SetFailure(nil)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disk.failure = nil
	p.opened = p.o.Now()
	p.placement.lostAt = p.o.Now()
	p.registry.refreshed = time.Time{}
	p.failed.Store(false)
	clear(p.greeted)
	signal(p.wakeConfig)
	signal(p.wakeLinks)
}

// DiskWorks tests the disk, and reports whether this nsqd could serve its messages after a restart.
func (p *Primary) DiskWorks() bool {
	if p.failed.Load() {
		return false
	}
	p.mu.Lock()
	p.dirty = true
	p.mu.Unlock()
	p.save()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.diskReliable()
}

// diskReliable reports whether the primary has not given way, the last repair succeeded, and the last save
// failed at most for a shortage. Unlike diagnose, it does not wait for an error to persist. mu is held.
func (p *Primary) diskReliable() bool {
	writable := p.disk.saves.err == nil || datadir.IsShortage(p.disk.saves.err)
	return p.disk.failure == nil && p.disk.repairs.err == nil && writable
}

// Unfinished reports whether the ledger lists an unfinished message, or a lost message that a holder may have.
func (p *Primary) Unfinished() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	missing, _ := p.missing()
	return missing > 0 || p.ledger.count() > 0
}
