// Package cluster is what a member of the cluster answers to GET /cluster, /nodes, /lookup and
// /journal, and who reads that in nsqctl, nsqadmin and nsqdrill: also from stock's and from older
// members, which leave out what they do not know.
package cluster

import "slices"

// A Status is the cluster as the member that was asked sees it, with what each member
// said of itself just then.
type Status struct {
	ClusterID        string    `json:"cluster_id"`
	NodeID           string    `json:"node_id"`
	Instance         string    `json:"instance"`
	Role             string    `json:"role"`   // leader, follower, candidate or nonvoter; "alone" without a cluster; "removed" from it
	Leader           string    `json:"leader"` // node id; empty: none known
	Term             uint64    `json:"term"`
	Ready            bool      `json:"ready"`
	CommitIndex      uint64    `json:"commit_index"`
	AppliedIndex     uint64    `json:"applied_index"`
	LastLogIndex     uint64    `json:"last_log_index"`
	LastLogTerm      uint64    `json:"last_log_term"` // 0: a version that does not tell it
	RegistryHash     string    `json:"registry_hash"`
	Voters           int       `json:"voters"`
	FailureTolerance int       `json:"failure_tolerance"` // voters that may fail now without losing the quorum; -1: it is lost
	Members          []*Member `json:"members"`           // sorted by id

	Waits        string      `json:"waits,omitempty"`          // why the member asked belongs to no cluster yet
	Moving       string      `json:"moving,omitempty"`         // why the cluster has not yet accepted the new Raft address of the member asked
	Open         bool        `json:"open,omitempty"`           // whoever reaches the member asked may change the cluster
	MembersOpen  bool        `json:"members_open,omitempty"`   // whoever reaches the port between members may join, and change the cluster as a member
	RecoveredBy  string      `json:"recovered_by,omitempty"`   // where a member answers that has gone on alone, as a new cluster, without the one asked
	LeftBehind   []string    `json:"left_behind,omitempty"`    // ids of members that still run in the cluster that the one asked has left to go on alone, or have left it so themselves; sorted
	DataPathLost bool        `json:"data_path_lost,omitempty"` // that of the member asked was deleted or replaced: what it holds is gone when it ends
	Namesakes    []Namesakes `json:"namesakes,omitempty"`
	Orphans      []string    `json:"orphans,omitempty"`  // HTTP addresses of nsqds that no living member is connected to, listed until --session-grace ends; sorted
	Absent       []Absence   `json:"absent,omitempty"`   // nsqds that went without a word in the last 30 days, and are not back
	Lost         []Loss      `json:"lost,omitempty"`     // nsqds that came back without all of their messages in the last day, as nsqadmin saw
	Taken        []Copy      `json:"taken,omitempty"`    // nsqds whose messages another delivers since the last day, as they were gone
	Returned     []Copy      `json:"returned,omitempty"` // as Taken, of nsqds that have been back since: those messages are not lost
	Kept         []Copy      `json:"kept,omitempty"`     // of Absent those whose messages another has, which may be gone too, and does not deliver yet
	Strays       []string    `json:"strays,omitempty"`   // of nsqds that were orphans until it ended, in the last 30 days, and have not come back: they may run on, and nobody finds them; sorted

	// Paused lists the registry's paused topics ("topic") and channels ("topic/channel").
	// It is set only in answers to GET /cluster?paused=true.
	Paused []string `json:"paused,omitempty"`
	// ServesUncommitted is true if the member's lookups include registrations that it cannot commit.
	ServesUncommitted bool `json:"serves_uncommitted,omitempty"`
}

// Whole reports whether there is a leader, and every member that is to vote does so and
// is well. A member that joins, or comes back without its disk, is to vote too. Only a
// whole cluster can lose as many members as it was made for, and only then may the next
// member be replaced.
func (s *Status) Whole() bool {
	return s.Leader != "" && len(s.Members) > 0 && !slices.ContainsFunc(s.Members, func(m *Member) bool {
		return !m.Voter || !m.Healthy || m.Role == "nonvoter"
	})
}

// Namesakes are connected nsqds that announce one address, so that consumers find only
// one of them.
type Namesakes struct {
	Address string   `json:"address"` // the HTTP address that they announce
	NSQDs   []string `json:"nsqds"`   // host name and remote address of each
}

// A Member is one member. If it gave no answer, only what the configuration says is
// known, and Healthy is false. One that has come back without its disk is a nonvoter and
// not healthy, but Voter is true: its vote is kept for it until it has caught up.
type Member struct {
	ID            string `json:"id"`
	Instance      string `json:"instance"`
	Address       string `json:"address"` // of the port between members
	HTTPAddress   string `json:"http_address"`
	Role          string `json:"role"` // leader, follower, candidate, nonvoter, unreachable
	Voter         bool   `json:"voter"`
	Healthy       bool   `json:"healthy"` // answers, is ready, and follows the leader that the member asked knows
	Ready         bool   `json:"ready"`   // as its /readyz
	Term          uint64 `json:"term"`
	AppliedIndex  uint64 `json:"applied_index"`
	LastLogIndex  uint64 `json:"last_log_index"`
	LastLogTerm   uint64 `json:"last_log_term"`
	Lag           uint64 `json:"lag"`             // entries its copy lacks of what is committed
	LastContactMS int64  `json:"last_contact_ms"` // since the leader heard it, or it the leader; -1: unknown
	RegistryHash  string `json:"registry_hash"`
	Registry      string `json:"registry"` // against that of the member asked, at the same index: same, differs; empty: cannot be compared
	Version       string `json:"version"`

	UptimeSeconds int64   `json:"uptime_seconds"`
	SnapshotIndex uint64  `json:"snapshot_index"`
	DataBytes     int64   `json:"data_bytes"`      // log and snapshots on disk
	DiskFreeBytes int64   `json:"disk_free_bytes"` // of the data path's file system
	FsyncP99MS    float64 `json:"fsync_p99_ms"`    // appends to the log in the last three minutes; 0: none, or in memory
	CommitP99MS   float64 `json:"commit_p99_ms"`   // from proposing a batch to its result, the same; on the leader
	RoundTripMS   float64 `json:"round_trip_ms"`   // of the question just answered; 0: the member asked
	ClockSkewMS   int64   `json:"clock_skew_ms"`   // its clock minus that of the member asked, give or take half the round trip
	LeaderSinceMS int64   `json:"leader_since_ms"` // unix milliseconds; 0: does not lead
	Registrations int64   `json:"registrations"`
	Topics        int64   `json:"topics"`
	Producers     int64   `json:"producers"`
	TCPAddress    string  `json:"tcp_address"` // where nsqds register; empty: not known

	CertificateExpires int64 `json:"certificate_expires,omitempty"` // unix seconds, of the first of its certificates to expire; 0: it has none

	// SlowWriteMS is the duration of a write to the member's disk while that disk is slow enough
	// to extend the Raft timeouts, and otherwise 0. Unlike FsyncP99MS, it is also measured without
	// a leader.
	SlowWriteMS float64 `json:"slow_write_ms,omitempty"`

	// Behind is set by callers that ask more than once. The member still has not applied
	// what another had applied at the first question.
	Behind bool `json:"behind,omitempty"`
}
