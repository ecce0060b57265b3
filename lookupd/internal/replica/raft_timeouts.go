package replica

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/raftguard"
)

const (
	// tuneInterval is short enough to extend an election that is already running.
	tuneInterval = 50 * time.Millisecond
	// calmTuneInterval applies while a leader is known and no timeout needs an extension. Losing the
	// leader wakes the tuner immediately.
	calmTuneInterval = 2 * tuneInterval
)

// A tuner keeps Raft's timeouts at the configured values, or above them while the measured
// latencies or the backoff require it. For slow peers, the transport extends the leader lease; see
// raftguard.Transport.ExtendLease.
type tuner struct {
	raft      *raft.Raft
	quorum    *quorum
	transfers *transferWatch
	needed    func() (heartbeat, election time.Duration)
	opts      *Options
	log       hclog.Logger

	backoff *backoff
	floor   time.Duration // the backoff that is in effect; owned by run
}

// run adapts the timeouts until ctx is done.
//
// run also asks t.backoff for the floor, which is a minimum for all timeouts. The floor rises if leadership is unstable
// while this process is repeatedly delayed, as on a throttled CPU. t.backoff learns both facts from run: whether the
// leader is the same as in the last iteration, and how late the timer of run fires.
func (t *tuner) run(ctx context.Context) {
	tick := time.NewTimer(tuneInterval)
	defer tick.Stop()
	var leaderChanges uint64
	for {
		known, changed := t.quorum.knownLeader()
		previous := leaderChanges
		leaderChanges = t.quorum.leaderChanges.Load()
		stable := known && leaderChanges == previous

		// The floor is set first, because the method tune keeps the timeouts at or above it.
		floor := t.backoff.update(stable)
		if err := t.setFloor(floor); err != nil {
			t.log.Error("cannot extend the Raft timeouts", "err", err)
		}
		if err := t.tune(); err != nil {
			t.log.Error("cannot adapt the Raft timeouts", "err", err)
		}

		// A quick reaction is needed only while no leader is known, or while slow disks or links have raised
		// contactTimeout above the configured heartbeat timeout.
		interval := tuneInterval
		if known && t.quorum.contactTimeout() <= t.opts.HeartbeatTimeout {
			interval = calmTuneInterval
		}
		due := time.Now().Add(cadence.Until(interval))
		tick.Reset(time.Until(due))
		select {
		case <-tick.C:
		case <-changed:
		case <-ctx.Done():
			return
		}
		// A wake-up long after due reveals a pause of this process. recordWait ignores a punctual or early one.
		t.backoff.recordWait(due)
	}
}

// setFloor makes floor the minimum of all timeouts. It changes Raft's leader lease itself. The method tune changes the
// other timeouts.
func (t *tuner) setFloor(floor time.Duration) error {
	if floor == t.floor {
		return nil
	}
	t.floor = floor
	t.quorum.backsOff.Store(floor > 0)
	if floor > 0 {
		t.log.Warn("leadership is unstable and this process is delayed repeatedly; extending the Raft timeouts; "+
			"check its CPU limit and the load of its host", "timeout", floor.Round(time.Millisecond))
	} else {
		t.log.Info("this process is no longer delayed; restoring the Raft timeouts")
	}
	return t.setWithLease(t.raft.ReloadableConfig())
}

// setWithLease sets the timeouts of c, and the lease that the backoff requires.
func (t *tuner) setWithLease(c raft.ReloadableConfig) error {
	return raftguard.SetTimeouts(t.raft, c.HeartbeatTimeout, c.ElectionTimeout, max(t.opts.LeaderLeaseTimeout, t.floor))
}

// tune sets the heartbeat and election timeouts from the measured latencies and the backoff. The election
// timeout is never below the heartbeat timeout, as Raft requires.
func (t *tuner) tune() error {
	heartbeat, election := t.needed()
	t.quorum.neededTimeout.Store(int64(max(election, t.floor)))

	state := t.raft.State()
	current := t.raft.ReloadableConfig()
	next := current
	next.HeartbeatTimeout = max(t.floor, adapted(t.opts.HeartbeatTimeout, current.HeartbeatTimeout, heartbeat))
	if state == raft.Leader {
		// A leader derives its heartbeat interval from this timeout, and its followers may not have
		// extended theirs.
		next.HeartbeatTimeout = t.opts.HeartbeatTimeout
	}
	next.ElectionTimeout = max(t.floor, next.HeartbeatTimeout, adapted(t.opts.ElectionTimeout, current.ElectionTimeout, election))
	if next == current {
		return nil
	}

	t.log.Debug("adapting the Raft timeouts", "heartbeat", next.HeartbeatTimeout, "election", next.ElectionTimeout)
	t.transfers.allow(next.ElectionTimeout)
	if t.floor > next.HeartbeatTimeout {
		return t.setWithLease(next) // ReloadConfig rejects a lease above the heartbeat timeout
	}

	if state == raft.Candidate {
		// Raft restarts a running election timer only when the heartbeat timeout decreases.
		above := next
		above.HeartbeatTimeout++
		above.ElectionTimeout++
		if err := t.raft.ReloadConfig(above); err != nil {
			return err
		}
	}
	return t.raft.ReloadConfig(next)
}

// adapted returns the next value of a timeout. It ignores changes below 20 %, because each
// change restarts the election timer.
func adapted(configured, current, needed time.Duration) time.Duration {
	switch {
	case needed <= configured:
		return configured
	case (needed - current).Abs() < current/5:
		return current
	}
	return needed
}
