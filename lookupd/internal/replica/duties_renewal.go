package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/peernet"
)

const (
	// renewEvery is the interval between lease renewals. It is also the resolution of the
	// staleness that a follower reports.
	renewEvery   = 100 * time.Millisecond
	renewTimeout = 500 * time.Millisecond
)

// renew renews this member's lease with the current leader until ctx is done. The responses also
// determine the staleness of the local registry.
func (d *duties) renew(ctx context.Context) {
	tick := time.NewTimer(cadence.Until(renewEvery))
	defer tick.Stop()
	var soon <-chan time.Time // an additional renewal before the next tick
	for {
		select {
		case <-tick.C:
			tick.Reset(cadence.Until(renewEvery))
		case <-soon:
		case <-d.quorum.leading.wait(): // a new leader gets its first renewal immediately
		case <-ctx.Done():
			return
		}

		// A renewal needs another member as the leader. The leader renews its own lease in dueDecisions. A stopping
		// member must not renew, because the leader would reclaim the sessions that Member.Leave has orphaned.
		addr, leader := d.quorum.raft.LeaderWithID()
		follows := leader != "" && leader != d.quorum.self
		if !follows || d.quorum.stopping.Load() {
			continue
		}
		d.renewWith(ctx, leader, addr)

		// A starting member delays its readiness until the cluster has settled, which means that the members have
		// committed the registrations that they accepted without a quorum. renewWith sets settling.index when the
		// leader reports a settled cluster. Until then, this member renews more often, to become ready sooner. A node
		// outside Raft's configuration keeps the normal interval, because it cannot catch up anyway.
		awaitsSettling := !d.reads.ready.Load() && d.reads.settling.index.Load() == nil
		if awaitsSettling && d.quorum.isMember() {
			soon = time.After(renewEvery / 4)
		}
	}
}

// renewWith sends one renewal to the leader id, and records the state of the cluster from its response. A
// failure needs no retry, because the next renewal follows within renewEvery.
func (d *duties) renewWith(ctx context.Context, id raft.ServerID, addr raft.ServerAddress) {
	client, err := d.quorum.peers.Client(id, addr)
	if err != nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, max(renewTimeout, d.quorum.contactTimeout()))
	defer cancel()
	v := d.local.view()
	// The time is taken before the request, so that the staleness derived from it is never understated.
	asked := time.Now()
	_, write := d.succession.writeLatency()
	set, sets := d.commandSets.snapshot(d.quorum.self)
	resp, err := client.Renew(ctx, &peerpb.RenewRequest{
		Server: string(d.quorum.self), CommandSet: set, CommandSets: sets,
		Node:        d.quorum.node,
		Epoch:       d.proposer.epoch(),
		Applied:     v.Index(),
		Hash:        v.Hash(),
		Waits:       d.graceTimers.snapshot(asked),
		LogWrite:    int64(write),
		Uncommitted: d.uncommitted(),
	})
	switch {
	case err == nil:
	case errors.Is(fromStatus(err), errDiverged):
		d.verifyDivergence(ctx, v.Index())
		return
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		d.quorum.peers.Reset(id)
		return
	default:
		return
	}

	d.liveVoters.Store(resp.Live)
	d.graceTimers.replace(resp.Waits, time.Now())
	d.commandSets.replace(resp)
	d.commandSets.announce(d.quorum.self, d.quorum.servers())
	d.elections.merge(resp.Elections)
	d.reads.recordRenewal(asked, resp.Applied, time.Duration(resp.Age))
	if !resp.Unsettled {
		d.reads.settling.reached(resp.Applied)
	}
}

// handleRenewal handles a lease renewal on the leader. It records the sender's state and returns the
// state of the cluster.
func (d *duties) handleRenewal(ctx context.Context, req *peerpb.RenewRequest) (*peerpb.RenewResponse, error) {
	t := d.term.Load()
	now := time.Now()
	age, leads := d.reads.leadershipAge(now)
	if t == nil || !leads {
		return nil, ErrNotLeader
	}
	// The port accepts the connection of a member that is too old until it has dialled that member. Its command set
	// must not enter the table, where it would block the mutations of all members.
	if req.CommandSet < d.commandSets.oldest {
		return nil, fmt.Errorf("%w: member %s is %w", ErrRejected, req.Node, peernet.ErrTooOld)
	}
	t.leases.renewed(incarnation{req.Node, req.Epoch})
	d.succession.recordWriteLatency(req.Node, time.Duration(req.LogWrite))
	d.recordWriteLatency(raft.ServerID(req.Server), time.Duration(req.LogWrite))
	err := d.comparison.checkRenewal(req)
	if err == nil {
		err = d.compareLength(ctx, req.Applied)
	}
	if err != nil {
		return nil, err
	}
	d.graceTimers.merge(req.Waits, now)
	members := d.quorum.servers()
	d.commandSets.recordRenewal(req, members)
	d.commandSets.announce(d.quorum.self, members)
	_, sets := d.commandSets.snapshot(d.quorum.self)
	d.reads.settling.report(t.number, req.Node, req.Uncommitted)
	unsettled := d.uncommitted() || !d.reads.othersSettled() // before Applied is read
	return &peerpb.RenewResponse{
		Applied: d.local.view().Index(), Age: int64(age), Live: uint32(d.quorum.dependableVoters()), Waits: d.graceTimers.snapshot(now),
		CommandSet: d.commandSet(), CommandSets: sets, Unsettled: unsettled, Elections: d.elections.ages(),
	}, nil
}

// commandSet returns the newest command set that every member supports.
func (d *duties) commandSet() uint32 {
	return d.commandSets.supportedByAll(d.quorum.self, d.quorum.servers())
}

// verifyDivergence checks both causes of errDiverged, which the leader has returned for a renewal with the
// index applied.
func (d *duties) verifyDivergence(ctx context.Context, applied uint64) {
	d.comparison.request()
	committed, err := d.reads.readIndexOnce(ctx)
	if err == nil && applied > committed {
		d.fatal(fmt.Errorf("the entries that this member has applied up to index %d differ from the cluster's: %s; %s",
			applied, oldCopyCause, divergedAdvice))
	}
}

// compareLength returns errDiverged if another member has applied more entries than the cluster
// has committed. This happens when the others were restored from older copies of their data
// directories. The hashes cannot show it until the cluster reaches that index again.
func (d *duties) compareLength(ctx context.Context, applied uint64) error {
	if applied <= d.quorum.raft.LastIndex() {
		return nil
	}
	// This member may be a deposed leader that is behind.
	committed, err := d.reads.sharedConfirm(ctx)
	if err == nil && applied > committed {
		err = errDiverged
	}
	return err
}
