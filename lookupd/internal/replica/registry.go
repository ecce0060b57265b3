package replica

import (
	"context"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// Registry is the API through which sessions and HTTP handlers read and change the replicated
// registry.
type Registry interface {
	// View returns the current local state. It never blocks.
	View() *fsm.View

	// Readable waits briefly, within ctx, until the local state includes every write that this
	// member has acknowledged, and then returns View. It returns ErrNotReady if the member may
	// not serve reads. A member that is still starting returns its stored state together with
	// that error. The state may be incomplete or outdated.
	Readable(ctx context.Context) (*fsm.View, error)

	// Consistent performs a linearizable read: the view includes every write that any member
	// acknowledged before the call. It returns ErrUnavailable without a quorum.
	Consistent(ctx context.Context) (*fsm.View, error)

	// Changed returns a channel that is closed at the first view newer than v.
	Changed(v *fsm.View) <-chan struct{}

	// Freshness returns the current staleness of View.
	Freshness() Freshness

	// Now returns the current time, with a monotonic clock reading.
	Now() time.Time

	// Tombstoned returns the local time, comparable with Now, at which this member applied the
	// tombstones with timestamp at. Wall clock jumps therefore do not affect their lifetime.
	Tombstoned(at time.Time) time.Time

	// Submit queues m for the next batch and returns immediately, even without a leader. The
	// proposal fails when ctx is done. If it has not been sent by then, it is never sent. It fails
	// with ErrOlderMember unless all members support the command set of m; see fsm.CommandSet.
	Submit(ctx context.Context, m *fsmpb.Mutation) *Proposal

	// SubmitFenced is Submit for the write of a client's request, which ends with ctx. m never overrides a change
	// that is submitted to any member after that. It may be applied after mutations that are submitted later, while
	// ctx lasts. A creation must have its own fence; see fsm.Fenced.
	SubmitFenced(ctx context.Context, m *fsmpb.Mutation) *Proposal

	// NewSession returns the id of a new session of this member.
	NewSession() fsm.SessionID
}
