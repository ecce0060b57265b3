package cluster

import "time"

// Unrecovered describes an unregistered data directory whose messages may be lost.
type Unrecovered struct {
	NSQD string `json:"nsqd"`    // the last HTTP address of its nsqd
	ID   string `json:"nsqd_id"` // of the data directory
	// Since is when the nsqd disconnected. If that was not recorded, it is the time of the failover or of
	// the last change of the replication record.
	Since    time.Time `json:"since"`
	Messages int64     `json:"messages,omitempty"` // as last reported by the nsqd; 0 if unknown
	Cause    LossCause `json:"cause"`
	Replica  string    `json:"replica,omitempty"`  // HTTP address; empty with NoReplica
	Replaced bool      `json:"replaced,omitempty"` // an nsqd with another data directory has taken the address
}

// A LossCause is the reason why no replica makes up for a missing data directory.
type LossCause string

// The values of LossCause.
const (
	NoReplica         LossCause = "no_replica"
	ReplicaMissing    LossCause = "replica_missing"    // its data directory is not registered either
	ReplicaIncomplete LossCause = "replica_incomplete" // it was not in sync, or its copy was damaged or missing
	ReplicaUnverified LossCause = "replica_unverified" // the completeness of the failover is unknown
)
