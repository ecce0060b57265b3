package cluster

import "time"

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
}

// An EventResult is the result of an action on one daemon.
type EventResult struct {
	Address string `json:"address"`
	Kind    string `json:"kind"`
	Outcome string `json:"outcome"` // done, failed, or unknown (it may still take effect)
	Error   string `json:"error,omitempty"`
	TookMS  int64  `json:"took_ms"`
}
