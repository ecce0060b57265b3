// Package maintenance does the periodic work on the registry's records. It imports absences and losses from the audit
// log, removes expired records and channels, and runs the checks of idle channels. Every member does this work, and
// repeated mutations have no effect.
//
// The comments use these terms:
//
//   - A member is one nsqlookupd. A view is an immutable copy of the registry at one log index.
//   - An absence records that an nsqd has disconnected and may have left messages behind. A loss records that an nsqd
//     has lost messages. The registry stores both as typed incidents. nsqadmin writes them to the audit log, or
//     journal, which evicts its oldest entries.
//   - A max-idle is the time without a consumer after which a queue policy deletes a channel.
package maintenance

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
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

	w.importIncidents(ctx, view, now)

	// A sweep removes the expired replication records, incidents and channels. A failed removal is left to a later sweep.
	if now.Sub(w.lastSweep) >= SweepInterval {
		w.lastSweep = now
		w.commit(ctx, w.sweeper.Sweep(view, now))
		w.expireChannels(ctx, view, now)
	}
	w.checkIdleChannels(ctx)
}

// importIncidents converts the absences and losses in the audit log to incidents, before the log evicts them.
func (w *Worker) importIncidents(ctx context.Context, view *fsm.View, now time.Time) {
	if view.JournalChanged() == w.journal {
		return
	}
	if u := presence.Import(view, now); u != nil {
		// The next step checks the result, because an import has no effect if another member's import precedes it.
		w.commit(ctx, []*fsmpb.Mutation{fsm.UpdateIncidents(u)})
		return
	}
	w.journal = view.JournalChanged()
}

// commit submits the mutations and waits for their results. A later step repeats the work of those that fail.
func (w *Worker) commit(ctx context.Context, mutations []*fsmpb.Mutation) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	var proposals []*replica.Proposal
	for _, m := range mutations {
		proposals = append(proposals, w.reg.Submit(ctx, m))
	}
	for _, p := range proposals {
		p.Wait() // a later step repeats a mutation that has failed
	}
}
