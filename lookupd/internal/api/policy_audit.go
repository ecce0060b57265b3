package api

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"time"

	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
)

const actionDeletePolicy = "delete_policy"

// A policyEvent is the audit log entry of a policy change.
type policyEvent struct {
	cluster.Event
	Previous *policy.Policy `json:"previous_policy,omitempty"`
	Policy   *policy.Policy `json:"policy,omitempty"`
}

// newPolicyEvent describes c, which replaces previous or nil.
func newPolicyEvent(c policyChange, previous *policy.Policy, by author, now time.Time) policyEvent {
	identity := by.identity(c.user)
	e := policyEvent{Previous: previous, Policy: c.next, Event: cluster.Event{
		ID: uint64(now.UnixMilli()), At: now.UTC(), Kind: "action", Action: "set_policy",
		Topic: c.selector.Topic, Channel: c.selector.Channel, User: identity.User, ForUser: identity.ForUser, Remote: by.address,
	}}
	who := cmp.Or(e.Actor(), cluster.ClientAt(by.address))
	if c.next != nil {
		e.Text = fmt.Sprintf("%s set policy %s to %s", who, c.selector, policy.AuditText(c.next))
	} else {
		e.Action = actionDeletePolicy
		e.Text = fmt.Sprintf("%s deleted policy %s", who, c.selector)
	}
	if previous != nil {
		e.Text += " (was " + policy.AuditText(previous) + ")"
	}
	return e
}

func (e policyEvent) record() *fsmpb.Record {
	return &fsmpb.Record{Id: "policy/" + rand.Text(), Entry: encodeCompactly(e)}
}
