package api

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"strings"
	"time"

	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
)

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
	who := cmp.Or(e.Actor(), "a client at "+by.address)
	if c.next != nil {
		e.Text = fmt.Sprintf("%s set policy %s to %s", who, c.selector, describeSettings(c.next))
	} else {
		e.Action, e.Text = "delete_policy", fmt.Sprintf("%s deleted policy %s", who, c.selector)
	}
	if previous != nil {
		e.Text += " (was " + describeSettings(previous) + ")"
	}
	return e
}

func (e policyEvent) record() *fsmpb.Record {
	return &fsmpb.Record{Id: "policy/" + rand.Text(), Entry: encodeCompactly(e)}
}

// describeSettings returns the settings of p with the names of nsqctl's flags.
func describeSettings(p *policy.Policy) string {
	var settings []string
	for _, s := range []struct {
		set  bool
		text string
	}{
		{p.MaxAttempts > 0, fmt.Sprint("max-attempts=", p.MaxAttempts)},
		{p.DeadLetterTopic != "", "dead-letter-topic=" + p.DeadLetterTopic},
		{p.MaxDepth > 0, fmt.Sprint("max-depth=", p.MaxDepth)},
		{p.MaxBytes > 0, fmt.Sprint("max-bytes=", p.MaxBytes)},
		{p.Overflow != "", "overflow=" + string(p.Overflow)},
		{p.MaxAge > 0, "max-age=" + p.MaxAge.String()},
		{p.MaxIdle > 0, "max-idle=" + p.MaxIdle.String()},
		{p.Exempt, "exempt"},
		{p.DelayLimit > 0, "delay-limit=" + p.DelayLimit.String()},
		{p.LossLimit != 0, fmt.Sprint("loss-limit=", policy.LossPercent(p.LossLimit))},
	} {
		if s.set {
			settings = append(settings, s.text)
		}
	}
	return strings.Join(settings, " ")
}
