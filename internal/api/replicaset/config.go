// Package replicaset defines the configuration of message replication and its transitions.
//
// Each primary nsqd has one Config in the registry. nsqds send a Proposal to any nsqlookupd, which
// computes the next Config with Apply and commits it by compare-and-set on the epoch. Apply is a
// pure function, so the replication simulation runs the same rules as nsqlookupd.
//
// nsqds are identified by the IDs of their data directories. Addresses are for dialling and for
// people.
package replicaset

import (
	"slices"
	"time"
)

// A State is the relation between a primary and its replica.
type State string

// The states of a Config.
const (
	// InSync means that the replica has every unfinished message.
	InSync State = "in_sync"
	// Degraded means that the primary may have messages that the replica lacks.
	Degraded State = "degraded"
	// FailedOver means that the holders of copies deliver the primary's messages.
	FailedOver State = "failed_over"
	// Resuming means that the primary has returned after a failover and is not in sync yet.
	Resuming State = "resuming"
	// Single means that the primary runs with --copies=1 and its copies are being removed.
	Single State = "single"
)

// A Member is an nsqd in a Config. The zero Member is nobody.
type Member struct {
	ID      string `json:"id"`
	Address string `json:"address"` // its HTTP address when it was recorded
}

// A Former is an nsqd whose copy receives no updates, but may hold messages that no other nsqd has.
type Former struct {
	Member
	Since time.Time `json:"since"`
}

// An Obsolete permits an nsqd to delete its copy, provided that Session was the last replication
// session of that copy. Only the primary and that nsqd know the number beforehand.
type Obsolete struct {
	ID      string `json:"id"`
	Session uint64 `json:"session,string"`
}

// Completeness states whether a failover covered all unfinished messages of the primary.
type Completeness string

// The values of Completeness.
const (
	Complete   Completeness = "complete"
	Incomplete Completeness = "incomplete"
	Unknown    Completeness = "unknown"
)

// A Failover describes the most recent failover of a primary. The zero value means that there was
// none.
type Failover struct {
	By           Member       `json:"by"` // the replica, or another holder until the replica takes part
	At           time.Time    `json:"at"`
	Completeness Completeness `json:"completeness"`
	HandedOver   bool         `json:"handed_over,omitempty"` // the primary requested it
	Messages     int64        `json:"messages"`              // moved into By's queues, counted per channel
	Imported     bool         `json:"imported,omitempty"`    // By has moved all of them
	Replicated   bool         `json:"replicated,omitempty"`  // By has also replicated them, or runs with --copies=1
}

// A Config is the registry's record of one primary and the nsqds that hold copies of its messages.
// The zero Config means that there is no record.
type Config struct {
	Primary  Member `json:"primary"`
	Instance string `json:"instance"` // the primary's process
	Epoch    uint64 `json:"epoch"`    // increases with every change
	State    State  `json:"state"`
	Stopped  bool   `json:"stopped,omitempty"` // the primary has exited gracefully and is expected to return
	// TakeoverAfter is the primary's failover delay; 0 disables automatic failover.
	TakeoverAfter time.Duration `json:"takeover_after"`

	Replica  Member     `json:"replica,omitzero"` // the last replica that was in sync
	Joining  Member     `json:"joining,omitzero"` // the replica that is catching up to replace it
	Former   []Former   `json:"former,omitempty"`
	Obsolete []Obsolete `json:"obsolete,omitempty"`

	Backlog  int64    `json:"backlog,omitempty"` // the primary's unfinished messages at its last report while not in sync
	Failover Failover `json:"failover,omitzero"`
	// Created is when a new data directory appeared at its address; zero once it has moved or the record was rebuilt.
	Created time.Time `json:"created"`
	Started time.Time `json:"started"` // when the primary's process took charge
	Changed time.Time `json:"changed"`
}

const (
	// MaxListed bounds Former and Obsolete. A copy that is dropped from either list is safe: its
	// holder reports it again.
	MaxListed = 16
	// Retention is how long a former replica stays listed, a failover is remembered, and a record
	// outlives all of its nsqds.
	Retention = 30 * 24 * time.Hour
)

// FailedOver reports whether the holders deliver the primary's messages.
func (c Config) FailedOver() bool { return c.State == FailedOver }

// Holders returns the nsqds whose copies may be needed, the replica first.
func (c Config) Holders() []Member {
	var all []Member
	for _, m := range []Member{c.Replica, c.Joining} {
		if m.ID != "" {
			all = append(all, m)
		}
	}
	for _, f := range c.Former {
		all = append(all, f.Member)
	}
	return all
}

// Holds reports whether the nsqd with that ID is among the Holders.
func (c Config) Holds(id string) bool {
	return slices.ContainsFunc(c.Holders(), func(m Member) bool { return m.ID == id })
}

// ReliesOn reports whether the nsqd with that ID is the replica, and a failover to it is still possible.
func (c Config) ReliesOn(id string) bool { return c.Replica.ID == id && !c.FailedOver() }

// Replaces reports whether c is the record of a new data directory that appeared at old's address
// after old's primary had started there.
func (c Config) Replaces(old Config) bool {
	return c.Primary.Address == old.Primary.Address && c.Created.After(old.Started)
}

// Expired reports whether the record can be removed because it has not changed for Retention and
// none of its nsqds is registered.
func (c Config) Expired(now time.Time, registered func(id string) bool) bool {
	return now.Sub(c.Changed) > Retention && !registered(c.Primary.ID) &&
		!slices.ContainsFunc(c.Holders(), func(m Member) bool { return registered(m.ID) })
}

// A Status is a Config together with what the registry knows about its primary. It is the response
// of nsqlookupd's GET /replication.
type Status struct {
	Config
	// Running reports whether the primary is registered and responsive.
	Running bool `json:"running"`
	// Replaced reports that the primary is not running, and that its address belongs to a running
	// primary whose record Replaces this one.
	Replaced bool `json:"replaced,omitempty"`
	// ReplicaOf lists the IDs of the other primaries that rely on this nsqd; see Config.ReliesOn.
	ReplicaOf []string `json:"replica_of,omitempty"`
}

// A Node is a registered nsqd. nsqlookupd's GET /replication/nodes returns Nodes.
type Node struct {
	ID       string `json:"id"` // empty if the nsqd has none, or if the registry is upstream nsqlookupd
	TCP      string `json:"tcp_address"`
	HTTP     string `json:"http_address"`
	Hostname string `json:"hostname"`
	Domain   string `json:"failure_domain"`
	Zone     string `json:"topology_zone"`
	Region   string `json:"topology_region,omitempty"`
	State    string `json:"state,omitempty"` // see cluster.ListedNSQD
}

// Nodes lists the registered nsqraft nsqds. Upstream nsqds are omitted.
type Nodes struct {
	Nodes []Node `json:"nodes"`
	// Refused has the first source addresses of the nsqds that --allow-config-from-cidr excludes from Nodes.
	Refused []string `json:"refused_addresses,omitempty"`
}
