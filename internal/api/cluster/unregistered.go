package cluster

import "time"

// Unregistered is the response of GET /unregistered: the durable topics and channels that no
// connected nsqd has registered. An nsqd may still have such a channel as a copy.
type Unregistered struct {
	Topics   []string              `json:"topics"`   // sorted
	Channels []UnregisteredChannel `json:"channels"` // sorted by topic, then channel
}

// An UnregisteredChannel is a durable channel that no connected nsqd has registered.
type UnregisteredChannel struct {
	Topic    string `json:"topic"`
	Channel  string `json:"channel"`
	Declared bool   `json:"declared,omitempty"` // /channel/create or a restore requested it
	Paused   bool   `json:"paused,omitempty"`
	// Absent is the number of nsqds that had the channel when they disconnected, as far as the
	// registry has recorded them. Only stored data of version 0.6.0 has them.
	Absent int `json:"absent,omitempty"`
	// Expires is the earliest time at which the registry removes the channel. It is zero if the
	// channel is not expiring, for example because no nsqd has its topic.
	Expires time.Time `json:"expires,omitzero"`
}
