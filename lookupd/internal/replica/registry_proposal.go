package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// Errors of proposals and reads.
var (
	// ErrUnavailable means that the mutation was not committed and never will be, because there
	// was no leader, quorum or queue space in time. The caller may retry later.
	ErrUnavailable = errors.New("no leader is available to commit the change")
	// ErrOlderMember is the ErrUnavailable of a mutation that a member may be unable to apply.
	ErrOlderMember = fmt.Errorf("%w: not all members are known to support this change, and an older member would exit on it",
		ErrUnavailable)
	// ErrUnknown means that the mutation may have been committed, or may still be.
	ErrUnknown = errors.New("outcome unknown")
	// ErrNotReady means that this member has not caught up with the cluster since it started.
	ErrNotReady = errors.New("not ready")
	// ErrNeverReady is the ErrNotReady of a member that has waited --serve-stale-after for a leader,
	// and has never caught up. Its stored registry is empty or incomplete.
	ErrNeverReady = fmt.Errorf("%w: this member has never caught up with a cluster", ErrNotReady)
)

// RegisterTimeout limits the commit of one IDENTIFY, REGISTER or UNREGISTER, from the time it was
// read. An upstream nsqd disconnects after 1 s without a response, ignores error responses, and
// recovers only by reconnecting. So before that second is over, the member responds with PENDING
// or closes the connection.
const RegisterTimeout = 800 * time.Millisecond

// Freshness describes how stale a member's registry may be.
type Freshness struct {
	LeaderKnown bool
	// LastContact is the time since the last contact with the leader. It is 0 on the leader, and
	// negative if there has been none.
	LastContact time.Duration
	// Stale is an upper bound: the view includes every write acknowledged more than Stale ago. It
	// is negative if no bound is known, because there has been no leader since startup.
	Stale time.Duration
}

// A Proposal is a submitted mutation and its eventual result.
type Proposal struct {
	// Read-only once submitted.
	mutation *fsmpb.Mutation
	ctx      context.Context
	fenced   bool // the leader checks it for conflicts; see fencedLog

	state atomic.Int32 // proposalQueued, Sent or Abandoned

	done   chan struct{} // closed once result, index and err are set
	result fsm.Result
	index  uint64
	err    error
}

// NewProposal returns a proposal of m, which is abandoned when ctx is done.
func NewProposal(ctx context.Context, m *fsmpb.Mutation) *Proposal {
	return &Proposal{mutation: m, ctx: ctx, done: make(chan struct{})}
}

// Take marks the proposal as sent and returns true. If its context is done, Take returns false
// and the proposal must not be sent.
func (p *Proposal) Take() bool {
	if p.ctx.Err() != nil {
		p.state.CompareAndSwap(proposalQueued, proposalAbandoned)
	}
	return p.state.CompareAndSwap(proposalQueued, proposalSent)
}

// Resolve sets the outcome. The code that dequeued the proposal must call it exactly once.
func (p *Proposal) Resolve(result fsm.Result, err error) {
	p.result, p.err = result, err
	close(p.done)
}

// Wait blocks until the proposal has an outcome or its context is done. In the second case the
// error is ErrUnavailable if the proposal was never sent, which also prevents sending it, and
// otherwise ErrUnknown.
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

// Failed reports whether p was resolved with an error, so that it is either not committed or its
// outcome is unknown. Submitting the mutation again is harmless.
func (p *Proposal) Failed() bool { return p.Settled() && p.err != nil }

// Index returns the log index at which p was committed. It is 0 while p has no outcome, and if p has failed.
func (p *Proposal) Index() uint64 {
	if !p.Settled() {
		return 0
	}
	return p.index
}

// Settled reports whether p has an outcome. It does not block.
func (p *Proposal) Settled() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}
