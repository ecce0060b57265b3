package replica

import (
	"context"
	"sync"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// freshness returns the staleness of this member's view. See Registry.Freshness.
func (r *reads) freshness() Freshness {
	now := time.Now()
	if r.quorum.leads() {
		if age, ok := r.leadershipAge(now); ok {
			// A leader steps down after this long without a quorum, unless its disk is stalled.
			// In that case the others may already have elected a new leader.
			return Freshness{LeaderKnown: age <= r.quorum.contactTimeout(), Stale: age}
		}
	}
	f := Freshness{LastContact: -1, Stale: -1}
	_, leader := r.quorum.raft.LeaderWithID()
	f.LeaderKnown = leader != "" && leader != r.quorum.self
	if at := r.quorum.raft.LastContact(); !at.IsZero() {
		f.LastContact = now.Sub(at)
	}
	if upTo := r.fresh.upTo(r.confirmedIndex()); !upTo.IsZero() {
		f.Stale = now.Sub(upTo)
	}
	return f
}

// leadershipAge returns the time since a quorum last confirmed this member's leadership. ok is
// false if it is not the leader or has not applied an entry of its term.
func (r *reads) leadershipAge(now time.Time) (age time.Duration, ok bool) {
	term := r.quorum.raft.CurrentTerm()
	if r.readTerm.Load() != term {
		return 0, false
	}
	at := r.quorum.transport.MajorityAcked(term, r.quorum.voterIDs())
	if at.IsZero() || r.quorum.raft.CurrentTerm() != term || !r.quorum.leads() {
		return 0, false
	}
	return max(0, now.Sub(at)), true
}

// beginTerm enables leader reads for term. The member must have applied an entry of that term.
func (r *reads) beginTerm(term uint64) { r.readTerm.Store(term) }

// endTerm disables leader reads for term. It keeps the last confirmation by a quorum, which
// remains a valid staleness bound.
func (r *reads) endTerm(term uint64) {
	r.fresh.recordProbe(r.quorum.transport.MajorityAcked(term, r.quorum.voterIDs()), 0, r.confirmedIndex())
	r.readTerm.CompareAndSwap(term, 0)
}

// recordRenewal records the leader's response to a renewal that was sent at asked. applied is the
// leader's applied index, and age is its leadershipAge.
func (r *reads) recordRenewal(asked time.Time, applied uint64, age time.Duration) {
	r.fresh.recordLeader(r.quorum.raft.CurrentTerm(), asked)
	r.fresh.recordProbe(asked.Add(-age), applied, r.confirmedIndex())
	r.renewals.Add(1)
}

// becomeReady enables reads once the local registry includes every write that the cluster had acknowledged when the
// member started.
//
// After --serve-stale-after without a working leader, it enables reads of the stored state instead. A leader works if
// it has committed an entry, and only such a leader answers lease renewals. Knowing a leader is not enough, because
// members with full disks can elect one leader after another that never commits.
//
// A member that has never been ready does not serve its stored state, which may be an arbitrary part of the registry.
// It keeps waiting, and its reads fail with ErrNeverReady.
func (r *reads) becomeReady(ctx context.Context) {
	staleTimer := time.NewTimer(r.serveStaleAfter) // fires after that long without a sign of a working leader
	defer staleTimer.Stop()
	tick := time.NewTicker(renewEvery) // for changes that notify no channel, such as the end of maxSettleWait
	defer tick.Stop()

	var caughtUpAt time.Time // when this member first caught up; zero before that
	var renewals uint64      // answered renewals at the last reset of staleTimer
	for {
		// The channels are taken before the state is read, so that no change in between is missed.
		applied := r.local.viewChanged.wait()
		leading := r.quorum.leading.wait()
		reported := r.settling.changed.wait()
		if f := r.freshness(); f.LeaderKnown {
			// This member has caught up once it has applied an index that a leader reported after the member's start.
			// Until then, the staleness is unknown, and f.Stale is negative. A node outside Raft's configuration never
			// counts as caught up, because it may have been removed and would then receive no more entries.
			caughtUp := f.Stale >= 0 && r.quorum.isMember()
			if caughtUp && caughtUpAt.IsZero() {
				caughtUpAt = time.Now()
			}
			// The other members may still be committing the registrations that they accepted without a quorum. The
			// method settled reports whether the local registry has those registrations. The wait for them is limited,
			// so that the other members cannot keep this member from serving.
			if caughtUp && (r.settled() || time.Since(caughtUpAt) >= maxSettleWait) {
				r.declareReady()
				return
			}
			// Having caught up, or a newly answered renewal, shows that the leader works. Readiness is then only a
			// matter of time, so the stale reads are postponed.
			if n := r.renewals.Load(); caughtUp || n != renewals {
				renewals = n
				staleTimer.Reset(r.serveStaleAfter)
			}
		}

		select {
		case <-applied:
		case <-leading:
		case <-reported:
		case <-tick.C:
		case <-staleTimer.C:
			// A member that may not serve its stored state keeps waiting. The timer stays expired until a working
			// leader resets it above.
			if r.serveStoredState() { // false if this member has never been ready, or belongs to no cluster
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// declareReady enables reads on a member that has caught up, and records on disk that the member has been ready.
func (r *reads) declareReady() {
	// WasReady lets a later start serve the stored state without a leader. A failed write only makes that
	// start wait for a leader, so this member becomes ready anyway.
	if err := r.store.ChangeIdentity(func(id *storage.Identity) { id.WasReady = true }); err != nil {
		r.log.Error("cannot record on disk that this member has been ready", "err", err)
	}
	r.log.Info("ready", "index", r.local.view().Index(), "after", time.Since(r.started).Round(time.Millisecond))
	r.open()
}

// serveStoredState handles the expiry of --serve-stale-after. It enables reads and returns true if the stored
// registry was complete at some time. Otherwise the member must keep waiting for a leader.
func (r *reads) serveStoredState() bool {
	switch {
	case r.departed() != "": // watchRemoval logs the reason
		return false
	case !r.quorum.hasConfiguration(): // joinOrBootstrap logs the reason
		r.stranded.Store(true)
		return false
	case !r.store.Identity().WasReady:
		r.log.Warn("no leader yet, and this member has never caught up with the cluster; " +
			"it serves lookups only while nsqds are connected to it")
		r.stranded.Store(true)
		return false
	}
	r.log.Warn("no leader yet; serving lookups from the registry stored on disk, marked as stale",
		"index", r.local.view().Index())
	r.open()
	return true
}

// unready returns the result of readable for a member that is not ready. The view is nil if the
// member belongs to no cluster.
func (r *reads) unready() (*fsm.View, error) {
	if r.departed() != "" {
		return nil, ErrNotReady
	}
	err := ErrNotReady
	if r.stranded.Load() {
		err = ErrNeverReady
	}
	if r.store.ClusterID() == "" {
		return nil, err
	}
	return r.local.view(), err
}

// open enables reads, unless this member has left the cluster.
func (r *reads) open() {
	// The check follows the store, so that this cannot undo the close of a concurrent membership.depart.
	r.ready.Store(true)
	if r.departed() != "" {
		r.close()
	}
}

// close disables reads.
func (r *reads) close() { r.ready.Store(false) }

// awaitReady waits until this member is ready, or ctx ends.
func (r *reads) awaitReady(ctx context.Context) {
	for !r.ready.Load() && ctx.Err() == nil {
		sleep(ctx, time.Millisecond)
	}
}

// freshnessClock tracks the time up to which the local registry is complete. The member asks for
// the leader's applied index at local time t. Once it has applied that index and the leader has
// confirmed it, the registry is complete up to t, minus the leader's leadershipAge. This compares
// no clocks, assumes no network delay, and can only overestimate staleness. Raft's LastContact is
// not suitable, because heartbeats carry no commit index.
type freshnessClock struct {
	mu        sync.Mutex
	confirmed time.Time    // the registry is complete up to this time
	probes    []freshProbe // probes whose index is not reached yet, oldest first
	term      uint64       // of the leader that last answered a renewal
	answered  time.Time    // when that renewal was sent
}

type freshProbe struct {
	at         time.Time
	index      uint64
	leaderless time.Duration // the time since at that passed between two leaders
}

// maxProbes limits the probes stored while the registry lags. The oldest are kept, because it
// reaches them first.
const maxProbes = 64

// recordProbe records that the leader had applied index at time at. have is the current local index.
func (c *freshnessClock) recordProbe(at time.Time, index, have uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settleLocked(have) // without readers, nothing else removes probes
	if len(c.probes) < maxProbes {
		c.probes = append(c.probes, freshProbe{at: at, index: index})
	}
}

// recordLeader records that the leader of term answered a renewal that was sent at asked.
func (c *freshnessClock) recordLeader(term uint64, asked time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term != c.term {
		for i := range c.probes {
			c.probes[i].leaderless += asked.Sub(c.answered)
		}
	}
	c.term, c.answered = term, asked
}

// upTo returns the time up to which a registry at index is complete, or zero if that is unknown.
func (c *freshnessClock) upTo(index uint64) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settleLocked(index)
	return c.confirmed
}

// lag returns the age of the oldest probe that a registry at index has not reached, or 0. term is
// the member's current term. The time between two leaders does not count: a follower cannot
// apply the last entries of a dead leader until the next leader has committed them.
func (c *freshnessClock) lag(index, term uint64) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settleLocked(index)
	if len(c.probes) == 0 {
		return 0
	}

	until := time.Now()
	if term != c.term {
		until = c.answered
	}
	return until.Sub(c.probes[0].at) - c.probes[0].leaderless
}

// maxLag is how long a follower may take to apply the entries that its leader has reported.
const maxLag = 2 * time.Second

// Lagging reports whether this member has a leader and has lacked committed entries for more than
// two seconds, for example because its disk is full. The duration of an election does not count.
func (m *Member) Lagging() bool { return m.reads.lagging() }

func (r *reads) lagging() bool {
	return r.fresh.lag(r.confirmedIndex(), r.quorum.raft.CurrentTerm()) > maxLag && r.freshness().LeaderKnown
}

// settleLocked removes the probes that a registry at index has reached, and advances confirmed.
func (c *freshnessClock) settleLocked(index uint64) {
	reached := 0
	for _, p := range c.probes {
		if p.index > index {
			break
		}
		if p.at.After(c.confirmed) {
			c.confirmed = p.at
		}
		reached++
	}
	c.probes = append(c.probes[:0], c.probes[reached:]...)
}
