package session

import (
	"errors"
	"fmt"
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// A registration carries a fence, so that it cannot undo a later deletion if it is committed late or
// twice; see fsm.Fenced. The fence comes from the local registry, which may lag, so it can also reject
// a registration that follows the deletion. While the nsqd has no response yet, the deletion is not
// later than the command, and the session proposes it again. After PENDING, the order is unknown,
// and the nsqd must reconnect; see overlay.Session.Rejected.

// errOvertaken closes a connection whose rejected registration cannot be repeated in order.
var errOvertaken = errors.New("a registration conflicted with a deletion, and a later UNREGISTER has overtaken it")

// fenced sets the fence of m, the mutation of a command that has just arrived, and returns m.
func (s *session) fenced(m *fsmpb.Mutation) *fsmpb.Mutation {
	return fsm.Fenced(m, s.reg.View().Fence())
}

// mustReconnect reports whether the registry may lack a registration that the overlay cannot commit.
func (s *session) mustReconnect() bool { return s.tracked != nil && s.tracked.Rejected() }

// rejected reports whether the fence has rejected the registration of resp. It waits for the proposal.
func (resp *response) rejected() bool {
	if resp.proposal == nil || resp.mutation.GetRegister() == nil {
		return false
	}
	result, err := resp.proposal.Wait()
	return err == nil && result == fsm.ResultStale
}

// repeatRejected proposes the registration of unanswered[0] with a current fence until that no longer
// rejects it or the round is out of time. Other rejected registrations of unanswered share the commits.
func (s *session) repeatRejected(unanswered []response) error {
	for !s.round.deferred && unanswered[0].rejected() {
		view, err := s.reg.Consistent(s.round.ctx)
		if err != nil {
			return nil // awaitCommit treats the rejection as a failed commit
		}
		for i := range unanswered {
			resp := &unanswered[i]
			if resp.proposal == nil || !resp.proposal.Settled() || !resp.rejected() {
				continue
			}
			r := resp.mutation.GetRegister()
			if slices.ContainsFunc(unanswered[i:], func(later response) bool { return removes(later.mutation, r) }) {
				return fmt.Errorf("%w: %w", errNotCommitted, errOvertaken)
			}
			resp.mutation = fsm.Fenced(fsm.Register(r.Session, r.Topic, r.Channel), view.Fence())
			resp.proposal = s.submit(s.round.ctx, resp.mutation)
		}
	}
	return nil
}

// removes reports whether m, which may be nil, undoes the registration r.
func removes(m *fsmpb.Mutation, r *fsmpb.Register) bool {
	w := m.GetWithdraw()
	return w.GetTopic() == r.Topic && (w.GetChannel() == "" || w.GetChannel() == r.Channel)
}
