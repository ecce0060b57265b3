package policy

import "time"

func shortestMaxIdleOf(s *Set) (shortest time.Duration) {
	for _, byChannel := range s.enforced {
		for _, p := range byChannel {
			if d := time.Duration(p.MaxIdle); d > 0 && (shortest == 0 || d < shortest) {
				shortest = d
			}
		}
	}
	return shortest
}

// MaxIdle returns how long the channel may have no consumer before it is deleted, or 0 if it never is.
// The channels of a dead-letter topic often have none, so they expire only if their policy names that
// topic without a pattern.
func (s *Set) MaxIdle(topic, channel string) time.Duration {
	if s.ShortestMaxIdle() == 0 || channel == "" {
		return 0
	}
	p := s.Resolve(topic, channel)
	if p == nil || (s.deadLetterTopics[topic] && p.Topic != topic) {
		return 0
	}
	return time.Duration(p.MaxIdle)
}

// ShortestMaxIdle returns the shortest max-idle of all policies, or 0 if none has that setting.
func (s *Set) ShortestMaxIdle() time.Duration {
	if s == nil {
		return 0
	}
	return s.shortestMaxIdle
}

// IdlePath is the route of nsqlookupd to which nsqds POST an IdleAnswer. The response is an IdleCheck.
const IdlePath = "/policy/idle"

// An IdleAnswer is the answer of an nsqd to an IdleCheck. Without Check, it only asks for the open check.
type IdleAnswer struct {
	Cluster  string `json:"cluster_id"` // whose policies the nsqd enforces
	Instance string `json:"instance"`   // the nsqd's process
	Check    uint64 `json:"check,omitempty"`

	// Waits and Messages have one element for each channel of the check. A wait is the time that the
	// channel still lacks of its max-idle on this nsqd; 0 permits its deletion.
	Waits    []time.Duration `json:"waits_ns,omitempty"`
	Messages []int64         `json:"messages,omitempty"`
}

// An IdleCheck is the registry's question whether channels have reached their max-idle, and later its
// decision. A finished check lists its channels only for an nsqd that has answered it.
type IdleCheck struct {
	Index    uint64        `json:"index"`    // 0: there was no check yet
	Revision uint64        `json:"revision"` // of the policies
	Finished bool          `json:"finished"`
	Channels []IdleChannel `json:"channels,omitempty"`
}

// An IdleChannel is one channel of an IdleCheck.
type IdleChannel struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel"`
	Expired bool   `json:"expired,omitempty"` // the registry has removed it with all its registrations
	Revived bool   `json:"revived,omitempty"` // it was registered or created again since, and must be kept
}
