package replica

import (
	"sync"
	"time"
)

// leaseTTL is how long a member may go without a renewal before the leader orphans its sessions.
// Orphaned sessions stay listed for --session-grace.
const leaseTTL = 3 * time.Second

// life identifies one run of a member's process.
type life struct {
	node  string
	epoch uint64
}

// leases holds the lease of every life, for one term of a leader.
type leases struct {
	mu sync.Mutex
	of map[life]*lease
}

// lease is the leader's record of one life. Both times are within the current term.
type lease struct {
	heard    time.Time // last renewed
	orphaned time.Time // first seen orphaned; zero if not orphaned
	ending   bool      // the expiry of its grace period has been logged
	decided  verdict   // proposed, and not yet seen committed
}

// A verdict is a decision about a lease. It is logged only after it is committed, because a
// leader with a stalled log repeats the same decision without effect.
type verdict int

const (
	undecided verdict = iota
	isSilent
	isBack
)

// renewed records a renewal of l's lease.
func (ls *leases) renewed(l life) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now := time.Now()
	ls.ofLocked(l, now).heard = now
}

// ofLocked returns the lease of l. A life that is new to this leader gets a lease that was
// renewed at now.
func (ls *leases) ofLocked(l life, now time.Time) *lease {
	known, ok := ls.of[l]
	if !ok {
		if ls.of == nil {
			ls.of = make(map[life]*lease)
		}
		known = &lease{heard: now}
		ls.of[l] = known
	}
	return known
}

// restart resets all leases as if they were renewed at now.
func (ls *leases) restart(now time.Time) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.of {
		l.heard = now
		if !l.orphaned.IsZero() {
			l.orphaned = now
		}
	}
}

// look returns the time since l's last renewal, and whether l has renewed since it was orphaned.
// It clears any pending verdict on l.
func (ls *leases) look(l life, orphaned bool, now time.Time) (silent time.Duration, back bool) {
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
	return now.Sub(known.heard), orphaned && known.heard.After(known.orphaned)
}

// judge records a pending verdict on l.
func (ls *leases) judge(l life, v verdict) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.ofLocked(l, time.Now()).decided = v
}

// committed returns and clears the pending verdict on l if orphaned shows that it is committed.
// It also returns the time since the last renewal.
func (ls *leases) committed(l life, orphaned bool, now time.Time) (v verdict, silent time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	known := ls.ofLocked(l, now)
	if known.decided == isSilent && orphaned || known.decided == isBack && !orphaned {
		v, known.decided = known.decided, undecided
	}
	return v, now.Sub(known.heard)
}

// beginEnding marks the sessions of l as expiring. It returns true only the first time.
func (ls *leases) beginEnding(l life) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	known, ok := ls.of[l]
	if !ok || known.ending {
		return false
	}
	known.ending = true
	return true
}

// forget drops the leases of lives that the registry no longer has.
func (ls *leases) forget(known map[life]bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for l := range ls.of {
		if !known[l] {
			delete(ls.of, l)
		}
	}
}
