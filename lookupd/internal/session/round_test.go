package session

import (
	"errors"
	"strings"
	"testing"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/replica"
)

func TestAppliedCommandThatCannotFollowADeferredOneClosesWithAReadableError(t *testing.T) {
	m := new(fsmpb.Mutation)
	proposal := replica.NewProposal(t.Context(), m)
	proposal.Resolve(fsm.ResultOK, nil)
	s := new(session)
	s.round.deferred = true

	_, err := s.awaitCommit(response{mutation: m, proposal: proposal})
	if !errors.Is(err, errNotCommitted) || strings.Contains(err.Error(), "nil") {
		t.Errorf("awaitCommit returned %q, want %q without a missing cause", err, errNotCommitted)
	}
}
