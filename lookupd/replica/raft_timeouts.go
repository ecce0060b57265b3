package replica

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
)

const (
	// tuneInterval is short enough to extend an election that is already running.
	tuneInterval = 50 * time.Millisecond
	// calmTuneInterval applies while a leader is known and no timeout needs an extension. Losing the
	// leader wakes the tuner immediately.
	calmTuneInterval = 2 * tuneInterval
)

// A tuner keeps Raft's timeouts at the configured values, or above them while the measured
// latencies require it. The transport extends the leader lease; see raftguard.Transport.ExtendLease.
type tuner struct {
	raft      *raft.Raft
	quorum    *quorum
	transfers *transferWatch
	needed    func() (heartbeat, election time.Duration)
	opts      *Options
	log       hclog.Logger
}

func (t *tuner) run(ctx context.Context) {
	tick := time.NewTimer(tuneInterval)
	defer tick.Stop()
	for {
		known, changed := t.quorum.knownLeader()
		if err := t.tune(); err != nil {
			t.log.Error("cannot adapt the Raft timeouts", "err", err)
		}
		interval := tuneInterval
		if known && t.quorum.contactTimeout() <= t.opts.HeartbeatTimeout {
			interval = calmTuneInterval
		}
		tick.Reset(cadence.Until(interval))
		select {
		case <-tick.C:
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (t *tuner) tune() error {
	heartbeat, election := t.needed()
	t.quorum.neededTimeout.Store(int64(election))
	state := t.raft.State()
	if state == raft.Leader {
		// A leader derives its heartbeat interval from this timeout, and the interval must
		// stay below the lease.
		heartbeat = 0
	}
	current := t.raft.ReloadableConfig()
	next := current
	next.HeartbeatTimeout = adapted(t.opts.HeartbeatTimeout, current.HeartbeatTimeout, heartbeat)
	next.ElectionTimeout = max(next.HeartbeatTimeout, adapted(t.opts.ElectionTimeout, current.ElectionTimeout, election))
	if next == current {
		return nil
	}
	t.log.Debug("adapting the Raft timeouts", "heartbeat", next.HeartbeatTimeout, "election", next.ElectionTimeout)
	t.transfers.allow(next.ElectionTimeout)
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
