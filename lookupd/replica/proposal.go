package replica

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// What can become of a proposal besides its result.
var (
	// ErrUnavailable: it was certainly not committed and never will be; there
	// was no leader, no quorum or no room in time. Worth a retry later.
	ErrUnavailable = errors.New("no leader is available to commit the change")
	// ErrUnknown: it may or may not have been, or yet be, committed.
	ErrUnknown = errors.New("outcome unknown")
	// ErrNotReady: this member has not caught up with the cluster since its start.
	ErrNotReady = errors.New("not ready")
)

// RegisterTimeout bounds one IDENTIFY, REGISTER or UNREGISTER from the
// moment it was read. A stock nsqd gives up on the connection after 1 s
// without an answer, ignores what an error answer says, and heals only by
// reconnecting: so no answer at all, and sooner than it gives up.
const RegisterTimeout = 800 * time.Millisecond

// Freshness says how old what a member serves may be.
type Freshness struct {
	LeaderKnown bool
	// LastContact: since the leader was heard; 0 on the leader; negative: never.
	LastContact time.Duration
	// Stale: everything acknowledged before now minus Stale is in the view.
	// Never less than the truth; negative: unbounded (no leader since start).
	Stale time.Duration
}

// A Proposal is a mutation on its way through the log.
type Proposal struct {
	// Read-only after NewProposal.
	mutation *fsmpb.Mutation
	ctx      context.Context

	state atomic.Int32 // proposalQueued, Sent or Abandoned

	done   chan struct{} // closed once result and err are set
	result fsm.Result
	err    error
}

// NewProposal returns a proposal of m, which is given up when ctx ends.
func NewProposal(ctx context.Context, m *fsmpb.Mutation) *Proposal {
	return &Proposal{mutation: m, ctx: ctx, done: make(chan struct{})}
}

// Take marks the proposal as one that a leader may have, unless its context has ended: then
// it is never sent.
func (p *Proposal) Take() bool {
	if p.ctx.Err() != nil {
		p.state.CompareAndSwap(proposalQueued, proposalAbandoned)
	}
	return p.state.CompareAndSwap(proposalQueued, proposalSent)
}

// Resolve is called once, by whoever took the proposal from the queue.
func (p *Proposal) Resolve(result fsm.Result, err error) {
	p.result, p.err = result, err
	close(p.done)
}

// Wait returns the outcome. If the proposal's context ends first, the error is
// ErrUnavailable when no leader has seen it, and none will; else ErrUnknown.
func (p *Proposal) Wait() (fsm.Result, error) {
	select {
	case <-p.done:
		return p.result, p.err
	case <-p.ctx.Done():
	}
	select {
	case <-p.done:
		return p.result, p.err
	default:
	}
	if p.state.CompareAndSwap(proposalQueued, proposalAbandoned) {
		return 0, ErrUnavailable
	}
	if p.state.Load() == proposalAbandoned {
		return 0, ErrUnavailable
	}
	return 0, ErrUnknown
}

// Failed reports whether p is certain not to have been committed, or not known to be:
// submitting the same again does no harm.
func (p *Proposal) Failed() bool { return p.Settled() && p.err != nil }

// Settled reports whether the outcome is there.
func (p *Proposal) Settled() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}
