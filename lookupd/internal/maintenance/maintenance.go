// Package maintenance does the periodic work on the registry's records. It imports absences and losses
// from the audit log, renews the audit log entries that still hold state, and removes expired records
// and channels, and runs the checks of idle channels. Every member does this work, and repeated
// mutations have no effect.
package maintenance

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/commandset"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/replica"
)

const (
	// SweepInterval is the time between two searches for expired records.
	SweepInterval = time.Hour
	// commitTimeout is how long a group of mutations may wait for a leader.
	commitTimeout = 10 * time.Second
)

// A Worker maintains the records on behalf of one member. It is not safe for concurrent use.
type Worker struct {
	reg    replica.Registry
	logger hclog.Logger

	journal   uint64 // the audit log needs no work up to this index
	typed     bool   // whether all members supported incidents at that index
	sweeper   presence.Sweeper
	channels  channelSweeper
	idle      idleTracker
	lastSweep time.Time
}

// NewWorker returns a Worker that commits to reg.
func NewWorker(reg replica.Registry, logger hclog.Logger) *Worker {
	return &Worker{reg: reg, logger: logger}
}

// Step does the work that is due and waits for its commits. Call it about once per second while there
// is a leader.
func (w *Worker) Step(ctx context.Context) {
	view, now := w.reg.View(), time.Now()

	// The audit log evicts old entries, so the absences and losses in it must be preserved. They are imported as typed
	// incidents if all members support those. The entries that still hold state after that are renewed.
	typed := w.reg.CommandSet() >= commandset.Replication
	if view.JournalChanged() != w.journal || typed != w.typed {
		var mutations []*fsmpb.Mutation
		if u := presence.Import(view, now); typed && u != nil {
			mutations = append(mutations, fsm.UpdateIncidents(u))
		} else {
			mutations = presence.Renewals(view, now)
		}
		// An import does not change the audit log, but renewals may still be due after it. With incidents, the work is
		// therefore done only when a step finds nothing to commit.
		needsAnotherStep := typed && len(mutations) > 0
		if w.commit(ctx, mutations) && !needsAnotherStep {
			w.journal = view.JournalChanged()
			w.typed = typed
		}
	}

	// A cluster that enabled the life cycle of names under an older version gets the current expiry rule as soon as
	// all members support it. Other clusters get it with the life cycle; see commandset.Submit.
	hasOldExpiryRule := view.LifeCycleEnabled() && !view.AbandonmentEnabled()
	if hasOldExpiryRule && w.reg.CommandSet() >= commandset.Abandonment {
		w.commit(ctx, []*fsmpb.Mutation{fsm.EnableAbandonment()}) // the next step repeats a failed one
	}

	if typed && now.Sub(w.lastSweep) >= SweepInterval { // an older member could not apply the removals
		w.lastSweep = now
		w.commit(ctx, w.sweeper.Sweep(view, now))
		w.expireChannels(ctx, view, now)
	}
	w.checkIdleChannels(ctx)
}

// commit commits the mutations. It returns false if they should be tried again.
func (w *Worker) commit(ctx context.Context, mutations []*fsmpb.Mutation) bool {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	var proposals []*replica.Proposal
	for _, m := range mutations {
		proposals = append(proposals, w.reg.Submit(ctx, m))
	}
	for _, p := range proposals {
		if _, err := p.Wait(); err != nil && !errors.Is(err, replica.ErrRejected) {
			return false
		}
	}
	return true
}
