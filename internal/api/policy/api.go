package policy

// A Document is one version of a cluster's policies. It is the response to GET /policies on
// nsqlookupd, which stores it, and on nsqd, which enforces it.
type Document struct {
	Cluster  string   `json:"cluster_id,omitempty"`
	Revision uint64   `json:"revision"`             // log index of the last change; 0 if there was none
	Changed  int64    `json:"changed_ns,omitempty"` // time of the last change, in Unix nanoseconds
	Policies []Policy `json:"policies"`             // sorted by selector

	// Unknown holds the sorted names of the settings that this version does not know; see UnknownSettings.
	Unknown map[Selector][]string `json:"-"`
}

// A Status is the enforcement of policies in one topic or channel of one nsqd, as /stats reports it.
type Status struct {
	Applied *Policy `json:"applied,omitempty"` // nil if no policy applies now

	// The current size, as the limits count it.
	Depth int64 `json:"depth"`
	Bytes int64 `json:"bytes"`

	// Full is true from a rejected publish until one is accepted or the queue has shrunk.
	Full bool `json:"full,omitempty"`

	// The first three count the messages that have left the queue; no message is in two of them.
	DeadLettered Counter `json:"dead_lettered,omitzero"` // moved after their last attempt
	Expired      Counter `json:"expired,omitzero"`       // discarded, or moved to the dead-letter topic
	Dropped      Counter `json:"dropped,omitzero"`       // discarded by DropOldest
	Rejected     Counter `json:"rejected,omitzero"`      // messages in refused publishes

	// Oversized is the part of Rejected that an empty queue could not hold either. LastFull is the time of
	// the last other rejection, in Unix seconds.
	Oversized Counter `json:"oversized,omitzero"`
	LastFull  int64   `json:"last_full_ts,omitempty"`

	// ExpiredMoved is the part of Expired that was moved to the dead-letter topic.
	ExpiredMoved uint64 `json:"expired_moved,omitempty"`

	// Pending is the number of messages that wait in memory for the dead-letter topic. They count as
	// neither queued, deferred nor in flight.
	Pending int64 `json:"pending,omitempty"`
	// Blocked is the reason why the dead-letter topic accepts no messages, since BlockedSince in Unix
	// seconds. It is empty otherwise.
	Blocked      string `json:"blocked,omitempty"`
	BlockedSince int64  `json:"blocked_since_ts,omitempty"`

	// IdleSeconds is the part of a channel's max-idle that has passed on this nsqd. It is 0 while the
	// channel is in use, or if it cannot expire.
	IdleSeconds int64 `json:"idle_seconds,omitempty"`
}

// A Counter counts messages since nsqd started or the queue was created. Times are in Unix seconds.
type Counter struct {
	Total uint64 `json:"total"`
	Last  int64  `json:"last_ts"`
	// The latest burst began at Since and has Burst messages. BurstGap without a message ends it.
	Since int64  `json:"since_ts"`
	Burst uint64 `json:"burst"`
}

// BurstGap is the pause, in seconds, that ends a Counter's burst.
const BurstGap = 60

// Add counts n messages at now, in Unix seconds.
func (c *Counter) Add(n int, now int64) {
	if n == 0 {
		return
	}
	if !c.Recent(now) {
		c.Since, c.Burst = now, 0
	}
	c.Total += uint64(n)
	c.Burst += uint64(n)
	c.Last = now
}

// Recent reports whether the latest burst continues at now, in Unix seconds.
func (c Counter) Recent(now int64) bool { return c.Total > 0 && now-c.Last < BurstGap }

// Redriven is the response to nsqd's POST /messages/redrive.
type Redriven struct {
	Moved     int64 `json:"moved"`
	Remaining int64 `json:"remaining"` // ready messages that are still in the source, without Left
	// Left is the number of dead letters that stay because they belong to other channels.
	Left int64 `json:"left,omitempty"`
	// Blocked is the reason why the destination accepted no more messages; it is empty otherwise.
	Blocked string `json:"blocked,omitempty"`
}
