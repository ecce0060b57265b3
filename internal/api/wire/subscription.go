package wire

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
)

// An nsqd follows the settings of its topics over one connection to each nsqlookupd. It sends
// GET SubscriptionPath with "Upgrade: " + SubscriptionProtocol. After the 101 response, the
// nsqd writes SubscriptionRequests and the nsqlookupd writes SubscriptionEvents, one JSON
// object per line. Both sides ignore unknown keys.
const (
	SubscriptionPath     = "/subscription"
	SubscriptionProtocol = "nsq-subscription/1"

	// SubscriptionHeartbeat is the longest interval between an acknowledgement and the next request.
	SubscriptionHeartbeat = 15 * time.Second
	// MaxSubscriptionRequest and MaxSubscriptionEvent bound a line, in bytes.
	MaxSubscriptionRequest = 128 << 10
	MaxSubscriptionEvent   = 16 << 20
)

// RetentionPeriod is how long an nsqd retains the first messages of a topic for which consumers are waiting. With
// their default settings, go-nsq and pynsq poll at intervals of at most 78 s.
const RetentionPeriod = 2 * time.Minute

// A SubscriptionRequest changes the set of followed topics; an empty one is a heartbeat.
// The answer is one event for each topic in Add, even if it is followed already, and then an
// event with Ack.
type SubscriptionRequest struct {
	Remove []string `json:"remove,omitempty"` // applied before Add
	Add    []string `json:"add,omitempty"`

	// Policies subscribes to the queue policies for the rest of the connection. The nsqlookupd sends
	// them before it answers Add, after each change, and when it can first mark them as Consistent.
	Policies bool `json:"policies,omitempty"`
}

// A SubscriptionEvent carries the settings of one topic, the policies, an acknowledgement or an error.
// An event with none of these reports a change of the Protection.
type SubscriptionEvent struct {
	Cluster    string         `json:"cluster_id,omitempty"`
	Index      uint64         `json:"index,omitempty"`      // of the committed state; comparable within Cluster
	Requested  bool           `json:"requested,omitempty"`  // answers the current request, rather than reporting a change
	Consistent bool           `json:"consistent,omitempty"` // includes everything committed before the request
	Awaited    bool           `json:"awaited,omitempty"`    // only if Requested: a consumer has recently found no nsqd for Topic
	Topic      *TopicSettings `json:"topic,omitempty"`
	Policies   *Policies      `json:"policies,omitempty"`
	Ack        bool           `json:"ack,omitempty"`
	Error      string         `json:"error,omitempty"` // the nsqlookupd closes the connection next

	Protection Protection `json:"protection,omitempty"` // of the sender, at a time after Index was read
}

// Policies is a policy.Document whose policies are still encoded, so that the settings of a later
// version are preserved.
type Policies struct {
	Cluster  string          `json:"cluster_id,omitempty"`
	Revision uint64          `json:"revision"`
	Changed  int64           `json:"changed_ns,omitempty"` // increases with every change in a cluster
	List     json.RawMessage `json:"policies"`             // an array
}

// TopicSettings is the complete state of a topic that nsqds follow.
type TopicSettings struct {
	Name     string            `json:"name"`
	Exists   bool              `json:"exists,omitempty"` // in the committed state
	Paused   bool              `json:"paused,omitempty"`
	Channels []ChannelSettings `json:"channels,omitempty"` // durable channels only
}

// ChannelSettings is the state of one durable channel.
type ChannelSettings struct {
	Name     string `json:"name"`
	Paused   bool   `json:"paused,omitempty"`
	Pending  bool   `json:"pending,omitempty"`  // registered at this member, but not committed as of the event's index
	Declared uint64 `json:"declared,omitempty"` // index at which /channel/create added it; 0: an nsqd registered it, or unknown

	// Abandoned reports that the last connected nsqd that had the channel has deleted it, or that it has returned
	// after a deletion without evidence of use. A new topic still starts with the channel, as in upstream NSQ,
	// but does not register it, and no nsqd keeps a copy.
	Abandoned bool `json:"abandoned,omitempty"`
	// Provisional reports that the abandonment may still be cancelled, so existing copies must stay.
	Provisional bool `json:"provisional,omitempty"`
	// Deleted is the index of the deletion after which an Abandoned channel has returned, and otherwise 0. The
	// registry sees only current registrations, so an nsqd that has seen the channel in use since then ignores
	// the abandonment.
	Deleted uint64 `json:"deleted,omitempty"`
}

// ReadJSONLines decodes each line of r, of at most max bytes, and passes it to handle. It
// returns the first error, including one of handle, and io.EOF at the end of r.
func ReadJSONLines[T any](r io.Reader, max int, handle func(T) error) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, max)
	for lines.Scan() {
		var v T
		if err := json.Unmarshal(lines.Bytes(), &v); err != nil {
			return fmt.Errorf("decode line: %w", err)
		}
		if err := handle(v); err != nil {
			return err
		}
	}
	if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
		return fmt.Errorf("read line: it exceeds the limit of %d bytes: %w", max, err)
	} else if err != nil {
		return fmt.Errorf("read line: %w", err)
	}
	return io.EOF
}
