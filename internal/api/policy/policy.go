// Package policy defines queue policies, and decides which one applies to a topic or channel.
// It performs no I/O and reads no clock. nsqlookupd stores the policies, and nsqd enforces them.
//
// Exactly one policy applies to a queue: the most specific one that matches. Settings of different
// policies are never combined. The topic decides first: a name precedes all patterns, and a longer
// pattern precedes a shorter one. For the same topic or pattern, a policy that names the channel
// precedes one that does not. No policy applies to an ephemeral topic or channel.
//
// The health limits are the exception: see Set.HealthLimits.
//
// # Adding a setting
//
// The table Settings yields nsqctl's flags, nsqctl policy update, nsqadmin's form, the audit text and
// the range checks. A new setting needs these steps:
//
//  1. Add a field to Policy. Its csv tag keeps the released columns of nsqctl policy ls in place; see
//     writeCSV in cmd/nsqctl/internal/render.
//  2. Add its row to Settings. A health limit also belongs in the functions of health.go.
//  3. Add a field to the message Policy in fsm/command.proto, and run make generate.
//  4. Convert it in Stored and Of, in lookupd/internal/policies.
//  5. In fsm, raise CommandSet and snapshotVersion unless both are unreleased, and extend newestKinds.
//     Return the new command set from policyCommandSet, and record it in policies_test.go.
//  6. Put any rule that involves other settings in Policy.Validate, and enforce the setting in nsqd. If it
//     can discard messages, extend the preview in internal/admin/clusterinfo.
//  7. Describe it in docs/concepts/queue-policies.md, and regenerate the reference.
//
// Once the field exists, the tests of this package, of lookupd/internal/policies or of fsm fail until
// steps 2 to 5 are done.
package policy

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"nsqraft/internal/api/wire"
)

// A Selector identifies a policy and the queues that it matches.
type Selector struct {
	Topic   string `json:"topic"`             // a name, or a prefix followed by "*"
	Channel string `json:"channel,omitempty"` // empty matches every channel and the topic's own queue
}

// String returns "TOPIC" or "TOPIC/CHANNEL".
func (s Selector) String() string {
	if s.Channel == "" {
		return s.Topic
	}
	return s.Topic + "/" + s.Channel
}

// Compare orders selectors by topic and then by channel.
func (s Selector) Compare(other Selector) int {
	return cmp.Or(cmp.Compare(s.Topic, other.Topic), cmp.Compare(s.Channel, other.Channel))
}

// MatchesTopic reports whether the selector's name or pattern matches the topic.
func (s Selector) MatchesTopic(topic string) bool {
	return !wire.Ephemeral(topic) && MatchPattern(s.Topic, topic)
}

// Validate returns an error that wraps ErrInvalid if the selector is malformed.
func (s Selector) Validate() error {
	if err := ValidatePattern(s.Topic); err != nil {
		return invalid("%v", err)
	}
	switch prefix := strings.TrimSuffix(s.Topic, "*"); {
	case s.Channel != "" && !wire.ValidChannel(s.Channel):
		return invalid("%q is not a channel; %s", s.Channel, nameRule)
	case wire.Ephemeral(prefix) || wire.Ephemeral(s.Channel):
		return invalid("policies do not apply to ephemeral topics and channels")
	}
	return nil
}

const nameRule = "a name has 1 to 64 letters, digits, dots, underscores or hyphens"

// An Overflow is what a queue does when it reaches a size limit.
type Overflow string

const (
	Reject     Overflow = "reject"      // refuse the publish
	DropOldest Overflow = "drop-oldest" // accept the publish, and discard the oldest messages
)

// Limits on the settings and on the number of policies.
const (
	MaxAttempts = math.MaxUint16 - 1 // the protocol's attempt count has 16 bits
	MinAge      = time.Second
	MaxAge      = 100 * 365 * 24 * time.Hour
	MaxPolicies = 10_000
)

// A Policy holds the settings of the queues that its selector matches. Zero disables a setting.
type Policy struct {
	Selector

	MaxAttempts     int      `json:"max_attempts,omitempty"`      // deliveries before a message becomes a dead letter
	DeadLetterTopic string   `json:"dead_letter_topic,omitempty"` // receives dead letters and expired messages
	MaxDepth        int64    `json:"max_depth,omitempty"`         // ready and deferred messages, per queue and nsqd
	MaxBytes        int64    `json:"max_bytes,omitempty"`         // stored size of those messages
	Overflow        Overflow `json:"overflow,omitempty"`          // see Normalized
	MaxAge          Duration `json:"max_age,omitempty"`           // since the publish
	MaxIdle         Duration `json:"max_idle,omitempty"`          // deletes a channel after this long without a consumer; see Set.MaxIdle

	// Exempt marks a policy without the settings above. It excludes queues from less specific policies.
	Exempt bool `json:"exempt,omitempty"`

	// The health limits of a channel. Zero inherits the limit; see Set.HealthLimits.
	DelayLimit Duration `json:"delay_limit,omitempty"` // how long a message may be due and unfinished
	LossLimit  int      `json:"loss_limit,omitempty"`  // percentage of the messages that a policy may remove, or NoLoss
}

// Limited reports whether the policy has a size limit.
func (p *Policy) Limited() bool { return p.MaxDepth > 0 || p.MaxBytes > 0 }

// Normalized returns the policy with Overflow set to Reject if a size limit lacks one.
func (p Policy) Normalized() Policy {
	if p.Limited() {
		p.Overflow = cmp.Or(p.Overflow, Reject)
	}
	return p
}

// Exceeds reports whether a queue with the given number and size of messages is over a size limit.
func (p *Policy) Exceeds(messages, bytes int64) bool {
	return (p.MaxDepth > 0 && messages > p.MaxDepth) || (p.MaxBytes > 0 && bytes > p.MaxBytes)
}

// Exhausted reports whether a message that was delivered attempts times must not be delivered again.
func (p *Policy) Exhausted(attempts uint16) bool {
	return p.MaxAttempts > 0 && int(attempts) >= p.MaxAttempts
}

// Expired reports whether a message has reached the maximum age. Both times are in Unix nanoseconds.
func (p *Policy) Expired(published, now int64) bool {
	return p.MaxAge > 0 && now-published >= int64(p.MaxAge)
}

// ErrInvalid is wrapped by every error about a malformed or contradictory policy.
var ErrInvalid = errors.New("invalid policy")

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// Validate returns an error that wraps ErrInvalid unless the policy is valid on its own. The errors
// name the settings as nsqctl's flags do. Set.With also checks for cycles.
func (p *Policy) Validate() error {
	if err := p.Selector.Validate(); err != nil {
		return err
	}

	hasSettings := p.WithLimitsOf(nil) != Policy{Selector: p.Selector, Exempt: p.Exempt}
	switch {
	case p.Exempt && hasSettings:
		return invalid("exempt cannot be combined with other settings than %s", settingNames((*Setting).IsHealthLimit))
	case !p.Exempt && !hasSettings && !p.HasHealthLimits():
		return invalid("set at least one of %s", settingNames(func(s *Setting) bool { return !s.modifier }))
	}

	for _, s := range Settings {
		if !s.IsSet(p) {
			continue
		}
		if err := s.value.check(s, p); err != nil {
			return invalid("%v", err)
		}
	}

	switch {
	case p.Overflow != "" && !p.Limited():
		return invalid("overflow requires max-depth or max-bytes")
	case p.DeadLetterTopic == "" && p.MaxAttempts > 0:
		return invalid("max-attempts requires dead-letter-topic")
	case p.DeadLetterTopic != "" && p.MaxAttempts == 0 && p.MaxAge == 0:
		return invalid("dead-letter-topic requires max-attempts or max-age")
	}
	return nil
}
