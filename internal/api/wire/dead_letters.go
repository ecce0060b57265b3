package wire

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"nsqraft/internal/units"
)

// The reasons why a message becomes a dead letter.
const (
	ReasonAttempts = "attempts" // it used its last attempt
	ReasonExpired  = "expired"  // it reached the maximum age
	// ReasonUnknown selects and counts the messages that have no Origin.
	ReasonUnknown = "unknown"
)

// An Origin describes the message from which a dead letter was made.
type Origin struct {
	Topic     string `json:"topic"`
	Channel   string `json:"channel,omitempty"` // empty if it expired in the topic's own queue
	Reason    string `json:"reason"`            // ReasonAttempts or ReasonExpired
	Attempts  uint16 `json:"attempts"`
	ID        string `json:"id"`
	Timestamp int64  `json:"timestamp"` // publish time, in Unix nanoseconds
}

// A DeadLetterFilter selects the messages that meet all of its conditions. The zero value selects all.
type DeadLetterFilter struct {
	SourceTopic   string
	SourceChannel string // requires SourceTopic; empty for all queues of that topic
	Reason        string
	// Since and Until bound the time at which the message became a dead letter. Until is exclusive, and
	// the zero time is no bound.
	Since, Until time.Time
	Contains     string   // text in the body
	IDs          []string // each is the ID of a dead letter or of its origin; at most MaxMessages
	// OwnIDs makes IDs match only the IDs of the dead letters themselves. IDs are unique only within a topic,
	// so one dead letter's ID can equal the original ID of another.
	OwnIDs bool
}

// ParseDeadLetterFilter reads the parameters source_topic, source_channel, reason, since, until, contains,
// id and own_ids. For the format of times, see units.ParseTime.
func ParseDeadLetterFilter(query url.Values) (DeadLetterFilter, error) {
	f := DeadLetterFilter{
		SourceTopic: query.Get("source_topic"), SourceChannel: query.Get("source_channel"),
		Reason: query.Get("reason"), Contains: query.Get("contains"), IDs: query["id"], OwnIDs: query.Get("own_ids") == "true",
	}
	parseTime := func(name string) (t time.Time, err error) {
		if text := query.Get(name); text != "" {
			if t, err = units.ParseTime(text); err != nil {
				err = fmt.Errorf("%s must be a time such as 2006-01-02T15:04:05Z", name)
			}
		}
		return t, err
	}
	var err error
	if f.Since, err = parseTime("since"); err != nil {
		return DeadLetterFilter{}, err
	}
	if f.Until, err = parseTime("until"); err != nil {
		return DeadLetterFilter{}, err
	}
	if err := f.Validate(); err != nil {
		return DeadLetterFilter{}, err
	}
	return f, nil
}

// Validate returns an error if nsqd would refuse the filter.
func (f DeadLetterFilter) Validate() error {
	switch {
	case f.SourceTopic != "" && !ValidTopic(f.SourceTopic):
		return fmt.Errorf("invalid source topic %q", f.SourceTopic)
	case f.SourceChannel != "" && !ValidChannel(f.SourceChannel):
		return fmt.Errorf("invalid source channel %q", f.SourceChannel)
	case f.SourceChannel != "" && f.SourceTopic == "":
		return errors.New("a source channel requires a source topic")
	case f.Reason != "" && f.Reason != ReasonAttempts && f.Reason != ReasonExpired && f.Reason != ReasonUnknown:
		return errors.New("the reason must be attempts, expired or unknown")
	case len(f.IDs) > MaxMessages:
		return errors.New("at most " + strconv.Itoa(MaxMessages) + " message IDs can be selected")
	}
	for _, id := range f.IDs {
		if !ValidMessageID(id) {
			return fmt.Errorf("invalid message ID %q: an ID has 16 hexadecimal digits", id)
		}
	}
	return nil
}

// AddTo sets the parameters that ParseDeadLetterFilter reads.
func (f DeadLetterFilter) AddTo(query url.Values) {
	for name, value := range map[string]string{
		"source_topic": f.SourceTopic, "source_channel": f.SourceChannel, "reason": f.Reason, "contains": f.Contains,
	} {
		if value != "" {
			query.Set(name, value)
		}
	}
	for name, t := range map[string]time.Time{"since": f.Since, "until": f.Until} {
		if !t.IsZero() {
			query.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	if len(f.IDs) > 0 {
		query["id"] = f.IDs
		if f.OwnIDs {
			query.Set("own_ids", "true")
		}
	}
}

// A DeadLetterGroup counts the messages that have the same source and reason.
type DeadLetterGroup struct {
	Topic   string `json:"topic,omitempty"`   // empty with ReasonUnknown
	Channel string `json:"channel,omitempty"` // see Origin
	Reason  string `json:"reason"`
	Count   int64  `json:"count"`
	// The times at which the first and the last became dead letters, in Unix nanoseconds.
	Oldest int64 `json:"oldest"`
	Newest int64 `json:"newest"`
}

// DeadLetterCounts is nsqd's response to GET /dead-letters/counts. The client adds up the pages.
type DeadLetterCounts struct {
	Groups  []DeadLetterGroup `json:"groups"`            // sorted by topic, channel and reason
	Next    string            `json:"next,omitempty"`    // cursor of the next page; empty on the last
	Damaged bool              `json:"damaged,omitempty"` // a corrupt part of the disk queue was skipped
}

// DeadLettersChanged is nsqd's response to POST /dead-letters/redrive and /dead-letters/delete. The client
// adds up the batches.
type DeadLettersChanged struct {
	Done   int64             `json:"done"`   // moved or deleted
	Groups []DeadLetterGroup `json:"groups"` // Done by source and reason

	// The selected messages that stay in the queue.
	Busy          int64 `json:"busy,omitempty"`           // in flight or deferred
	UnknownOrigin int64 `json:"unknown_origin,omitempty"` // no origin, and the request has no destination
	MissingSource int64 `json:"missing_source,omitempty"` // the source no longer exists on this nsqd
	OtherSources  int64 `json:"other_sources,omitempty"`  // the source is not the request's destination
	Refused       int64 `json:"refused,omitempty"`        // the source accepts no messages; see Blocked

	// Blocked is the reason why a destination accepted no more messages, or why the request stopped.
	Blocked string `json:"blocked,omitempty"`
	// Next is the cursor with which the client repeats the request. It is empty when the request has
	// examined the whole queue, or cannot continue.
	Next string `json:"next,omitempty"`
}
