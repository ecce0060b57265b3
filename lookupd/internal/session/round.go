package session

import (
	"context"
	"fmt"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/replica"
)

// This file decides whether a command is answered with OK, with PENDING or by closing the connection.
//
// Upstream nsqd disconnects if a response takes 1 s, but a commit can take as long as an outage of the quorum.
// A mutation therefore gets replica.RegisterTimeout to commit. After that, it is deferred: the overlay serves it
// to readers and commits it later, and the nsqd receives PENDING.
//
// The mutations of a session must take effect in order, or an old REGISTER could undo an UNREGISTER. Once a
// mutation is deferred, all later ones are therefore deferred too, until the overlay has committed them.

var pendingText = []byte(wire.Pending)

// A round is the state of the commands that arrived together. They share one deadline,
// replica.RegisterTimeout, which starts with the first command that needs the cluster.
type round struct {
	ctx      context.Context // nil until the deadline starts
	cancel   context.CancelFunc
	deferred bool // the remaining mutations go to the overlay, to keep their order
}

// beginRound starts the deadline, unless it is running. The round is deferred from its start if the member has
// no leader, or if the overlay still has earlier mutations of the session.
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

// propose returns the response that waits for m. It submits m unless the round is deferred.
func (s *session) propose(m *fsmpb.Mutation) response {
	s.beginRound()
	if s.round.deferred {
		return response{mutation: m}
	}
	return response{mutation: m, proposal: s.submit(s.round.ctx, m)}
}

// submit proposes m directly. The overlay records the proposal, so that it can restore a lost session.
func (s *session) submit(ctx context.Context, m *fsmpb.Mutation) *replica.Proposal {
	if s.tracked == nil {
		return s.reg.Submit(ctx, m)
	}
	return s.sessions.Overlay().Submit(ctx, m)
}

// unchanged reports whether a command certainly changes nothing, so that it needs no log entry. changes reports
// whether the command would change a given view. After an error, the connection must close.
//
// The result false is always safe, because the caller then proposes the command. The result true requires a
// linearizable read, because the local registry may lack a DeleteTopic that another member has acknowledged. That
// read is cheaper than a log entry. unchanged waits for the read, because later commands must not overtake this one.
func (s *session) unchanged(changes func(*fsm.View) bool) (bool, error) {
	// No view shows the session's uncommitted mutations. There may be some if an earlier command of this round has
	// started the deadline, or if the session uses the overlay.
	mayHaveUncommitted := s.round.ctx != nil || s.deferring()
	if mayHaveUncommitted || changes(s.reg.View()) {
		return false, nil
	}
	s.beginRound()
	if s.round.deferred { // the overlay has come into use since the check above
		return false, nil
	}
	v, err := s.reg.Consistent(s.round.ctx)
	if err != nil {
		if s.tracked == nil { // there is no overlay to accept the command
			return false, fmt.Errorf("%w: check a repeated command: %w", errNotCommitted, err)
		}
		s.round.deferred = true // without a quorum, a proposal would fail too, so the command goes to the overlay
		return false, nil
	}
	if v.Session(s.id) == nil { // the registry has dropped the session
		if !s.restorable() {
			return false, errSessionEnded // the nsqd must reconnect and register again
		}
		return false, nil // until the overlay reopens the session, v lacks its registrations and proves nothing
	}
	if changes(v) {
		return false, nil
	}
	s.resetRound() // no mutation is in flight, so the next command may be checked in the same way
	return true, nil
}

// awaitCommit waits for the commit that resp depends on, and reports whether the command may be answered with OK. If
// the result is false without an error, the overlay has the mutation, and the command is answered with PENDING. After
// an error, the connection must close.
//
// resp must have a proposal, a mutation or both. The response to BYE has only a proposal. It cannot be deferred, so
// deferToOverlay returns an error if that proposal fails.
func (s *session) awaitCommit(resp response) (committed bool, err error) {
	var result fsm.Result
	err = replica.ErrUnavailable // the outcome of a mutation that a deferred round has not submitted
	if resp.proposal != nil {
		result, err = resp.proposal.Wait()
	}
	if resp.rejected() {
		// The fence has rejected the registration, and repeatRejected could not propose it again in this round. The
		// rejection may be due only to the lag of the local registry; see fences.go. The registration therefore counts
		// as not committed, and goes to the overlay if it can. It keeps its fence there, so it cannot undo a deletion.
		result, err = 0, replica.ErrUnavailable
	}
	if resp.counted {
		s.metrics.CountRegistration(result, err)
	}

	dropped := result == fsm.ResultNoSession // the registry has dropped the session
	if dropped && !s.restorable() {
		return false, errSessionEnded // the nsqd must reconnect and register again
	}
	if err != nil || dropped { // the mutation is not known to have taken effect
		return false, s.deferToOverlay(resp, err)
	}
	if s.round.deferred && resp.mutation != nil {
		// The mutation was applied, but the overlay has yet to commit an earlier mutation of the session. The overlay
		// must repeat this mutation afterwards, so that the two take effect in order.
		return false, s.deferToOverlay(resp, nil)
	}
	return true, nil
}

// deferToOverlay passes the mutation of resp to the overlay, and marks the round as deferred. cause is the error that
// has prevented the commit, if any. If the mutation cannot be deferred, the result matches errNotCommitted.
func (s *session) deferToOverlay(resp response, cause error) error {
	// Without an overlay, s.tracked is nil. Some responses, such as the response to BYE, have no mutation to defer. A
	// member that is stopping (s.sessions.left) is about to lose its overlay, which is only in memory.
	if s.tracked == nil || resp.mutation == nil || s.sessions.left() {
		if cause == nil {
			return errNotCommitted
		}
		return fmt.Errorf("%w: %w", errNotCommitted, cause)
	}
	s.round.deferred = true
	if err := s.tracked.Defer(resp.mutation, resp.proposal); err != nil {
		return fmt.Errorf("%w: %w", errNotCommitted, err)
	}
	return nil
}

// pendingResponse returns the text for a response whose mutation is in the overlay.
func (s *session) pendingResponse(resp response) []byte {
	if resp.identify {
		return fmt.Appendf(nil, `%s,"pending":true}`, resp.text[:len(resp.text)-1])
	}
	return pendingText
}

// announceBeforeClose answers an IDENTIFY that was neither committed nor deferred. The nsqd needs
// the HTTP address in the response to ask for the channels of a new topic.
func (s *session) announceBeforeClose() {
	response := fmt.Appendf(nil, `%s,"pending":true,"closing":true}`, s.identifyResponse[:len(s.identifyResponse)-1])
	wire.WriteFrame(s.w, response) // Flush returns the error
	s.w.Flush()                    // the connection closes next
}

// background submits or defers a mutation that no response waits for. The proposal of a deferred mutation is
// resolved at once.
func (s *session) background(m *fsmpb.Mutation) *replica.Proposal {
	if !s.deferring() {
		return s.submit(s.ctx, m)
	}
	p := replica.NewProposal(s.ctx, m)
	p.Resolve(fsm.ResultOK, s.tracked.Defer(m, nil))
	return p
}

// deferring reports whether the session's mutations currently go to the overlay.
func (s *session) deferring() bool { return s.tracked != nil && s.tracked.Deferring() }

// restorable reports whether the overlay reopens the session if the registry has dropped it.
func (s *session) restorable() bool { return s.tracked != nil && s.tracked.Restorable() }
