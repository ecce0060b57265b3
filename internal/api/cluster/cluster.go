// Package cluster defines the JSON responses of nsqlookupd's GET /cluster, /nodes, /lookup and
// /journal. nsqctl, nsqadmin and nsqdrill decode responses with the same types. Upstream NSQ and older
// members omit the fields that they do not support.
package cluster

import (
	"slices"
	"time"
)

// A Status is the cluster as seen by the queried member, including each member's current report about
// itself.
type Status struct {
	ClusterID string `json:"cluster_id"`
	NodeID    string `json:"node_id"`
	Instance  string `json:"instance"`
	// Role is leader, follower, candidate or nonvoter; "alone" if standalone; "removed" if removed from the cluster.
	Role             string    `json:"role"`
	Leader           string    `json:"leader"` // node ID; empty if no leader is known
	Term             uint64    `json:"term"`
	Ready            bool      `json:"ready"`
	CommitIndex      uint64    `json:"commit_index"`
	AppliedIndex     uint64    `json:"applied_index"`
	LastLogIndex     uint64    `json:"last_log_index"`
	LastLogTerm      uint64    `json:"last_log_term"`
	RegistryHash     string    `json:"registry_hash"`
	Voters           int       `json:"voters"`
	FailureTolerance int       `json:"failure_tolerance"` // number of voters that can fail without losing the quorum; -1 if it is lost
	Members          []*Member `json:"members"`           // sorted by id

	Waits       string `json:"waits,omitempty"`        // why the queried member has not joined a cluster yet
	Moving      string `json:"moving,omitempty"`       // why the cluster has not yet accepted the queried member's new Raft address
	Open        bool   `json:"open,omitempty"`         // the queried member requires no credentials for changes to the cluster
	MembersOpen bool   `json:"members_open,omitempty"` // a trusted host may join without credentials, and then change the cluster
	RecoveredBy string `json:"recovered_by,omitempty"` // address of a member that forced a new cluster without the queried member
	// LeftBehind has the sorted IDs of running members of the cluster that the queried member was recovered from,
	// including members that were themselves recovered.
	LeftBehind []string `json:"left_behind,omitempty"`
	// DataPathLost is set if the queried member's data path was deleted or replaced; its data is lost when it exits.
	DataPathLost bool        `json:"data_path_lost,omitempty"`
	Namesakes    []Namesakes `json:"namesakes,omitempty"`
	Clones       []Clones    `json:"clones,omitempty"`
	// RefusedNSQDs lists up to MaxListedNSQDs nsqds that the queried member excludes from message replication.
	RefusedNSQDs []RefusedNSQD `json:"refused_nsqds,omitempty"`

	// Orphans has the sorted HTTP addresses of nsqds not connected to any running member.
	// They stay listed until --session-grace expires.
	Orphans []string `json:"orphans,omitempty"`
	// FallbackOnly lists the nsqds that have fallen back, and are connected to none of their configured members.
	FallbackOnly NSQDList `json:"fallback_only,omitzero"`
	// Absent lists the nsqds that disconnected unexpectedly in the last 30 days and have not returned.
	Absent []Absence `json:"absent,omitempty"`
	// Lost lists the nsqds that lost messages in a restart during the last day, as observed by nsqadmin.
	Lost []Loss `json:"lost,omitempty"`
	// Taken lists the nsqds whose messages failed over to a replica during the last day.
	Taken []Copy `json:"taken,omitempty"`
	// Returned is like Taken, for nsqds that have since returned; their messages are not lost.
	Returned []Copy `json:"returned,omitempty"`
	// Earlier lists the failovers before the last day that moved messages to an nsqd that is registered.
	Earlier []Copy `json:"earlier_failovers,omitempty"`
	// Kept lists the Absent nsqds that have a replica but have not failed over yet; the replica may also be down.
	Kept []Copy `json:"kept,omitempty"`
	// Disconnected is like Kept, for primaries that disconnected unexpectedly and are not Absent yet.
	Disconnected []Copy `json:"disconnected,omitempty"`
	// Unrecovered lists the data directories whose messages may be lost, oldest first. It omits those that are
	// written off, and an Absent nsqd that is still the latest at its address.
	Unrecovered []Unrecovered `json:"unrecovered,omitempty"`
	// Strays has the sorted addresses of Orphans that expired in the last 30 days and have not returned.
	// They may be running but undiscoverable.
	Strays []string `json:"strays,omitempty"`

	// NSQDIDs has the data directory ID of the latest nsqd at each address in Absent, Taken, Kept and
	// Disconnected. A record with another ID concerns a predecessor.
	NSQDIDs map[string]string `json:"nsqd_ids,omitempty"`

	// Paused lists the registry's paused topics ("topic") and channels ("topic/channel").
	// It is set only in answers to GET /cluster?paused=true.
	Paused []string `json:"paused,omitempty"`
	// ServesUncommitted is true if the member's lookups include registrations that it cannot commit.
	ServesUncommitted bool `json:"serves_uncommitted,omitempty"`
	// SimulatedNSQDs is the number of nsqdrill's connected simulated nsqds, which the other fields,
	// /nodes and publishers' lookups omit. It is nil if the member's version lists them as real.
	SimulatedNSQDs *int `json:"simulated_nsqds,omitempty"`
	// ClientAccess describes the clients that the queried member has refused, and the client certificates
	// that it has accepted. It is nil if there are none.
	ClientAccess *ClientAccess `json:"client_access,omitempty"`
	// UnplannedElections counts the leaders of the last ElectionSpan that no leadership transfer appointed.
	UnplannedElections int `json:"unplanned_elections,omitempty"`
	// TimeoutBackoff is true while the queried member extends its Raft timeouts because its process was delayed
	// repeatedly. A failover can then take longer.
	TimeoutBackoff bool `json:"timeout_backoff,omitempty"`
}

// ElectionSpan is how long an election counts towards Status.UnplannedElections.
const ElectionSpan = 10 * time.Minute

// Whole reports whether there is a leader and every member is a healthy voter. A member that is
// joining, or that returned without its data, makes it false. Only a whole cluster has its full fault
// tolerance, so the next member may be replaced only then.
func (s *Status) Whole() bool {
	return s.Leader != "" && len(s.Members) > 0 && !slices.ContainsFunc(s.Members, func(m *Member) bool {
		return !m.Voter || !m.Healthy || m.Role == "nonvoter"
	})
}

// Namesakes are connected nsqds that advertise the same address. Consumers discover only one of them.
type Namesakes struct {
	Address string   `json:"address"` // the advertised HTTP address
	NSQDs   []string `json:"nsqds"`   // host name and remote address of each
}

// A RefusedNSQD has registered from a host that is neither the cluster's own nor in --allow-config-from-cidr.
type RefusedNSQD struct {
	NSQD string `json:"nsqd"` // its HTTP address
	From string `json:"from"` // the source address of its registration
}

// Clones are responsive nsqd processes that use the same data directory ID, which means that a data
// directory was copied.
type Clones struct {
	ID    string   `json:"id"`
	NSQDs []string `json:"nsqds"` // the HTTP address of each process, sorted
}

// A Member is the status of one cluster member. If it did not respond, only the fields from the Raft
// configuration are set, and Healthy is false. A member that returned without its data has the role
// nonvoter and is unhealthy, but Voter is true: its vote is reserved until it has caught up. A new voter
// is reported in the same way until every ready member knows of its promotion.
type Member struct {
	ID            string `json:"id"`
	Instance      string `json:"instance"`
	Address       string `json:"address"` // Raft address
	HTTPAddress   string `json:"http_address"`
	Role          string `json:"role"` // leader, follower, candidate, nonvoter, unreachable
	Voter         bool   `json:"voter"`
	Healthy       bool   `json:"healthy"` // responds, is ready, and follows the same leader as the queried member
	Ready         bool   `json:"ready"`   // result of its /readyz
	Term          uint64 `json:"term"`
	AppliedIndex  uint64 `json:"applied_index"`
	LastLogIndex  uint64 `json:"last_log_index"`
	LastLogTerm   uint64 `json:"last_log_term"`
	Lag           uint64 `json:"lag"`             // committed entries that it has not applied
	LastContactMS int64  `json:"last_contact_ms"` // time since the last contact between it and the leader; -1: unknown
	RegistryHash  string `json:"registry_hash"`
	// Registry is compared with the queried member's registry at the same index: same or differs; empty if not comparable.
	Registry string `json:"registry"`
	Version  string `json:"version"`

	UptimeSeconds int64  `json:"uptime_seconds"`
	SnapshotIndex uint64 `json:"snapshot_index"`
	DataBytes     int64  `json:"data_bytes"`      // log and snapshots on disk
	DiskFreeBytes int64  `json:"disk_free_bytes"` // of the data path's file system
	// FsyncP99MS covers the log appends in the last three minutes; 0 if there were none, or the log is in memory.
	FsyncP99MS    float64 `json:"fsync_p99_ms"`
	CommitP99MS   float64 `json:"commit_p99_ms"`   // from proposing a batch to its result, over the same period; leader only
	RoundTripMS   float64 `json:"round_trip_ms"`   // of the status request to this member; 0 for the queried member
	ClockSkewMS   int64   `json:"clock_skew_ms"`   // its clock minus the queried member's, accurate to half the round trip
	LeaderSinceMS int64   `json:"leader_since_ms"` // Unix milliseconds; 0 if it is not the leader
	Registrations int64   `json:"registrations"`
	Topics        int64   `json:"topics"`
	Producers     int64   `json:"producers"`
	TCPAddress    string  `json:"tcp_address"` // where nsqds register; empty: not known

	// CertificateExpires is the earliest expiry of the member's certificates, in Unix seconds; 0 if it has none.
	CertificateExpires int64 `json:"certificate_expires,omitempty"`

	UnappliedFiles []UnappliedFile `json:"unapplied_files,omitempty"` // the files that it could not reload

	// SlowWriteMS is the duration of a write to the member's disk while that disk is slow enough
	// to extend the Raft timeouts, and otherwise 0. Unlike FsyncP99MS, it is also measured without
	// a leader.
	SlowWriteMS float64 `json:"slow_write_ms,omitempty"`

	// BrokenLinks lists the member's broken links to other members, sorted by To. It is empty if
	// the member did not respond to the queried member, or if its version does not report links.
	BrokenLinks []BrokenLink `json:"broken_links,omitempty"`

	// Dependents lists the nsqds that are connected only to this member and cannot fall back to another.
	Dependents NSQDList `json:"dependents,omitzero"`

	// Behind is set by clients that request the status repeatedly. It is true if the member has still
	// not applied the entries that another member had applied at the first request.
	Behind bool `json:"behind,omitempty"`

	IgnoredFlags []string `json:"ignored_flags,omitempty"`  // the names of the flags that had no effect
	DataPathLost bool     `json:"data_path_lost,omitempty"` // see Status.DataPathLost
}

// WaitingPrefix begins Status.Waits if the member waits for other members or for an operator. Any other value
// is the error of an attempt to join. Released programs rely on this text, so it must not change.
const WaitingPrefix = "waiting "
