package api

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/presence"
)

// maxIdleAnswer is the maximum size of a policy.IdleAnswer in bytes.
const maxIdleAnswer = 32 << 10

var (
	errInvalidIdleAnswer = httpapi.NewError(http.StatusBadRequest,
		"INVALID_REQUEST: the answer needs an instance, and as many waits as message counts")
	// The status makes the nsqd ask its next nsqlookupd.
	errOtherCluster = httpapi.NewError(http.StatusServiceUnavailable, "OTHER_CLUSTER: the nsqd enforces the policies of another cluster")
)

// answerIdleCheck serves POST /policy/idle. It records a policy.IdleAnswer, and returns the latest policy.IdleCheck.
//
// A policy's max-idle deletes a channel that has had no consumer for that time. Before the deletion, a member starts
// a check, which lists such channels in the registry; see package maintenance. Each nsqd answers with two values for
// each channel: the idle time that the channel still lacks there (its wait), and its message count.
//
// answer.Check is the log index of the check that the nsqd answers. If answer.Check is 0, the nsqd only polls for an
// open check, and the local registry serves the request. An nsqd deletes a channel only after a check that it has
// answered, so only an answer needs a linearizable read.
func (s *Server) answerIdleCheck(r *http.Request) (any, error) {
	var answer policy.IdleAnswer
	if err := json.NewDecoder(io.LimitReader(r.Body, maxIdleAnswer)).Decode(&answer); err != nil {
		return nil, httpapi.NewError(http.StatusBadRequest, fmt.Sprintf("INVALID_REQUEST: decode the answer: %v", err))
	}
	validInstance := answer.Instance != "" && len(answer.Instance) <= presence.MaxField // the ID of the nsqd process
	switch {
	case !validInstance || len(answer.Waits) != len(answer.Messages): // the FSM would reject the mutation
		return nil, errInvalidIdleAnswer
	case answer.Cluster != s.member.ClusterID(): // the nsqd has measured by another cluster's policies
		return nil, errOtherCluster
	case answer.Check == 0 && !s.reg.Freshness().LeaderKnown:
		// Without a leader, this member may lack a newer check. Status 503 makes the nsqd ask another member.
		return nil, errNoLeader
	case answer.Check == 0:
		return idleCheckFor(s.reg.View(), answer), nil
	}
	if err := s.awaitConsistent(r.Context()); err != nil {
		return nil, err
	}
	view := s.reg.View()
	// m is nil if the answer cannot change the outcome, for example because the answer is repeated.
	if m := idleAnswerMutation(view.IdleCheck(), answer); m != nil {
		if _, err := s.commit(r, m); err != nil {
			return nil, err
		}
	}
	// view precedes the commit of m. That is harmless, because the response omits the recorded answers.
	return idleCheckFor(view, answer), nil
}

// idleAnswerMutation returns the mutation that records the answer, or nil if that would not change the
// outcome of c.
func idleAnswerMutation(c *fsmpb.IdleCheck, answer policy.IdleAnswer) *fsmpb.Mutation {
	if c.GetIndex() != answer.Check || c.Finished || len(c.Channels) != len(answer.Waits) {
		return nil
	}
	changes := !slices.Contains(c.Answered, answer.Instance)
	waits := make([]int64, len(answer.Waits))
	for i, wait := range answer.Waits {
		waits[i] = int64(wait)
		changes = changes || (wait > 0 && c.Channels[i].Wait == 0) // the first objection to this deletion
	}
	if !changes {
		return nil
	}
	return fsm.AnswerIdleCheck(answer.Check, answer.Instance, waits, answer.Messages)
}

// idleCheckFor returns the latest check of v as the sender of the answer needs it.
func idleCheckFor(v *fsm.View, answer policy.IdleAnswer) policy.IdleCheck {
	c := v.IdleCheck()
	check := policy.IdleCheck{Index: c.GetIndex(), Revision: c.GetRevision(), Finished: c == nil || c.Finished}
	if check.Finished && check.Index != answer.Check {
		return check
	}
	for _, ch := range c.GetChannels() {
		t := v.Topic(ch.Topic)
		revived := ch.Expired && t != nil && slices.Contains(t.Channels(), ch.Channel)
		check.Channels = append(check.Channels, policy.IdleChannel{
			Topic:   ch.Topic,
			Channel: ch.Channel,
			Expired: ch.Expired,
			Revived: revived,
		})
	}
	return check
}
