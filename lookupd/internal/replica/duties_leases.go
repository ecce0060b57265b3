package replica

import (
	"sync"
	"time"
)

// leaseTTL is how long a member may go without a renewal before the leader orphans its sessions.
// Orphaned sessions stay listed for --session-grace.
const leaseTTL = 3 * time.Second

// incarnation identifies one run of a member's process.
type incarnation struct {
	node  string
	epoch uint64
}

// leases holds the lease of every incarnation, for one term of a leader.
type leases struct {
	mu            sync.Mutex
	byIncarnation map[incarnation]*lease
	heard         map[string]time.Time // last renewal by node ID; unlike a lease, never assumed
}

// lease is the leader's record of one incarnation. All times are within the current term.
type lease struct {
	renewedAt time.Time     // last renewed
	orphaned  time.Time     // first seen orphaned; zero if not orphaned
	sequence  uint64        // of the incarnation's last applied batch
	wroteAt   time.Time     // when sequence was first seen
	ending    bool          // the expiry of its grace period has been logged
	decided   leaseDecision // proposed, and not yet seen committed
}

// A leaseDecision is a decision about a lease. It is logged only after it is committed, because a
// leader with a stalled log repeats the same decision without effect.
type leaseDecision int

const (
	undecided leaseDecision = iota
	decidedOrphan
	decidedReclaim
)

// renewed records a renewal of l's lease.
func (ls *leases) renewed(l incarnation) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now := time.Now()
	ls.ofLocked(l, now).renewedAt = now
	if ls.heard == nil {
		ls.heard = make(map[string]time.Time)
	}
	ls.heard[l.node] = now
}

// renewedSince reports whether the member node has renewed a lease at or after since.
func (ls *leases) renewedSince(node string, since time.Time) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return !ls.heard[node].Before(since)
}

// ofLocked returns the lease of l. An incarnation that is new to this leader gets a lease that was
// renewed at now.
func (ls *leases) ofLocked(l incarnation, now time.Time) *lease {
	known, ok := ls.byIncarnation[l]
	if !ok {
		if ls.byIncarnation == nil {
			ls.byIncarnation = make(map[incarnation]*lease)
		}
		known = &lease{renewedAt: now}
		ls.byIncarnation[l] = known
	}
	return known
}

// restart resets all leases as if they were renewed at now.
func (ls *leases) restart(now time.Time) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.byIncarnation {
		l.renewedAt = now
		if !l.orphaned.IsZero() {
			l.orphaned = now
		}
	}
}

// status returns the time since l's last renewal, and whether l has renewed since it was orphaned.
// It clears any pending decision on l.
func (ls *leases) status(l incarnation, orphaned bool, now time.Time) (silent time.Duration, renewedSinceOrphaned bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	known := ls.ofLocked(l, now)
	known.decided = undecided
	switch {
	case !orphaned:
		known.orphaned = time.Time{}
	case known.orphaned.IsZero():
		known.orphaned = now
	}
	return now.Sub(known.renewedAt), orphaned && known.renewedAt.After(known.orphaned)
}

// sinceWrite records sequence as the number of l's last applied batch, and returns the time since
// that number was first recorded.
func (ls *leases) sinceWrite(l incarnation, sequence uint64, now time.Time) time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	known := ls.ofLocked(l, now)
	if known.sequence != sequence {
		known.sequence, known.wroteAt = sequence, now
	}
	return now.Sub(known.wroteAt)
}

// setDecision records a pending decision on l.
func (ls *leases) setDecision(l incarnation, v leaseDecision) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.ofLocked(l, time.Now()).decided = v
}

// committed returns and clears the pending decision on l if orphaned shows that it is committed.
// It also returns the time since the last renewal.
func (ls *leases) committed(l incarnation, orphaned bool, now time.Time) (v leaseDecision, silent time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	known := ls.ofLocked(l, now)
	tookEffect := (known.decided == decidedOrphan && orphaned) || (known.decided == decidedReclaim && !orphaned)
	if tookEffect {
		v = known.decided
		known.decided = undecided
	}
	return v, now.Sub(known.renewedAt)
}

// markExpiring marks the sessions of l as expiring. It returns true only the first time.
func (ls *leases) markExpiring(l incarnation) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	known, ok := ls.byIncarnation[l]
	if !ok || known.ending {
		return false
	}
	known.ending = true
	return true
}

// forget drops the leases of incarnations that the registry no longer has.
func (ls *leases) forget(known map[incarnation]bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for l := range ls.byIncarnation {
		if !known[l] {
			delete(ls.byIncarnation, l)
		}
	}
}
