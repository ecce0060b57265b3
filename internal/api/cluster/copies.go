package cluster

import "time"

// A Copy is the registry's record of the replica of one primary nsqd, as GET /cluster reports it.
type Copy struct {
	ID     string    `json:"id"`              // identifies the primary and its data path
	NSQD   string    `json:"nsqd"`            // the primary's HTTP address
	Keeper string    `json:"keeper"`          // the replica's HTTP address
	Since  time.Time `json:"since"`           // when the replica became complete; with Taken, the time of the failover
	Taken  bool      `json:"taken,omitempty"` // the replica has taken over because the primary is down

	KeeperID string `json:"keeper_id,omitempty"` // the ID of the replica's data directory
	// Completeness is "complete", "incomplete" or "unknown". With Taken, it states whether the
	// replica had all unfinished messages. Before a failover, it reflects the registry's record.
	Completeness string `json:"completeness,omitempty"`
	Backlog      int64  `json:"backlog,omitempty"`     // the primary's unfinished messages at its last report while not in sync
	Messages     int64  `json:"messages,omitempty"`    // messages that the replica has taken over, once Imported is set
	Imported     bool   `json:"imported,omitempty"`    // the replica has moved all messages into its own queues
	Replicated   bool   `json:"replicated,omitempty"`  // the replica has also replicated them, or runs with --copies=1
	HandedOver   bool   `json:"handed_over,omitempty"` // the primary requested the failover, as in a scale-in
	Stopped      bool   `json:"stopped,omitempty"`     // the primary stopped gracefully, so Kept.TakeoverAfterStop is the failover delay
	// TakeoverAfter is the primary's failover delay in nanoseconds, unless Stopped is set; 0: no automatic failover.
	TakeoverAfter time.Duration `json:"takeover_after,omitempty"`
}

// Copies is the response of an nsqd to GET /copies.
type Copies struct {
	ID   string     `json:"id,omitempty"` // of the nsqd's data directory
	Own  *OwnCopies `json:"own"`          // replication of its own messages; null with --copies=1
	Kept []Kept     `json:"kept"`         // messages that it stores as a replica, by primary

	FailureDomain string `json:"failure_domain,omitempty"`
	StoresNone    bool   `json:"stores_no_copies,omitempty"` // it runs with --copies-disk-percent=0

	Clusters []string `json:"cluster_ids,omitempty"` // as its nsqlookupds have last reported them; sorted
}

// OwnCopies is the replication state of an nsqd's own messages.
type OwnCopies struct {
	Keeper   string `json:"keeper"`            // the replica's HTTP address; empty if there is no replica
	Complete bool   `json:"complete"`          // every message is replicated
	Problem  string `json:"problem,omitempty"` // why replication is incomplete

	ID       string `json:"id,omitempty"`        // the ID of this nsqd's data directory
	KeeperID string `json:"keeper_id,omitempty"` // the ID of the replica's data directory
	State    string `json:"state,omitempty"`     // one of the Replication constants
	Epoch    uint64 `json:"epoch,omitempty"`     // of the last known replication record
	// Lag is the number of messages, counted per channel, that the replica has yet to acknowledge.
	// It is nil if it is unknown.
	Lag *int64 `json:"lag,omitempty"`
	// Refusing is set while publishes fail because of --copies-required=2.
	Refusing bool `json:"refusing,omitempty"`
	// Stopping is set once a graceful stop has begun. This nsqd stays ready while it waits for its consumers.
	Stopping bool `json:"stopping,omitempty"`
	// SameDomain is set if the replica is in this nsqd's failure domain.
	SameDomain bool `json:"same_failure_domain,omitempty"`
	// PrefersOwnRegion is set with --copies-prefer-own-region.
	PrefersOwnRegion bool `json:"prefers_own_region,omitempty"`
	// Move is nil unless this nsqd has searched for a better placed replica than its current one.
	Move *MoveSearch `json:"move,omitempty"`

	// Missing counts the messages, per channel, that are not in this nsqd's queues and that only an unreachable nsqd may have.
	Missing   int64    `json:"missing,omitempty"`
	MissingOn []string `json:"missing_on,omitempty"` // HTTP addresses of those nsqds

	// NoSpace is set if there is no replica, and a candidate has refused for lack of disk space.
	NoSpace bool `json:"no_space,omitempty"`
	// DiskFailure is the reason why this nsqd cannot serve its messages and leaves them to its replica.
	DiskFailure string `json:"disk_failure,omitempty"`
}

// A MoveSearch is the result of a primary's last search for a better placed replica. Durations are in nanoseconds.
type MoveSearch struct {
	Age time.Duration `json:"search_age"`   // since the search began
	To  string        `json:"to,omitempty"` // the HTTP address of the next replica; empty if no move is due
	In  time.Duration `json:"in,omitempty"` // the remaining retry delay of that move
}

// The replication states of a primary.
const (
	ReplicationInSync     = "in_sync"
	ReplicationCatchingUp = "catching_up"
	ReplicationNoReplica  = "no_replica"
)

// Kept describes the messages that a replica stores for one primary.
type Kept struct {
	ID        string    `json:"id"`
	Owner     string    `json:"owner"`          // the primary's HTTP address
	Connected bool      `json:"connected"`      // the primary is connected and replicates new messages
	Complete  bool      `json:"complete"`       // the primary has sent its whole backlog; false if unknown
	Began     time.Time `json:"began,omitzero"` // when the primary began to send its backlog; zero if Complete or unknown
	// Messages is the number of unfinished messages, counted per channel.
	// It is 0 if the primary has not been in contact since the replica started.
	Messages int       `json:"messages"`
	Heard    time.Time `json:"heard"` // last contact with the primary, or when the replica began to wait for it

	TakeoverAfter time.Duration `json:"takeover_after"`    // failover delay in nanoseconds; 0: no automatic failover
	Left          bool          `json:"left"`              // the primary stopped gracefully and is expected to return
	HandedOver    bool          `json:"handed_over"`       // the primary exited and asked the replica to deliver its messages
	Problem       string        `json:"problem,omitempty"` // why the replica does not, or would not, fail over automatically

	Epoch uint64 `json:"epoch,omitempty"` // of the replication record that the primary last presented

	Bytes int64 `json:"bytes,omitempty"` // disk space of the copy
	// PrimaryDown is set while the primary is disconnected and the registry does not confirm that it works.
	PrimaryDown bool `json:"primary_down,omitempty"`
	// Importing is set during a failover. Messages is then the number left, and Problem says why they wait.
	Importing bool `json:"importing,omitempty"`
	// TakeoverAfterStop is the failover delay after a graceful stop in nanoseconds; 0: no automatic failover.
	TakeoverAfterStop time.Duration `json:"takeover_after_stop,omitempty"`
}

// failoverGrace is the time that a replica may need to begin a failover once its delay has passed.
const failoverGrace = 10 * time.Second

// WithinStopDelay reports whether k is the complete copy of a primary that has stopped gracefully, as for a
// reboot, and whose automatic failover is neither blocked nor overdue at the time now. The health checks and
// the alerts do not report such a wait as an outage.
func WithinStopDelay(k *Kept, now time.Time) bool {
	failoverPlanned := k.TakeoverAfterStop > 0 && k.Problem == ""
	overdue := now.Sub(k.Heard) >= k.TakeoverAfterStop+failoverGrace
	return k.Left && k.Complete && failoverPlanned && !overdue
}

// Discarded is the response of an nsqd to POST /copies/delete and POST /copies/empty. They apply the
// deletion or emptying of a topic or channel to the copies of disconnected primaries.
type Discarded struct {
	Messages  int64    `json:"messages"`            // counted per channel
	Primaries []string `json:"primaries"`           // HTTP addresses of the primaries whose copies had the queue
	Unreached []string `json:"unreached,omitempty"` // those whose copies may have it and cannot be changed now
}
