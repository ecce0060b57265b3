package replica

import (
	"context"
	"sync"
	"time"
)

// freshness implements Registry.Freshness.
func (r *reads) freshness() Freshness {
	now := time.Now()
	if r.quorum.leads() {
		if age, ok := r.leadershipAge(now); ok {
			// Without a majority for so long a leader steps down, unless it hangs
			// in its disk; then the others may have elected another by now.
			return Freshness{LeaderKnown: age <= r.quorum.contactTimeout(), Stale: age}
		}
	}
	f := Freshness{LastContact: -1, Stale: -1}
	_, leader := r.quorum.raft.LeaderWithID()
	f.LeaderKnown = leader != "" && leader != r.quorum.self
	if at := r.quorum.raft.LastContact(); !at.IsZero() {
		f.LastContact = now.Sub(at)
	}
	if upTo := r.fresh.upTo(r.shown()); !upTo.IsZero() {
		f.Stale = now.Sub(upTo)
	}
	return f
}

// leadershipAge returns how long ago this member last certainly led; ok is false
// if it does not lead or has not applied anything of its term yet.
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

// beginTerm has this member answer as the leader of term, of which it has applied an entry.
func (r *reads) beginTerm(term uint64) { r.readTerm.Store(term) }

// endTerm ends that. What a leader knew of its copy stays true when it leads no more.
func (r *reads) endTerm(term uint64) {
	r.fresh.answered(r.quorum.transport.MajorityAcked(term, r.quorum.voterIDs()), 0, r.shown())
	r.readTerm.CompareAndSwap(term, 0)
}

// answered takes the leader's answer to a question that was asked at a time: how far it had
// applied, and for how long before it had not been sure of leading.
func (r *reads) answered(asked time.Time, applied uint64, age time.Duration) {
	r.fresh.answered(asked.Add(-age), applied, r.shown())
}

// becomeReady opens this member to readers once its copy shows all that the
// cluster had acknowledged when the member came up; or, if there is nobody to
// ask, what it showed before it stopped, after --serve-stale-after without a
// leader. A member that began with an empty disk has shown nothing before it is
// ready for the first time: what it has got of the others' copy until then may
// be any part of it.
func (r *reads) becomeReady(ctx context.Context) {
	patience := time.NewTimer(r.patience)
	defer patience.Stop()
	tick := time.NewTicker(renewEvery)
	defer tick.Stop()
	var caughtUp time.Time
	for {
		applied, leading := r.copy.moved.wait(), r.quorum.leading.wait()
		reported := r.settling.changed.wait()
		if f := r.freshness(); f.LeaderKnown {
			current := f.Stale >= 0 && r.quorum.isMember()
			if current && caughtUp.IsZero() {
				caughtUp = time.Now()
			}
			if current && (r.settled() || time.Since(caughtUp) >= maxSettleWait) {
				if err := r.store.changeIdentity(func(id *identity) { id.WasReady = true }); err != nil {
					r.log.Error("cannot record on disk that this member has been ready", "err", err)
				}
				r.log.Info("ready", "index", r.copy.view().Index(), "after", time.Since(r.started).Round(time.Millisecond))
				r.open()
				return
			}
			patience.Reset(r.patience)
		}
		select {
		case <-applied:
		case <-leading:
		case <-reported:
		case <-tick.C:
		case <-patience.C:
			switch {
			case !r.quorum.hasConfiguration(), r.departed() != "": // another duty says what it waits for
			case !r.store.wasReady():
				r.log.Warn("no leader yet; rejecting lookups because this member has never caught up with the cluster")
			default:
				r.log.Warn("no leader yet; serving lookups from the registry stored on disk, marked as stale", "index", r.copy.view().Index())
				r.open()
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// open lets readers in, unless this member has left the cluster.
func (r *reads) open() {
	r.ready.Store(true)
	if r.departed() != "" {
		r.close()
	}
}

// close turns readers away.
func (r *reads) close() { r.ready.Store(false) }

// awaitReady waits until this member is ready, or ctx ends.
func (r *reads) awaitReady(ctx context.Context) {
	for !r.ready.Load() && ctx.Err() == nil {
		sleep(ctx, time.Millisecond)
	}
}

// freshnessClock knows up to when the local copy shows everything. A member
// asks the leader "how far are you?" at a time t of its own clock; once its
// copy has applied that far, and the leader has confirmed it, it is as fresh as
// t, less the time for which the leader itself was not sure of leading. No
// clocks are compared, no delay of the network is guessed, and the answer errs
// only to the safe side. Raft's LastContact would not do: heartbeats carry no
// commit index.
type freshnessClock struct {
	mu        sync.Mutex
	confirmed time.Time    // the copy shows all up to here
	probes    []freshProbe // answered, copy not there yet; oldest first
}

type freshProbe struct {
	at    time.Time
	index uint64
}

// maxProbes bounds what is remembered while the copy lags; the oldest are the
// ones that it will reach.
const maxProbes = 64

// answered notes a probe of a copy that shows index have now.
func (c *freshnessClock) answered(at time.Time, index, have uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settleLocked(have) // nobody may be reading
	if len(c.probes) < maxProbes {
		c.probes = append(c.probes, freshProbe{at, index})
	}
}

// upTo returns the time up to which a copy that shows index shows everything; zero if
// that is not known.
func (c *freshnessClock) upTo(index uint64) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settleLocked(index)
	return c.confirmed
}

// behindSince returns the time of the oldest probe that a copy at index has not reached, or zero.
func (c *freshnessClock) behindSince(index uint64) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.settleLocked(index); len(c.probes) == 0 {
		return time.Time{}
	}
	return c.probes[0].at
}

// maxLag is how long a follower may take to apply the entries that its leader has reported.
const maxLag = 2 * time.Second

// Lagging reports whether this member has a leader and is known to lack entries that the leader
// applied more than two seconds ago, for example because its disk is full.
func (m *Member) Lagging() bool {
	since := m.reads.fresh.behindSince(m.reads.shown())
	return !since.IsZero() && time.Since(since) > maxLag && m.Freshness().LeaderKnown
}

// settleLocked takes the probes off that a copy at index has reached.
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
