package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"nsqraft/internal/api/replicaset"
)

const (
	// retryInterval is the delay before a failed request to the registry or a holder is repeated.
	retryInterval = 200 * time.Millisecond
	// refreshInterval is the interval at which a primary reads its record, which holders change and
	// a restore may have replaced.
	refreshInterval = 5 * time.Second
	// startupTime is how long after the start an unreachable registry is not worth a warning.
	startupTime = 2 * time.Second
)

// configState is a Primary's knowledge of its record in the registry.
type configState struct {
	config      replicaset.Config // the newest that is known; saved with the ledger
	seenEpoch   uint64            // in the registry; lower than config.Epoch after a restore
	refreshed   time.Time         // when seenEpoch was learned; zero if it must be read again
	asked       bool              // the registry was asked at least once
	started     bool              // the record names this process
	starting    bool              // the proposal that names it is pending
	cloned      bool              // another process has this nsqd's ID
	unsupported bool              // the nsqlookupds have no replication records
	reported    time.Time         // when the backlog was last recorded
	configErr   error             // of the last step
	warned      bool              // configErr was logged

	cancelRead context.CancelFunc // ends the last read of the record; nil before the first
}

// StepConfig reads this nsqd's record, and proposes the transition that the links call for. Each call makes at most
// one proposal.
func (p *Primary) StepConfig(ctx context.Context) time.Duration {
	// A move's target that has stopped gracefully is retried sooner than one that has crashed. Its record shows the
	// stop only until it starts again, so verifyCrash must not wait for the requests of reconcile.
	p.verifyCrash(ctx)

	self := p.o.member()
	began := p.o.Now()
	proposed, err := p.reconcile(ctx, self)

	p.mu.Lock()
	p.noteOutcome(err, began)
	retryFutile := p.left || p.registry.unsupported || p.registry.cloned // these states outlast a quick retry

	// After an exit has begun or the primary has retired, reconcile succeeds without reading the record.
	upToDate := err == nil && !proposed && !p.left
	// With --copies=1, the primary retires, once, when an up-to-date record lists no copy.
	done := p.o.Copies < 2 && upToDate && len(p.registry.config.Holders()) == 0
	p.mu.Unlock()

	// The links and a held delivery may be waiting for this outcome.
	signal(p.wakeLinks)
	p.updateDelivery()

	switch {
	case done:
		p.retire()
	case retryFutile: // whatever the error
		return time.Second
	case errors.Is(err, replicaset.ErrConflict), err == nil && proposed: // the record has changed, and may need more
		return 0
	case err != nil:
		return retryInterval
	}
	return time.Second
}

// noteOutcome records the result of a call of reconcile that began at the given time. mu is held.
func (p *Primary) noteOutcome(err error, began time.Time) {
	p.registry.asked = true
	p.registry.unsupported = errors.Is(err, ErrUnsupported)
	if p.registry.unsupported { // such a registry authorizes no failover, so its answer ends a fence too
		p.confirm(began)
	}
	p.detectClone(err)
	if err != nil { // the record may have changed, even through a proposal whose response was lost
		p.registry.refreshed = time.Time{}
	}
	p.logConfigError(err) // it compares err with the previous one
	p.registry.configErr = err
	if p.registryFails() { // the target of a move cannot be recorded
		p.abandonMove()
	}
}

// detectClone learns from the result of reconcile whether another process has this nsqd's ID and its record. If so,
// it ends the links, because the copies belong to that process. mu is held.
func (p *Primary) detectClone(err error) {
	// An unreachable registry or a conflict says nothing about a clone, so the last verdict stands.
	_, refused := errors.AsType[replicaset.Refusal](err)
	conclusive := err == nil || (refused && !errors.Is(err, replicaset.ErrConflict))
	if conclusive {
		cloned := errors.Is(err, replicaset.ErrCloned)
		if p.registry.cloned && !cloned { // as after a start, the recorded replica comes first; it may still serve the other process
			p.placement.lostAt = p.o.Now()
		}
		p.registry.cloned = cloned
	}

	if p.registry.cloned {
		for _, l := range []*Link{p.main, p.side} {
			if l != nil {
				l.end(replicaset.ErrCloned)
			}
		}
	}
}

// logConfigError logs a series of failures once. A clone also logs each error that differs from the previous one, so
// that its detection is logged even within a series. mu is held.
func (p *Primary) logConfigError(err error) {
	switch {
	case err == nil:
		p.registry.warned = false
		return
	case errors.Is(err, replicaset.ErrConflict), errors.Is(err, replicaset.ErrUnregistered), errors.Is(err, context.Canceled):
		return // these occur in a healthy cluster
	}

	firstOfSeries := !p.registry.warned && p.o.Now().Sub(p.opened) > startupTime
	newForClone := p.registry.cloned && !errors.Is(err, p.registry.configErr)
	if firstOfSeries || newForClone {
		p.registry.warned = true
		p.o.Log.Warn("failed to update this nsqd's replication record", "err", err)
	}
}

// reconcile reads the record if the known one may be outdated, and then makes the proposal that is due, if any.
func (p *Primary) reconcile(ctx context.Context, self replicaset.Member) (proposed bool, err error) {
	p.mu.Lock()
	asked := p.o.Now()
	left := p.left
	inDoubt := p.fence.confirmed.Before(p.fence.doubted) // a fence waits for an answer
	stale := asked.Sub(p.registry.refreshed) >= refreshInterval || inDoubt
	p.mu.Unlock()
	if left {
		return false, nil
	}
	if stale {
		status, err := p.readRecord(ctx)
		if err != nil {
			return false, err
		}
		p.learn(status.Config, nil, asked)
		p.updateDelivery()
	}
	p.mu.Lock()
	proposal := p.nextProposal(self)
	p.registry.starting = proposal.Kind == replicaset.Start
	p.mu.Unlock()
	if proposal.Kind == "" {
		return false, nil
	}

	config, err := p.o.Registry.Propose(ctx, proposal)
	if err == nil {
		p.learn(config, &proposal, asked)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.registry.starting = false
	return true, err
}

// readRecord reads this nsqd's record, unless restartRead interrupts it.
func (p *Primary) readRecord(ctx context.Context) (replicaset.Status, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.mu.Lock()
	p.registry.cancelRead = cancel
	p.mu.Unlock()
	return p.o.Registry.Get(ctx, p.o.ID)
}

// restartRead makes StepConfig abandon a pending read of the record, and run again at once. mu is held.
func (p *Primary) restartRead() {
	if p.registry.cancelRead != nil {
		p.registry.cancelRead()
	}
	signal(p.wakeConfig)
}

// learn adopts the registry's current record c. accepted is the proposal that has produced it, or nil after a
// read. asked is a time before the request.
func (p *Primary) learn(c replicaset.Config, accepted *replicaset.Proposal, asked time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirm(asked) // any answer shows contact with the registry, and so can end a fence
	p.registry.seenEpoch = c.Epoch
	p.registry.refreshed = p.o.Now()
	// A read returns an older epoch if the registry was restored or rebuilt. This nsqd then keeps its newer record,
	// and proposes Start again, which restores the epoch and the holders in the registry.
	if accepted == nil && c.Epoch < p.registry.config.Epoch {
		p.registry.started = false
		return
	}

	// A holder has taken over while this process was running (started), and no hand-over has requested that. The
	// holder now has finishes that this nsqd lacks. All merges are therefore repeated, and a fence stops delivery.
	// The function holdOver handles a failover that has occurred before this process's Start.
	if c.FailedOver() && p.registry.started && !p.handingOver() {
		p.o.Log.Warn("a failover occurred while this nsqd was unreachable", "replica", c.Failover.By.Address)
		clear(p.merged)
		p.fenceAfterFailover(c.Failover.By.ID)
	}
	p.dirty = p.dirty || c.Epoch != p.registry.config.Epoch
	p.registry.config = c
	p.registry.started = c.Instance == p.o.Instance && c.State != replicaset.FailedOver // only a Start ends a failover

	// The record may now name a new holder. Three things wait for that: the saved address of the replica, the
	// publishes of a switchover, and the link to the target of a move.
	p.rememberReplica()
	p.advanceSwitchover()
	if p.move.next != nil {
		signal(p.move.next.workable)
	}

	if accepted == nil {
		return
	}
	p.registry.reported = p.registry.refreshed // every proposal reports the backlog and renews the lease
	// The proposal has made these copies obsolete, so no further proposal needs to list them. A different session
	// number means that the copy has changed and was merged again meanwhile, so its entry stays.
	for _, o := range accepted.Superseded {
		if p.merged[o.ID] == o.Session {
			delete(p.merged, o.ID)
		}
	}
	if accepted.Kind == replicaset.Promote {
		p.o.Log.Info("all messages are replicated to " + c.Replica.Address)
	}
}

// nextProposal returns the transition that makes the record match this process and its links. Its Kind is empty if
// there is nothing to propose. mu is held.
//
// The order of the cases matters. The first four propose nothing, not even the Start with which a process takes
// charge of the record. Start comes next, because the registry accepts the other transitions only after it.
func (p *Primary) nextProposal(self replicaset.Member) replicaset.Proposal {
	c := p.registry.config
	next := replicaset.Proposal{Primary: self, Epoch: p.registry.seenEpoch, Instance: p.o.Instance, Backlog: p.ledger.count()}
	switch {
	case p.handingOver(), p.left:
		// This nsqd is exiting. Its replica records a hand-over as a failover, which a Start would undo.
	case p.disk.failure != nil && (p.registry.started || c.FailedOver()):
		// A primary with a failed disk wants a failover. It lets its lease lapse, and does not undo the failover
		// with a Start. A record of the previous process without a failover still gets its Start below, which
		// erases any graceful stop that would postpone the failover.
	case p.o.Copies < 2 && len(c.Holders()) == 0:
		// No copy is left to release, so StepConfig retires the primary.
	case !p.registry.started && p.stopping:
		// A Start would erase the previous process's graceful stop.

	case !p.registry.started:
		next.Kind = replicaset.Start
		next.TakeoverAfter = p.o.TakeoverAfter
		next.StoredEpoch, next.StoredHolders = c.Epoch, c.Holders()
	case p.stopping:
		if !c.Stopped {
			next.Kind = replicaset.Stop
		}
	case p.o.Copies < 2:
		// No successor is wanted, so a copy is obsolete as soon as this nsqd has merged it.
		next.Superseded = p.superseded(p.merged)
		if len(next.Superseded) > 0 {
			next.Kind = replicaset.Retire
		} else if p.renewalDue() { // a repeated Degrade renews the lease
			next.Kind = replicaset.Degrade
		}
	default:
		p.describeLinks(&next)
	}
	return next
}

// describeLinks completes the proposal of a working primary if the record does not match its links, or if a renewal
// of the lease or a report of the backlog is due. It otherwise leaves the Kind empty. The first matching case applies.
// mu is held.
func (p *Primary) describeLinks(next *replicaset.Proposal) {
	c := p.registry.config
	l := p.streaming()
	linked := l != nil
	targetGreeted := p.move.next != nil && !p.move.next.heard.IsZero()
	// While no replica is in sync (the last case), a changed backlog is reported regularly if any holder has a copy.
	backlogOutdated := next.Backlog != c.Backlog && len(c.Holders()) > 0 && p.o.Now().Sub(p.registry.reported) >= refreshInterval

	switch {
	case targetGreeted:
		// The target of a move has accepted the greeting, and is to be recorded as the joining replica. The old
		// link is still synced, so the next case would promote its holder again, which would undo that Join. After
		// the Join, nothing is proposed until the target's link has replaced the old one or has ended.
		if !p.move.next.recorded() {
			next.Kind, next.Member = replicaset.Join, p.move.next.holder
		}
	case linked && l.phase == synced:
		// Promote records the holder as the in-sync replica, and makes the copies in Superseded obsolete. These
		// are only the copies that this nsqd had merged before the holder verified and synced all messages
		// (invariant 2). Promote is needed if the record is not in sync, has another ID or address for the replica,
		// or still has copies to make obsolete. A primary that is in sync has no lease to renew.
		next.Member = l.holder
		next.Superseded = p.superseded(l.covered)
		if c.State != replicaset.InSync || c.Replica != l.holder || len(next.Superseded) > 0 {
			next.Kind = replicaset.Promote
		}
	case linked && (!l.recorded() || (c.Joining.ID != "" && c.Joining.ID != l.holder.ID)):
		// The holder is catching up. The record must name it, and no other nsqd as the joining one.
		next.Kind, next.Member = replicaset.Join, l.holder
	case c.State == replicaset.InSync, p.renewalDue(), backlogOutdated:
		// No replica is in sync. Degrade corrects a record that says otherwise. It is
		// repeated to renew the lease, and to report the number of unfinished messages.
		next.Kind = replicaset.Degrade
	}
}

// superseded returns the copies in covered that are still merged, except the replica's. mu is held.
func (p *Primary) superseded(covered map[string]uint64) (all []replicaset.Obsolete) {
	for _, id := range slices.Sorted(maps.Keys(covered)) {
		if session, ok := p.merged[id]; ok && session == covered[id] && (p.main == nil || id != p.main.holder.ID) {
			all = append(all, replicaset.Obsolete{ID: id, Session: session})
		}
	}
	return all[:min(len(all), replicaset.MaxListed)]
}

// Stop asks the registry to record a graceful exit, which prevents an automatic failover. It does not
// block. It returns true once the exit is recorded, or if the registry cannot record it now.
func (p *Primary) Stop() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopping = true
	p.endSwitchover()
	signal(p.wakeConfig)
	unrecordable := !p.registry.started || p.registryFails()
	settled := !p.registry.starting && (p.registry.config.Stopped || unrecordable) // a pending Start may still need a Stop
	return p.left || settled
}

// registryFails reports whether the last request to the registry failed. mu is held.
func (p *Primary) registryFails() bool {
	return p.registry.configErr != nil && !errors.Is(p.registry.configErr, replicaset.ErrConflict)
}

// records reports whether the nsqd with that ID is the replica or the joining replica. mu is held.
func (p *Primary) records(id string) bool {
	return id != "" && (id == p.registry.config.Replica.ID || id == p.registry.config.Joining.ID)
}
