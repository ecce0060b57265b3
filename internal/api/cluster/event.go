package cluster

import (
	"cmp"
	"strings"
	"time"
)

// An Event is an audit log entry: an operator's action or an observed cluster event. nsqadmin,
// nsqctl and nsqlookupd write events, and nsqadmin displays them.
type Event struct {
	ID      uint64        `json:"id"` // sort key: Unix milliseconds, or slightly more
	At      time.Time     `json:"at"`
	Kind    string        `json:"kind"`             // action, leader, nsqd, nsqlookupd, registry
	Action  string        `json:"action,omitempty"` // upstream NSQ's action names: create_topic, pause_channel, ...
	Topic   string        `json:"topic,omitempty"`
	Channel string        `json:"channel,omitempty"`
	Node    string        `json:"node,omitempty"`
	User    string        `json:"user,omitempty"`
	Remote  string        `json:"remote_ip,omitempty"`
	Text    string        `json:"text"` // one sentence
	Results []EventResult `json:"results,omitempty"`

	// An nsqlookupd with --auth-file sets User to the authenticated user, and ForUser to the name that the
	// client stated, if that differs.
	ForUser string `json:"for_user,omitempty" csv:"7"`
	// Via is the address from which nsqlookupd received the event, if the client stated Remote.
	Via string `json:"via_ip,omitempty" csv:"7"`
}

// Anonymous names a client without credentials in the audit log.
const Anonymous = "an anonymous client"

// Actor returns who acted, such as "ann" or "nsqadmin (for ann)". It returns "" if e names no user.
func (e Event) Actor() string {
	if e.ForUser == "" {
		return e.User
	}
	return cmp.Or(e.User, Anonymous) + " (for " + e.ForUser + ")"
}

// ClientAt returns the name of an anonymous actor in Event.Text. Stored events contain it, so it must not change.
func ClientAt(remote string) string { return "a client at " + remote }

// NamesRemote reports whether Text already names the actor by the address Remote.
func (e Event) NamesRemote() bool { return strings.HasPrefix(e.Text, ClientAt(e.Remote)+" ") }

// Origin returns Remote, followed by Via if that is set.
func (e Event) Origin() string {
	if e.Via == "" {
		return e.Remote
	}
	return e.Remote + " via " + e.Via
}

// An EventResult is the result of an action on one daemon.
type EventResult struct {
	Address string `json:"address"`
	Kind    string `json:"kind"`
	Outcome string `json:"outcome"` // done, failed, or unknown (it may still take effect)
	Error   string `json:"error,omitempty"`
	TookMS  int64  `json:"took_ms"`
}
