// Package progress defines the measurements that nsqd reports in /stats, and the rules that interpret
// them. nsqd applies the rules for /metrics, and package health applies them for nsqctl and nsqadmin.
//
// The history is kept in nsqd, so that one response is enough for a health check, and every client
// reaches the same result. For upstream nsqds, package health feeds the same Meter from successive responses.
//
// Durations are seconds before the response, so they do not depend on the client's clock.
package progress

import "time"

// Window is the period that the recent rates and counts cover.
const Window = time.Minute

// Queue describes the messages that a topic or channel holds.
type Queue struct {
	// OldestAge is how long the oldest ready message has waited since it was published or since its
	// delay ended. It is 0 if no message is ready.
	OldestAge float64 `json:"oldest_age_seconds,omitempty"`
	// Bytes is the size of the unfinished messages, with their headers. DiskBytes is the part on disk.
	Bytes     int64 `json:"bytes,omitempty"`
	DiskBytes int64 `json:"disk_bytes,omitempty"`
}

// Channel holds the measurements of one channel on one nsqd. Zero values are omitted from JSON.
type Channel struct {
	Queue
	OldestInFlight float64 `json:"oldest_in_flight_seconds,omitempty"` // since the earliest outstanding delivery

	// Delay is how long the oldest unfinished message has been due, wherever it is now. A message is due
	// from its publish, or from the end of a deferred publish's delay. Retries do not reset it.
	Delay float64 `json:"delay_seconds,omitempty"`
	// Overdue is true from a reading at which Delay exceeds its limit, until Delay has been within the
	// limit for five minutes or has fallen to half of it.
	Overdue bool   `json:"overdue,omitempty"`
	Result  Result `json:"result,omitzero"`
	// Losing is true from a reading at which the loss exceeds its limit, until the lost share has been within
	// the limit for 15 minutes or has fallen to half of it, or until the failures have stopped for five minutes.
	Losing bool `json:"losing,omitempty"`
	Limits

	Finished uint64 `json:"finish_count,omitempty"`
	// Dropped counts the messages that were emptied, deleted, moved or skipped by sampling, that did
	// not fit in an ephemeral channel, or that a policy removed.
	Dropped uint64 `json:"drop_count,omitempty"`

	LastFinish  int64   `json:"last_finish_ts,omitempty"`       // Unix seconds; 0 if nothing was finished since nsqd started
	SinceFinish float64 `json:"since_finish_seconds,omitempty"` // valid if LastFinish is set

	// MaxAttempts is the highest attempt count of the unfinished messages in memory, and of the
	// deliveries that failed in the last 15 seconds.
	MaxAttempts int `json:"max_attempts,omitempty"`

	// Events per second during the last Span seconds, which is at most Window.
	PublishRate float64 `json:"publish_rate,omitempty"`
	FinishRate  float64 `json:"finish_rate,omitempty"`
	RequeueRate float64 `json:"requeue_rate,omitempty"`
	TimeoutRate float64 `json:"timeout_rate,omitempty"`
	DropRate    float64 `json:"drop_rate,omitempty"`
	Span        float64 `json:"rate_span_seconds,omitempty"`

	// The requeues and timeouts since the last finish, and the time since the first of them. A message
	// that the client library discarded is no finish here.
	RequeuesSinceFinish uint64  `json:"requeues_since_finish,omitempty"`
	TimeoutsSinceFinish uint64  `json:"timeouts_since_finish,omitempty"`
	FailingFor          float64 `json:"failing_seconds,omitempty"`
	// Retrying is true while those deliveries had lower attempt counts than the last finished message.
	Retrying bool `json:"retrying,omitempty"`
	// LatestRequeues counts the requeues among the last 16 requeues and finishes, however old. It is 0 unless
	// messages are ready.
	LatestRequeues int `json:"latest_requeues,omitempty"`
	// Unresolved is true from a reading at which the consumers were failing, until a retry succeeds, eight
	// messages in a row succeed, the requeues stop, or the failed messages are gone. A fault that spares some
	// messages thus stays reported.
	Unresolved bool `json:"unresolved,omitempty"`
	// DiscardsTimedOut is true if timeouts, and not requeues, used up the attempts of the discarded messages.
	DiscardsTimedOut bool `json:"discards_timed_out,omitempty"`
	// ReadyConsumers counts the consumers whose RDY count is above 0.
	ReadyConsumers int `json:"ready_consumers,omitempty"`

	// RequeuingFor is how long requeues have outnumbered finishes, and TimingOutFor how long timeouts have
	// exceeded a tenth of them. Each returns to 0 when its share has halved or its failures have stopped.
	RequeuingFor float64 `json:"requeuing_seconds,omitempty"`
	TimingOutFor float64 `json:"timing_out_seconds,omitempty"`

	// Abandons counts the consumers that disconnected with messages in flight less than Window after
	// subscribing, until Window passes without any. AbandonsFor is the time since the first.
	Abandons    int     `json:"abandon_count,omitempty"`
	AbandonsFor float64 `json:"abandon_seconds,omitempty"`
	// HungConsumers counts the connected consumers that finished nothing during a whole message timeout,
	// and nothing in time since. HungConsumer is the address of one of them. LateAnswers counts their FINs and
	// REQs that arrived after a timeout.
	HungConsumers int    `json:"hung_consumers,omitempty"`
	HungConsumer  string `json:"hung_consumer,omitempty"`
	LateAnswers   int    `json:"late_answers,omitempty"`

	// Growth is the sustained growth of the backlog in messages per second, and GrowingFor its duration.
	// Both are 0 from the time that the backlog shrinks. Bursts that consumers work off do not count.
	Growth     float64 `json:"growth_rate,omitempty"`
	GrowingFor float64 `json:"growing_seconds,omitempty"`
	// Lagging is true from the first reading at which the growth delays messages, until the growth ends.
	Lagging bool `json:"lagging,omitempty"`

	// ServedFor is how long the channel has been unpaused with a consumer, ignoring short interruptions.
	// UnservedFor is the length of the current interruption. Both are 0 if it was never served.
	ServedFor   float64 `json:"served_seconds,omitempty"`
	UnservedFor float64 `json:"unserved_seconds,omitempty"`
}

// Reasons for refused publishes.
const (
	TooLarge      = "too_large"      // exceeds --max-msg-size or --max-body-size
	Invalid       = "invalid"        // malformed, or without TLS where it is required
	Unauthorized  = "unauthorized"   // the client lacks the permission; also a reason for failed authentications
	NotReplicated = "not_replicated" // --copies-required was not met
	WriteFailed   = "write_failed"   // the disk is full or failing
	Closing       = "closing"        // nsqd is draining or exiting
	QueueFull     = "queue_full"     // a policy's size limit was reached
)

// Further reasons for failed authentications.
const (
	QueryFailed = "query_failed" // the auth server rejected the secret or did not respond
	NoAuth      = "no_auth"      // the client did not send AUTH first
)

// Refusals describes the requests that an nsqd refused.
type Refusals struct {
	Publishes map[string]Refused `json:"publishes,omitempty"`       // by reason
	Auths     map[string]Refused `json:"authentications,omitempty"` // by reason

	// Consecutive counts the publishes that were refused since the last accepted one.
	Consecutive uint64 `json:"consecutive_publishes,omitempty"`
}

// Refused describes the requests that were refused for one reason.
type Refused struct {
	Count  uint64  `json:"count"`                     // since nsqd started
	Run    uint64  `json:"ongoing_count"`             // since the last Window without any; 0 after another such Window
	For    float64 `json:"ongoing_seconds,omitempty"` // since the first of Run
	Since  float64 `json:"since_last_seconds"`
	Topic  string  `json:"last_topic,omitempty"`
	Client string  `json:"last_client,omitempty"` // address

	ByRole bool `json:"last_by_role,omitempty"` // --auth-file denied the last one, and not an auth server
}

// Crashes describes the restarts of an nsqd after it was killed or crashed, since its last graceful exit.
// A gap of more than CrashGap restarts the count.
type Crashes struct {
	Count int     `json:"count"`
	For   float64 `json:"ongoing_seconds"`    // since the first restart
	Since float64 `json:"since_last_seconds"` // since the last restart

	Synced bool `json:"synced,omitempty"` // the process that crashed last had synced every message that it acknowledged
}

// ReplicaRemedies tells an operator how to avoid the refusals with the reason NotReplicated.
const ReplicaRemedies = "To publish while a replica is down, run a third nsqd, " +
	"or set --copies-required=1, with which the loss of one host can lose messages."

// Seconds converts d to seconds with a resolution of one millisecond. A negative d yields 0.
func Seconds(d time.Duration) float64 { return float64(max(0, d).Milliseconds()) / 1000 }

// Duration is the inverse of Seconds.
func Duration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }
