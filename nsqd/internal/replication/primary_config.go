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
	unsupported bool
	reported    time.Time // when the backlog was last recorded
	configErr   error     // of the last step
	warned      bool      // configErr was logged

	cancelRead context.CancelFunc // ends the last read of the record; nil before the first
}

// StepConfig reads this nsqd's record, and proposes the transition that the links call for.
func (p *Primary) StepConfig(ctx context.Context) time.Duration {
	if !p.recalled() { // a record would hide the assignment in format 1
		return retryInterval / 4
	}

	p.verifyCrash(ctx) // first, because the target's next start erases its graceful stop

	self := p.o.member()
	began := p.o.Now()
	proposed, err := p.reconcile(ctx, self)

	p.mu.Lock()
	p.registry.asked, p.registry.unsupported = true, errors.Is(err, ErrUnsupported)
	if p.registry.unsupported { // it authorizes no failover
		p.confirm(began)
	}

	// An unreachable registry or a conflict says nothing about a clone, so the last verdict stands.
	if _, refused := errors.AsType[replicaset.Refusal](err); err == nil || (refused && !errors.Is(err, replicaset.ErrConflict)) {
		cloned := errors.Is(err, replicaset.ErrCloned)
		if p.registry.cloned && !cloned { // as after a start, the recorded replica comes first; it may still serve the other process
			p.placement.lostAt = p.o.Now()
		}
		p.registry.cloned = cloned
	}
	if err != nil {
		p.registry.refreshed = time.Time{}
	}
	if p.registry.cloned {
		for _, l := range []*Link{p.main, p.side} {
			if l != nil {
				l.end(replicaset.ErrCloned)
			}
		}
	}

	// A series of failures is logged once. The detection of a clone is logged even within a series.
	routine := err == nil || errors.Is(err, replicaset.ErrConflict) || errors.Is(err, replicaset.ErrUnregistered) ||
		errors.Is(err, context.Canceled)
	if !routine && ((!p.registry.warned && p.o.Now().Sub(p.opened) > startupTime) || (p.registry.cloned && !errors.Is(err, p.registry.configErr))) {
		p.registry.warned = true
		p.o.Log.Warn("failed to update this nsqd's replication record", "err", err)
	}
	p.registry.configErr, p.registry.warned = err, p.registry.warned && err != nil
	if p.registryFails() {
		p.abandonMove()
	}
	idle := p.left || p.registry.unsupported || p.registry.cloned
	done := p.o.Copies < 2 && !p.retired && err == nil && !proposed && len(p.registry.config.Holders()) == 0
	p.mu.Unlock()

	signal(p.wakeLinks)
	p.updateDelivery()
	switch {
	case done:
		p.retire()
	case idle:
		return time.Second
	case errors.Is(err, replicaset.ErrConflict), err == nil && proposed:
		return 0
	case err != nil:
		return retryInterval
	}
	return time.Second
}

func (p *Primary) reconcile(ctx context.Context, self replicaset.Member) (proposed bool, err error) {
	p.mu.Lock()
	asked := p.o.Now()
	left, stale := p.left, asked.Sub(p.registry.refreshed) >= refreshInterval || p.fence.confirmed.Before(p.fence.doubted)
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

// learn handles the registry's current record, which results from accepted unless that is nil. asked
// precedes the request.
func (p *Primary) learn(c replicaset.Config, accepted *replicaset.Proposal, asked time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirm(asked)
	p.registry.seenEpoch, p.registry.refreshed = c.Epoch, p.o.Now()
	if accepted == nil && c.Epoch < p.registry.config.Epoch { // the registry was restored or rebuilt
		p.registry.started = false
		return
	}

	if c.FailedOver() && p.registry.started && !p.handingOver() { // holders now know finishes that this nsqd lacks
		p.o.Log.Warn("a failover occurred while this nsqd was unreachable", "replica", c.Failover.By.Address)
		clear(p.merged)
		p.fenceAfterFailover(c.Failover.By.ID)
	}
	p.dirty = p.dirty || c.Epoch != p.registry.config.Epoch
	p.registry.config, p.registry.started = c, c.Instance == p.o.Instance && c.State != replicaset.FailedOver
	p.rememberReplica()
	p.advanceSwitchover()
	if p.move.next != nil {
		signal(p.move.next.workable)
	}

	if accepted == nil {
		return
	}
	p.registry.reported = p.registry.refreshed
	for _, o := range accepted.Superseded {
		if p.merged[o.ID] == o.Session {
			delete(p.merged, o.ID)
		}
	}
	if accepted.Kind == replicaset.Promote {
		p.o.Log.Info("all messages are replicated to " + c.Replica.Address)
	}
}

// nextProposal returns the transition that makes the record match the links. Its Kind is empty if
// they match. mu is held.
func (p *Primary) nextProposal(self replicaset.Member) replicaset.Proposal {
	c, l := p.registry.config, p.streaming()
	if l != nil && l.relayed { // the record cannot name an nsqd without an ID
		l = nil
	}

	next := replicaset.Proposal{Primary: self, Epoch: p.registry.seenEpoch, Instance: p.o.Instance, Backlog: p.ledger.count()}
	switch {
	case p.handingOver(), p.left:
	case p.disk.failure != nil && (p.registry.started || c.FailedOver()):
	case p.o.Copies < 2 && len(c.Holders()) == 0:
	case !p.registry.started && p.stopping: // a start would erase the previous process's graceful stop
	case !p.registry.started:
		next.Kind, next.TakeoverAfter, next.StoredEpoch, next.StoredHolders = replicaset.Start, p.o.TakeoverAfter, c.Epoch, c.Holders()
	case p.stopping:
		if !c.Stopped {
			next.Kind = replicaset.Stop
		}
	case p.o.Copies < 2:
		next.Superseded = p.superseded(p.merged)
		if len(next.Superseded) > 0 {
			next.Kind = replicaset.Retire
		} else if p.renewalDue() {
			next.Kind = replicaset.Degrade
		}
	case p.move.next != nil && !p.move.next.heard.IsZero():
		if !p.move.next.recorded() {
			next.Kind, next.Member = replicaset.Join, p.move.next.holder
		}
	case l != nil && l.phase == synced:
		next.Member, next.Superseded = l.holder, p.superseded(l.covered)
		if c.State != replicaset.InSync || c.Replica != l.holder || len(next.Superseded) > 0 {
			next.Kind = replicaset.Promote
		}
	case l != nil && (!l.recorded() || (c.Joining.ID != "" && c.Joining.ID != l.holder.ID)):
		next.Kind, next.Member = replicaset.Join, l.holder
	case c.State == replicaset.InSync, p.renewalDue(),
		next.Backlog != c.Backlog && len(c.Holders()) > 0 && p.o.Now().Sub(p.registry.reported) >= refreshInterval:
		next.Kind = replicaset.Degrade
	}
	return next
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
	return p.left || !p.registry.starting && (p.registry.config.Stopped || !p.registry.started || p.registryFails())
}

// registryFails reports whether the last request to the registry failed. mu is held.
func (p *Primary) registryFails() bool {
	return p.registry.configErr != nil && !errors.Is(p.registry.configErr, replicaset.ErrConflict)
}

// records reports whether the nsqd with that ID is the replica or the joining replica. mu is held.
func (p *Primary) records(id string) bool {
	return id != "" && (id == p.registry.config.Replica.ID || id == p.registry.config.Joining.ID)
}
