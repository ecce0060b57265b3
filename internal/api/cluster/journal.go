package cluster

import (
	"encoding/json"
	"time"
)

// A Journal is the response of GET /journal: the audit log, oldest entry first.
type Journal struct {
	Index   uint64         `json:"index"`
	Entries []JournalEntry `json:"entries"`
}

// A JournalEntry is one entry of the audit log.
type JournalEntry struct {
	Index uint64          `json:"index"` // index at which the nsqlookupd recorded the entry
	ID    string          `json:"id"`
	Text  json.RawMessage `json:"entry"` // the client's JSON object, with its identity
}

// An Absence records that an nsqd disconnected unexpectedly and may have left messages. It lasts
// until the nsqd registers again. nsqadmin, and members of a cluster without command set 7, write it
// as an audit log entry. An entry with Over set ends the absence at that address.
type Absence struct {
	NSQD  string    `json:"nsqd"` // its HTTP address
	Since time.Time `json:"since"`
	Over  bool      `json:"over,omitempty"`
	// ID identifies the nsqd's data directory; empty if it is unknown.
	// The entry may also hold an Event, which has the key "id".
	ID string `json:"nsqd_id,omitempty"`

	// Messages is the nsqd's message count at its last PING or poll by nsqadmin, or 0 if it is unknown.
	Messages int64 `json:"messages,omitempty"`
	// WrittenOff is set in Status.Absent if an operator has silenced the nsqd as permanently lost.
	WrittenOff bool `json:"written_off,omitempty"`
}

// AbsencePrefix is the ID prefix of audit log entries that hold an Absence.
const AbsencePrefix = "nsqd-absence/"

// A Loss is an audit log entry that nsqadmin writes, with an Event, when messages are missing after an
// nsqd restarted.
type Loss struct {
	NSQD     string    `json:"nsqd"`     // its HTTP address
	Since    time.Time `json:"since"`    // time of the restart
	Messages int64     `json:"messages"` // number of missing messages
}

// LossPrefix is the ID prefix of audit log entries that hold a Loss.
const LossPrefix = "nsqd-loss/"

// Renewed marks the ID of a stored entry that was written again because it was still relevant and about to
// be evicted from the audit log. Such an ID consists of the original ID, Renewed, the index at which
// the entry was first recorded, and the index of the entry that it renews.
const Renewed = "/renewed/"

// Notices is the response of GET /notices: the silences, oldest first.
type Notices struct {
	Index   uint64   `json:"index"`
	Notices []Notice `json:"notices"`
}

// A Notice is a stored silence for one problem.
type Notice struct {
	Problem string          `json:"id"`
	Text    json.RawMessage `json:"notice"` // the client's JSON object, with its identity
}
