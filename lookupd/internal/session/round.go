package session

import (
	"context"
	"fmt"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/commandset"
	"nsqraft/lookupd/replica"
)

var pendingText = []byte(wire.Pending)

// A round is the state of the commands that arrived together. They share one deadline,
// replica.RegisterTimeout, which starts with the first command that needs the cluster.
type round struct {
	ctx      context.Context // nil until the deadline starts
	cancel   context.CancelFunc
	deferred bool // the remaining mutations go to the overlay, to keep their order
}

func (s *session) beginRound() {
	if s.round.ctx == nil {
		s.round.ctx, s.round.cancel = context.WithTimeout(context.Background(), replica.RegisterTimeout)
		s.round.deferred = s.tracked != nil && !s.tracked.Direct(s.round.ctx)
	}
}

func (s *session) resetRound() {
	if s.round.ctx != nil {
		s.round.cancel()
		s.round = round{}
	}
}

// propose returns the answer that waits for m. It submits m unless the round is deferred.
func (s *session) propose(m *fsmpb.Mutation) response {
	s.beginRound()
	if s.round.deferred {
		return response{mutation: m}
	}
	return response{mutation: m, proposal: commandset.Submit(s.round.ctx, s.reg, m)}
}

// unchanged reports whether a command would change nothing, so that it needs no log entry.
//
// The local registry can only rule that out. It may lack a mutation that the session has in
// flight, or a DeleteTopic that another member has acknowledged. A linearizable read confirms
// the result, and is cheaper than an entry. The read is synchronous, because later commands
// must not overtake this one.
func (s *session) unchanged(changes func(*fsm.View) bool) (bool, error) {
	if s.round.ctx != nil || s.deferring() || changes(s.reg.View()) {
		return false, nil
	}
	s.beginRound()
	if s.round.deferred {
		return false, nil
	}
	v, err := s.reg.Consistent(s.round.ctx)
	switch {
	case err != nil && s.tracked == nil:
		return false, fmt.Errorf("%w: check a repeated command: %w", errNotCommitted, err)
	case err != nil:
		s.round.deferred = true
	case v.Session(s.id) == nil && !s.restorable():
		return false, errSessionEnded
	case v.Session(s.id) != nil && !changes(v):
		s.resetRound()
		return true, nil
	}
	return false, nil
}

// awaitCommit waits for the commit that resp depends on. If the commit fails or is late, it hands
// the mutation to the overlay and returns false. After an error the connection must close.
func (s *session) awaitCommit(resp response) (committed bool, err error) {
	result, err := fsm.Result(0), replica.ErrUnavailable
	if resp.proposal != nil {
		result, err = resp.proposal.Wait()
	}
	if resp.rejected() {
		result, err = 0, replica.ErrUnavailable // repeatRejected ran out of time
	}
	if resp.counted {
		s.metrics.CountRegistration(result, err)
	}
	switch {
	case result == fsm.ResultNoSession && !s.restorable():
		return false, errSessionEnded
	case err == nil && result != fsm.ResultNoSession && (!s.round.deferred || resp.mutation == nil):
		return true, nil
	case s.tracked == nil || resp.mutation == nil || s.sessions.left():
		return false, fmt.Errorf("%w: %w", errNotCommitted, err)
	}
	s.round.deferred = true
	if err := s.tracked.Defer(resp.mutation, resp.proposal); err != nil {
		return false, fmt.Errorf("%w: %w", errNotCommitted, err)
	}
	return false, nil
}

// pendingResponse returns the text for an answer whose mutation is in the overlay.
func (s *session) pendingResponse(resp response) []byte {
	if resp.identify {
		return fmt.Appendf(nil, `%s,"pending":true}`, resp.text[:len(resp.text)-1])
	}
	s.gotPending = true
	return pendingText
}

// announceBeforeClose answers an IDENTIFY that was neither committed nor deferred. The nsqd needs
// the HTTP address in the response to ask for the channels of a new topic.
func (s *session) announceBeforeClose() {
	response := fmt.Appendf(nil, `%s,"pending":true,"closing":true}`, s.identifyResponse[:len(s.identifyResponse)-1])
	wire.WriteFrame(s.w, response) // Flush returns the error
	s.w.Flush()                    // the connection closes next
}

// background commits a mutation that no answer waits for.
func (s *session) background(m *fsmpb.Mutation) *replica.Proposal {
	if !s.deferring() {
		return s.reg.Submit(s.ctx, m)
	}
	p := replica.NewProposal(s.ctx, m)
	p.Resolve(fsm.ResultOK, s.tracked.Defer(m, nil))
	return p
}

// deferring reports whether the session's mutations currently go to the overlay.
func (s *session) deferring() bool { return s.tracked != nil && s.tracked.Deferring() }

// restorable reports whether the overlay reopens the session if the registry has dropped it.
func (s *session) restorable() bool { return s.tracked != nil && s.tracked.Restorable() }
