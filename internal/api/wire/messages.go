package wire

import (
	"errors"
	"net/url"
	"strconv"
	"strings"
)

// The states of an unfinished message.
const (
	StateWaiting  = "waiting"
	StateDeferred = "deferred"
	StateInFlight = "in_flight"
)

// MaxMessages is the maximum number of messages in one listing, and of IDs in one request.
const MaxMessages = 500

// ValidMessageID reports whether id consists of 16 lower-case hex digits.
func ValidMessageID(id string) bool {
	return len(id) == 16 && strings.Trim(id, "0123456789abcdef") == ""
}

// Messages is nsqd's response to GET /messages.
type Messages struct {
	Depth    int64     `json:"depth"` // number of queued messages, including those not listed
	Messages []Message `json:"messages"`
	More     bool      `json:"more"`              // the listing ended before the last message
	Next     string    `json:"next,omitempty"`    // cursor of the next page of a paged listing
	Damaged  bool      `json:"damaged,omitempty"` // a corrupt part of the disk queue was skipped
}

// A Message describes an unfinished message.
type Message struct {
	ID        string `json:"id"`
	Timestamp int64  `json:"timestamp"` // publish time, in Unix nanoseconds
	Attempts  uint16 `json:"attempts"`
	State     string `json:"state"`               // waiting, deferred or in_flight
	Due       int64  `json:"due,omitempty"`       // Unix nanoseconds: delivery time if deferred, timeout if in flight, 0 if waiting
	Size      int    `json:"size"`                // of the whole body, in bytes
	Body      []byte `json:"body"`                // base64
	Truncated bool   `json:"truncated,omitempty"` // Body is shorter than Size

	Origin *Origin `json:"origin,omitempty"` // nil unless it is a dead letter of known origin
}

// Changed is nsqd's response to POST /messages/.... Requested messages that it does not count were
// not found, or were not reached because of Error.
type Changed struct {
	Done            int    `json:"done"`
	InFlight        int    `json:"in_flight,omitempty"`         // skipped because a consumer has them
	OverMemoryLimit int    `json:"over_memory_limit,omitempty"` // not hurried because too much is loaded from disk
	Error           string `json:"error,omitempty"`             // why the request stopped after changing some messages
}

// A MessageFilter selects unfinished messages. The zero value selects all.
type MessageFilter struct {
	State       string // "": any
	MinAttempts uint16
	Contains    string // text in the body
}

// Errors of ParseMessageFilter.
var (
	ErrInvalidState    = errors.New("the state must be waiting, deferred or in_flight")
	ErrInvalidAttempts = errors.New("the minimum number of attempts must be between 0 and 65535")
)

// ParseMessageFilter reads the parameters state, min_attempts and contains. Each may be empty.
func ParseMessageFilter(query url.Values) (MessageFilter, error) {
	f := MessageFilter{State: query.Get("state"), Contains: query.Get("contains")}
	switch f.State {
	case "", StateWaiting, StateDeferred, StateInFlight:
	default:
		return MessageFilter{}, ErrInvalidState
	}
	if text := query.Get("min_attempts"); text != "" {
		n, err := strconv.ParseUint(text, 10, 16)
		if err != nil {
			return MessageFilter{}, ErrInvalidAttempts
		}
		f.MinAttempts = uint16(n)
	}
	return f, nil
}

// AddTo sets the parameters that ParseMessageFilter reads.
func (f MessageFilter) AddTo(query url.Values) {
	if f.State != "" {
		query.Set("state", f.State)
	}
	if f.MinAttempts != 0 {
		query.Set("min_attempts", strconv.Itoa(int(f.MinAttempts)))
	}
	if f.Contains != "" {
		query.Set("contains", f.Contains)
	}
}

// Admits reports whether a message with this state and attempt count passes, apart from Contains.
func (f MessageFilter) Admits(state string, attempts uint16) bool {
	return attempts >= f.MinAttempts && (f.State == "" || f.State == state)
}
