package lookupd

import (
	"context"
	"errors"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/replica"
)

// sweepInterval is the time between two searches for expired records.
const sweepInterval = time.Hour

// maintenance is the state of v1.maintainRecords.
type maintenance struct {
	journal   uint64 // the audit log needs no work up to this index
	typed     bool   // whether all members supported incidents at that index
	sweeper   presence.Sweeper
	channels  channelSweeper
	lastSweep time.Time
}

// maintainRecords imports absences and losses from the audit log, renews the entries that still
// hold state, and removes expired records and channels. Every member does this, and repeats have no
// effect.
func (v *v1) maintainRecords(ctx context.Context) {
	m, view, now := &v.maintenance, v.reg.View(), time.Now()
	typed := v.reg.CommandSet() >= replicationCommandSet
	if view.JournalChanged() != m.journal || typed != m.typed {
		var mutations []*fsmpb.Mutation
		if u := presence.Import(view, now); typed && u != nil {
			mutations = append(mutations, fsm.UpdateIncidents(u))
		} else {
			mutations = presence.Renewals(view, now)
		}
		if v.commitBackground(ctx, mutations) && (!typed || len(mutations) == 0) {
			m.journal, m.typed = view.JournalChanged(), typed
		}
	}
	if typed && now.Sub(m.lastSweep) >= sweepInterval {
		m.lastSweep = now
		v.commitBackground(ctx, m.sweeper.Sweep(view, now))
		v.expireChannels(ctx, view, now)
	}
}

// commitBackground commits the mutations. It returns false if they should be tried again.
func (v *v1) commitBackground(ctx context.Context, mutations []*fsmpb.Mutation) bool {
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	var proposals []*replica.Proposal
	for _, m := range mutations {
		proposals = append(proposals, v.reg.Submit(ctx, m))
	}
	for _, p := range proposals {
		if _, err := p.Wait(); err != nil && !errors.Is(err, replica.ErrRejected) {
			return false
		}
	}
	return true
}
