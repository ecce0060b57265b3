package cluster

import "time"

// A Copy is the registry's record of the replica of one primary nsqd. nsqlookupds write it to the
// audit log on behalf of nsqds. The latest entry for a primary is the valid one.
type Copy struct {
	ID     string    `json:"id"`              // identifies the primary and its data path
	NSQD   string    `json:"nsqd"`            // the primary's HTTP address
	Keeper string    `json:"keeper"`          // the replica's HTTP address
	Since  time.Time `json:"since"`           // when the replica became complete; in a journal entry with Taken, the time of the failover
	Taken  bool      `json:"taken,omitempty"` // the replica has taken over because the primary is down
	Owner  string    `json:"owner,omitempty"` // in GET /copies, one of the Owner constants; empty from older nsqlookupds
}

// States of a primary in the registry.
const (
	OwnerThere    = "there"
	OwnerGone     = "gone"
	OwnerReplaced = "replaced" // an nsqd with a different data path now uses its address
)

// CopyPrefix is the ID prefix of audit log entries that hold a Copy.
const CopyPrefix = "nsqd-copies/"

// Copies is the response of an nsqd to GET /copies.
type Copies struct {
	Own  *OwnCopies `json:"own"`  // replication of its own messages; null with --copies=1
	Kept []Kept     `json:"kept"` // messages that it stores as a replica, by primary
}

// OwnCopies is the replication state of an nsqd's own messages.
type OwnCopies struct {
	Keeper   string `json:"keeper"`            // the replica's HTTP address; empty if there is no replica
	Complete bool   `json:"complete"`          // every message is replicated
	Problem  string `json:"problem,omitempty"` // why replication is incomplete
}

// Kept describes the messages that a replica stores for one primary.
type Kept struct {
	ID        string    `json:"id"`
	Owner     string    `json:"owner"`          // the primary's HTTP address
	Connected bool      `json:"connected"`      // the primary is connected and replicates new messages
	Complete  bool      `json:"complete"`       // the primary has sent its whole backlog; false if unknown
	Began     time.Time `json:"began,omitzero"` // when the primary began to send its backlog; zero if Complete or unknown
	Messages  int       `json:"messages"`       // unfinished messages, counted per channel; 0 if the primary has not been in contact since the replica started
	Heard     time.Time `json:"heard"`          // last contact with the primary, or when the replica began to wait for it

	TakeoverAfter time.Duration `json:"takeover_after"`    // failover delay in nanoseconds; 0: no automatic failover
	Left          bool          `json:"left"`              // the primary stopped gracefully and is expected to return
	HandedOver    bool          `json:"handed_over"`       // the primary exited and asked the replica to deliver its messages
	Problem       string        `json:"problem,omitempty"` // why the replica does not, or would not, fail over automatically
}
