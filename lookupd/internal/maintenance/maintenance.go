// Package maintenance does the periodic work on the registry's records. It imports absences and losses from the audit
// log, renews the audit log entries that still hold state, removes expired records and channels, and runs the checks
// of idle channels. Every member does this work, and repeated mutations have no effect.
//
// The comments use these terms:
//
//   - A member is one nsqlookupd. A view is an immutable copy of the registry at one log index.
//   - A command set is a numbered version of the mutations. CommandSet returns the newest one that all members
//     support.
//   - An absence records that an nsqd has disconnected and may have left messages behind. A loss records that an nsqd
//     has lost messages. The registry stores both as typed incidents. Older members and nsqadmin write them to the
//     audit log instead.
//   - The audit log, or journal, evicts its oldest entries. To renew an entry is to append it again.
//   - A max-idle is the time without a consumer after which a queue policy deletes a channel.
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
	"nsqraft/lookupd/internal/replica"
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

	typed := w.reg.CommandSet() >= commandset.Replication // all members can store incidents
	w.preserveAuditState(ctx, view, now, typed)

	// The life cycle of names is the set of rules by which unused channels expire. The registry enables it at its
	// first use. Abandonment is a later revision of those rules. A cluster that enabled the life cycle under an older
	// version gets that revision here, once all members support it. Other clusters get both together.
	hasOldExpiryRule := view.LifeCycleEnabled() && !view.AbandonmentEnabled()
	if hasOldExpiryRule && w.reg.CommandSet() >= commandset.Abandonment {
		w.commit(ctx, []*fsmpb.Mutation{fsm.EnableAbandonment()}) // the next step repeats a failed one
	}

	// A sweep removes the expired replication records, incidents and channels. It waits until all members support
	// typed incidents, because an older member could not apply the removals. A failed removal is left to a later sweep.
	if typed && now.Sub(w.lastSweep) >= SweepInterval {
		w.lastSweep = now
		w.commit(ctx, w.sweeper.Sweep(view, now))
		w.expireChannels(ctx, view, now)
	}
	w.checkIdleChannels(ctx)
}

// preserveAuditState protects the state in the audit log, such as the absence of an nsqd, from eviction. It either
// imports entries as incidents, or renews the entries that are about to be evicted. typed is true if all members can
// store incidents, which an import requires.
func (w *Worker) preserveAuditState(ctx context.Context, view *fsm.View, now time.Time, typed bool) {
	if view.JournalChanged() == w.journal && typed == w.typed {
		return // nothing has changed since the work was last completed
	}

	var mutations []*fsmpb.Mutation
	if u := presence.Import(view, now); typed && u != nil {
		mutations = append(mutations, fsm.UpdateIncidents(u))
	} else {
		mutations = presence.Renewals(view, now)
	}
	if !w.commit(ctx, mutations) {
		return // the next step tries again
	}
	if typed && len(mutations) > 0 {
		// The commit may have been an import, after which renewals may still be due. An import does not change the audit
		// log, so the next step would skip those renewals if the work were marked as complete.
		return
	}
	w.journal = view.JournalChanged()
	w.typed = typed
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
