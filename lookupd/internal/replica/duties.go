package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/cadence"
)

const (
	// dutyTick is the interval at which the leader checks leases, tombstones and members.
	dutyTick = 500 * time.Millisecond
	// lateTick is the gap between ticks that indicates a paused or starved process. Renewals may
	// have been missed in that time, so all leases restart.
	lateTick = 2 * dutyTick
	// endChunk limits the sessions that one log entry ends, and thus the duration of Apply.
	endChunk = 256
	// dutyTimeout limits the time to commit one decision.
	dutyTimeout = 2 * time.Second
	// maxClears limits the tombstones that one call of dueDecisions clears. The decisions about sessions count towards
	// the limit, but are never omitted because of it.
	maxClears = 1024
)

// duties runs a member's periodic cluster work. A follower renews its lease with the leader
// (duties_renewal.go). The leader decides which sessions and tombstones have expired. Only the
// decisions are replicated. The timers are local to the leader and restart with each term, except
// for the elapsed grace period of orphaned sessions; see graceTimers.
type duties struct {
	// Read-only.
	quorum             *quorum
	local              *localRegistry
	reads              *reads
	proposer           *proposer
	succession         *succession
	comparison         *comparison
	promote            func(context.Context)              // promotes the non-voters that have caught up
	recordWriteLatency func(raft.ServerID, time.Duration) // reports a member's write latency to the transport
	transferred        func(term uint64) bool             // reports whether a leadership transfer began the term
	opts               *Options
	fatal              func(error)
	log                hclog.Logger

	term        atomic.Pointer[term] // the term that this member leads, or nil
	graceTimers graceTimers
	commandSets commandSets
	elections   electionLog
	liveVoters  atomic.Uint32 // quorum.dependableVoters as the leader last reported it
}

// A term is a Raft term in which this member is the leader and has applied an entry.
type term struct {
	number uint64
	since  time.Time
	leases leases
}

// lead runs the leader's work for the term with the given number. The caller cancels ctx when leadership ends.
//
// A member's silence counts against its lease and grace period only while this leader could have heard that
// member. The leader would otherwise remove running nsqds because of a fault of its own.
func (d *duties) lead(ctx context.Context, number uint64) {
	// Every election that no leadership transfer has caused, including the cluster's first, is recorded as unplanned.
	// The cluster's status reports these elections.
	if !d.transferred(number) {
		d.elections.merge(map[uint64]uint32{number: 0}) // the value is the election's age in seconds
	}
	// d.begin commits and applies an empty entry. Until then, the local registry may lack acknowledged writes, and must
	// not be used for reads or decisions.
	if err := d.begin(ctx, number); err != nil {
		d.log.Debug("lost leadership before applying the first entry of the term", "term", number, "err", err)
		return
	}

	// The handler of lease renewals accepts requests as soon as d.term is set, so the timers and the succession are
	// prepared first.
	t := &term{number: number, since: time.Now()}
	d.graceTimers.start(t.since)
	defer d.graceTimers.stop()
	d.succession.beginTerm()
	d.term.Store(t)
	defer d.term.CompareAndSwap(t, nil)
	d.reads.beginTerm(number)
	defer d.reads.endTerm(number)
	d.quorum.leading.notify() // becomeReady is waiting for a leader that serves reads

	tick := time.NewTimer(cadence.Until(dutyTick))
	defer tick.Stop()
	// A leader with a slow disk delays every write, so it checks more often than tick whether to transfer its
	// leadership to a member with a faster disk.
	diskCheck := time.NewTimer(d.succession.nextYieldCheck())
	defer diskCheck.Stop()
	last := time.Now() // when the previous tick was handled
	for {
		select {
		case <-tick.C:
			tick.Reset(cadence.Until(dutyTick))
		case <-diskCheck.C:
			diskCheck.Reset(d.succession.nextYieldCheck())
			d.succession.yieldIfSlow(ctx)
			continue
		case <-ctx.Done():
			return
		}

		now := time.Now()
		wasPaused := now.Sub(last) > lateTick
		last = now
		if wasPaused || !d.hearsQuorum(t, now) {
			// This process was paused, or fewer than a quorum of voters are renewing their leases. In both cases,
			// the fault is probably this leader's. The time since the last tick therefore counts towards no grace
			// period, and every lease starts again.
			d.graceTimers.start(now)
			t.leases.restart(now)
		}
		// After a pause, the work waits for the next tick. That delays no lease expiry, because all leases have just
		// restarted.
		if wasPaused {
			continue
		}

		// The work is done even if this leader hears no quorum. That state can last for many ticks, and clearing
		// tombstones and promoting members do not depend on renewals.
		//
		// d.run commits the due decisions, but ends only a limited number of sessions. It is repeated immediately while
		// more remain. After an error, more is false, so the retry waits for the next tick.
		for more := true; more && ctx.Err() == nil; {
			var err error
			// An error is expected, and not logged, once the leadership has ended.
			if more, err = d.run(ctx, t); err != nil && ctx.Err() == nil {
				d.log.Debug("leader maintenance failed", "term", number, "err", err)
			}
		}
		// The time that the work took must not make the next tick count as late.
		last = time.Now()
	}
}

// hearsQuorum reports whether a quorum of voters, including this leader, is renewing its leases. If it
// is not, the fault is probably the leader's, and the silence of a member proves nothing.
func (d *duties) hearsQuorum(t *term, now time.Time) bool {
	voters := d.quorum.voterIDs()
	heard := 0
	since := now.Add(-max(recentContact, d.quorum.contactTimeout()))
	for _, id := range voters {
		if id == d.quorum.self || t.leases.renewedSince(nodeOf(id), since) {
			heard++
		}
	}
	return heard > len(voters)/2
}

// begin commits and applies an empty entry in the new term. All entries acknowledged by earlier
// leaders precede it.
func (d *duties) begin(ctx context.Context, number uint64) error {
	for {
		err := d.proposer.applyNoop(ctx)
		if err == nil || ctx.Err() != nil || d.quorum.raft.CurrentTerm() != number {
			return err
		}
		sleep(ctx, retryPause)
	}
}

// run commits the expiry decisions that are due and promotes non-voters. If more is true, the
// caller should call it again immediately.
func (d *duties) run(ctx context.Context, t *term) (more bool, err error) {
	if d.proposer.transfers.refusing() {
		// Without a write, the watchdog could not tell whether the transfer has ended or is
		// stuck.
		ctx, cancel := context.WithTimeout(ctx, dutyTimeout)
		defer cancel()
		return false, d.proposer.applyNoop(ctx)
	}

	d.logDecisions(t, time.Now()) // decisions that were committed after their proposal timed out
	decisions, more := d.dueDecisions(t, time.Now())
	d.promote(ctx)
	if len(decisions) == 0 {
		return false, nil
	}

	// The decisions are valid only if this member was still the leader after it read the clock.
	// Each decision also carries its term, and has no effect if it is committed in another term.
	confirm, cancel := context.WithTimeout(ctx, dutyTimeout)
	err = d.quorum.confirmLeadership(confirm, t.number, time.Now())
	cancel()
	if err != nil {
		return false, err
	}

	ctx, cancel = context.WithTimeout(ctx, dutyTimeout)
	defer cancel()
	// All decisions are submitted before the first wait, so that they can share a batch.
	proposals := make([]*Proposal, len(decisions))
	for i, m := range decisions {
		proposals[i] = d.proposer.submit(ctx, m)
	}
	for _, p := range proposals {
		if _, err := p.Wait(); err != nil {
			return false, err
		}
	}
	d.logDecisions(t, time.Now())
	return more, nil
}

// dueDecisions returns the mutations that are due: those that orphan, reclaim or end the sessions of an incarnation,
// and those that clear expired tombstones. more reports that sessions remain to be ended, because one mutation ends at
// most endChunk of them.
//
// The sessions of an incarnation disappear in two steps. When its lease expires, they are orphaned but stay listed.
// When --session-grace has passed since its last renewal, they are ended. A renewal in between reclaims them, so that
// they are no longer orphaned.
//
// A decision that is not committed is made again at the next tick, because the decisions follow only from the registry
// and the timers.
func (d *duties) dueDecisions(t *term, now time.Time) (decisions []*fsmpb.Mutation, more bool) {
	view := d.local.view()
	known := make(map[incarnation]bool)   // the incarnations in the registry, which need a lease
	inGrace := make(map[incarnation]bool) // those with orphaned sessions, which need a grace timer
	d.graceTimers.advance(now)
	lives := view.Lives() // one for each incarnation, sorted by member and epoch
	// The leader renews its own lease here. A stopping leader does not, because it orphans its own sessions during the
	// shutdown, and a renewal would reclaim them.
	if !d.quorum.stopping.Load() {
		t.leases.renewed(incarnation{d.quorum.node, d.proposer.epoch()})
	}

	for i, l := range lives {
		id := incarnation{l.Node, l.Epoch}
		known[id] = true
		// silent is the time since the last renewal or restart of the lease. renewedSinceOrphaned implies l.Orphaned.
		silent, renewedSinceOrphaned := t.leases.status(id, l.Orphaned, now)
		leaseExpired := silent > leaseTTL
		wroteRecently := t.leases.sinceWrite(id, l.Sequence, now) <= leaseTTL
		mayBeRunning := isNewestIncarnation(lives, i) // only a member's newest process can still be running
		var waited time.Duration                      // the elapsed part of the grace period; 0 without orphaned sessions
		if l.Orphaned && l.Sessions > 0 {
			inGrace[id] = true
			waited = d.graceTimers.elapsed(l, silent) // at least silent: the grace period counts from the last renewal
		}
		graceExpired := waited > d.opts.SessionGrace

		// The first case is for sessions that are not orphaned. The other two are for orphaned sessions, and differ in
		// whether the incarnation may be running with an unexpired lease. If no case applies, no decision is due yet.
		switch {
		case !l.Orphaned && leaseExpired:
			t.leases.setDecision(id, decidedOrphan)
			decisions = append(decisions, fsm.OrphanNode(l.Node, l.Epoch, t.number))
		case renewedSinceOrphaned && !leaseExpired && mayBeRunning:
			// The incarnation was only unreachable, and is still renewing, so it is reclaimed even after the grace
			// period. An unexpired lease alone would not show a renewal, because a new leader gives every incarnation a
			// full lease.
			t.leases.setDecision(id, decidedReclaim)
			decisions = append(decisions, fsm.ReclaimNode(l.Node, l.Epoch, t.number))
		case graceExpired && (!mayBeRunning || (leaseExpired && !wroteRecently)):
			// The grace period may have passed under earlier leaders. An incarnation that may still be running
			// therefore first gets one lease period to contact this leader.
			//
			// It also gets a lease period after a write, because a member that returns from a partition can open
			// new sessions before its first renewal arrives. A write does not reclaim the sessions, because a
			// stopping member writes too.
			if t.leases.markExpiring(id) { // true only the first time
				d.log.Warn("--session-grace expired; removing the orphaned nsqd sessions of a member",
					"member", l.Node, "sessions", l.Sessions)
			}
			more = more || l.Sessions > endChunk
			decisions = append(decisions, fsm.EndNode(l.Node, l.Epoch, t.number, endChunk))
		}
	}

	t.leases.forget(known)
	d.graceTimers.retain(inGrace)
	return d.appendTombstoneClears(decisions, view, now), more
}

// appendTombstoneClears appends a mutation for each expired tombstone in view, until decisions has maxClears elements.
//
// Every member already ignores a tombstone after its lifetime, which the member measures with a local timer. The
// tombstone must also leave the registry, because a restarted member could otherwise give it a new lifetime.
func (d *duties) appendTombstoneClears(decisions []*fsmpb.Mutation, view *fsm.View, now time.Time) []*fsmpb.Mutation {
	for stone := range view.Tombstones() {
		if len(decisions) >= maxClears {
			break // a later call clears the rest
		}
		if now.Sub(d.local.tombstones.since(stone.Time)) > d.opts.TombstoneLifetime {
			decisions = append(decisions, fsm.ClearTombstone(stone))
		}
	}
	return decisions
}

// logDecisions logs the decisions that were committed since the previous call.
func (d *duties) logDecisions(t *term, now time.Time) {
	for _, l := range d.local.view().Lives() {
		verdict, silent := t.leases.committed(incarnation{l.Node, l.Epoch}, l.Orphaned, now)
		switch verdict {
		case decidedOrphan:
			d.log.Warn("member stopped renewing its lease; its nsqd sessions are orphaned and stay listed for the grace period",
				"member", l.Node, "since_renewal", silent.Round(time.Millisecond), "sessions", l.Sessions, "grace", d.opts.SessionGrace)
		case decidedReclaim:
			d.log.Info("member renewed its lease again; its nsqd sessions are no longer orphaned", "member", l.Node, "sessions", l.Sessions)
		}
	}
}

// isNewestIncarnation reports whether lives[i] is the newest incarnation of its member. lives must
// be sorted by member, then by epoch.
func isNewestIncarnation(lives []fsm.Life, i int) bool {
	return i == len(lives)-1 || lives[i+1].Node != lives[i].Node
}
