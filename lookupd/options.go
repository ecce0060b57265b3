package lookupd

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/logline"
	"nsqraft/lookupd/internal/replica"
)

// Options configures a Server. Each field's tag names its flag. The key in the configuration file
// is the flag name with '_' for '-'. Start from DefaultOptions, and call Validate before use.
type Options struct {
	// Options of upstream nsqlookupd.

	TCPAddress              string        `flag:"tcp-address" usage:"<addr>:<port> to listen on for TCP clients (nsqd)"`
	HTTPAddress             string        `flag:"http-address" usage:"<addr>:<port> to listen on for HTTP clients"`
	BroadcastAddress        string        `flag:"broadcast-address" usage:"address that this nsqlookupd advertises to nsqds (default: the OS hostname)"`
	InactiveProducerTimeout time.Duration `flag:"inactive-producer-timeout" usage:"how long an nsqd stays in /lookup and /nodes after its last PING"`
	TombstoneLifetime       time.Duration `flag:"tombstone-lifetime" usage:"how long a tombstone hides an nsqd from lookups of a topic"`
	LogLevel                logline.Level `flag:"log-level" usage:"log verbosity: debug, info, warn, error or fatal"`
	LogPrefix               string        `flag:"log-prefix" usage:"log message prefix"`
	LogFormat               string        `flag:"log-format" usage:"log format: stock (upstream NSQ's text format) or json"`
	Verbose                 bool          `flag:"verbose" usage:"accepted for compatibility; has no effect"`

	// Cluster options. Without them, nsqlookupd runs standalone and in memory.

	DataPath       string   `flag:"data-path" usage:"directory for this member's Raft log and snapshots; if empty, nsqlookupd runs standalone and in memory"`
	NodeID         string   `flag:"node-id" usage:"permanent ID of this member in the cluster (default: the ID stored in --data-path, else the OS hostname)"`
	RaftAddress    string   `flag:"raft-address" usage:"<addr>:<port> to listen on for Raft traffic from the other members"`
	RaftAdvertise  string   `flag:"raft-advertise" usage:"<host>:<port> at which the other members reach this one; a host name is resolved again for each connection (default: this member's entry in --initial-cluster, else --broadcast-address with the port of --raft-address)"`
	InitialCluster []string `flag:"initial-cluster" usage:"<id>=<host>:<port>,... of all initial members, used to form a new cluster; must be the same on each member"`
	Join           string   `flag:"join" usage:"comma-separated Raft <host>:<port> of members of a running cluster to join, of which one must be reachable (may be given several times), or 'wait' to wait until a member receives POST /cluster/add"`

	RaftLogStore string `flag:"raft-log-store" usage:"where the Raft log is stored: wal or boltdb; an existing log is migrated at startup"`

	RaftTiming         string        `flag:"raft-timing" usage:"preset for the Raft heartbeat, election and leader lease timeouts: lan or wan"`
	HeartbeatTimeout   time.Duration `flag:"raft-heartbeat-timeout" usage:"how long a follower waits for the leader before starting an election; 0 uses the --raft-timing preset"`
	ElectionTimeout    time.Duration `flag:"raft-election-timeout" usage:"how long a candidate waits for votes; must be at least the heartbeat timeout; 0 uses the --raft-timing preset"`
	LeaderLeaseTimeout time.Duration `flag:"raft-leader-lease-timeout" usage:"how long a leader stays leader without contact with a quorum; must be at most the heartbeat timeout; 0 uses the --raft-timing preset"`

	SessionGrace    time.Duration `flag:"session-grace" usage:"how long the nsqds registered through a failed member stay listed; must be at least 31s"`
	ServeStaleAfter time.Duration `flag:"serve-stale-after" usage:"how long a starting member waits for a leader before it serves lookups from its stored registry, marked as stale"`
	MaxConnections  int           `flag:"max-connections" usage:"maximum number of concurrent nsqd connections; further connections wait to be accepted"`

	CommittedReadsOnly bool `flag:"committed-reads-only" usage:"serve only committed registrations: without a quorum, close nsqd connections instead of answering PENDING"`

	// TLS and access control. Without them, every host may use upstream's routes and read the status.

	AllowConfigFromCIDR string `flag:"allow-config-from-cidr" usage:"comma-separated networks (CIDR), addresses and host names that may, without --auth-file, set policies, change the cluster, use the audit log and run replicating nsqds; loopback and the hosts of members and of replicating nsqds always may"`

	ClientTLSCert string `flag:"tls-cert" usage:"server certificate (PEM) for nsqds and HTTP clients; TLS and plaintext are served on the same ports"`
	ClientTLSKey  string `flag:"tls-key" usage:"private key (PEM) of --tls-cert"`
	ClientTLSCA   string `flag:"tls-root-ca-file" usage:"CA certificates (PEM) used to verify client certificates for --auth-file"`
	TLSRequired   bool   `flag:"tls-required" usage:"reject clients that do not use TLS, which includes every upstream nsqd"`
	AuthFile      string `flag:"auth-file" usage:"file that assigns the roles viewer, publisher, nsqd, operator, admin and member to tokens and client certificates; reloaded when it changes (default: no access control)"`

	OperatorHTTPAddress string `flag:"operator-http-address" usage:"separate <addr>:<port> for the admin endpoints (cluster changes, backups and /debug), which --http-address then rejects; this address is advertised to the other members and nsqctl (default: --http-address serves all endpoints)"`

	TLSCert string `flag:"raft-tls-cert" usage:"certificate (PEM) for mutual TLS on the Raft port; if set, every member must present a certificate"`
	TLSKey  string `flag:"raft-tls-key" usage:"private key (PEM) of --raft-tls-cert"`
	TLSCA   string `flag:"raft-tls-ca" usage:"CA certificate (PEM) that signed every member's certificate"`

	RaftAllowPlaintext bool `flag:"raft-allow-plaintext" usage:"with --raft-tls-cert, also communicate with members that have no certificate yet; the Raft port is unauthenticated, so set this only while enabling TLS on a running cluster"`

	defaultNodeID bool // --node-id was not given
}

// NoteDefault records that the user did not set flag. If that is "node-id", Validate
// replaces NodeID with the ID stored in DataPath.
func (o *Options) NoteDefault(flag string) {
	if flag == "node-id" {
		o.defaultNodeID = true
	}
}

// DefaultOptions returns the options of an nsqlookupd without flags: upstream's defaults,
// standalone and in memory.
func DefaultOptions() *Options {
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	member := replica.DefaultOptions()
	return &Options{
		TCPAddress:              "0.0.0.0:4160",
		HTTPAddress:             "0.0.0.0:4161",
		BroadcastAddress:        host,
		InactiveProducerTimeout: 5 * time.Minute,
		TombstoneLifetime:       member.TombstoneLifetime,
		LogLevel:                logline.Level(hclog.Info),
		LogPrefix:               "[nsqlookupd] ",
		LogFormat:               "stock",
		NodeID:                  host,
		RaftAddress:             "0.0.0.0:4162",
		RaftLogStore:            member.RaftLogStore,
		RaftTiming:              member.RaftTiming,
		SessionGrace:            member.SessionGrace,
		ServeStaleAfter:         member.ServeStaleAfter,
		MaxConnections:          65536,
	}
}

// Validate is Check without the warnings.
func (o *Options) Validate() error {
	_, err := o.Check()
	return err
}

// Check validates the options and sets the derived options. A questionable
// value with which upstream nsqlookupd works yields a warning and is replaced if necessary.
// Errors and warnings name the flag.
func (o *Options) Check() (warnings []string, err error) {
	var w typed.Warnings
	if err := o.validate(&w); err != nil {
		return nil, err
	}
	return w, nil
}

// validate implements Check. It adds the warnings to w, and returns the first error.
func (o *Options) validate(w *typed.Warnings) error {
	if o.InactiveProducerTimeout <= 0 {
		return errors.New("--inactive-producer-timeout must be greater than 0")
	}
	// Fit replaces a value that is out of range, and adds a warning. Its last arguments are the minimum, the maximum
	// and the replacement for a value below the minimum. The first call can only lower its value, because of the check
	// above.
	typed.Fit(w, "inactive-producer-timeout", &o.InactiveProducerTimeout, 1, typed.Forever, 1)
	typed.Fit(w, "tombstone-lifetime", &o.TombstoneLifetime, 0, typed.Forever, 0)
	if o.MaxConnections < 1 {
		return errors.New("--max-connections must be at least 1")
	}

	if (o.ClientTLSCert == "") != (o.ClientTLSKey == "") {
		return errors.New("--tls-cert and --tls-key must be set together")
	}
	if o.ClientTLSCert == "" && (o.TLSRequired || o.ClientTLSCA != "") {
		return errors.New("--tls-required and --tls-root-ca-file require --tls-cert")
	}
	if _, err := access.ParseHosts(o.AllowConfigFromCIDR); err != nil {
		return err
	}
	if err := o.validateListeners(w); err != nil {
		return err
	}

	// Upstream nsqlookupd starts with any broadcast address, so an address that other hosts cannot reach is only a
	// warning. The exception is a cluster member that gets its Raft address neither from --raft-advertise nor from
	// --initial-cluster. That member would advertise the broadcast address, and the other members could not connect.
	unreachable := o.normalizeBroadcastAddress()
	clustered := o.member().Clustered()
	derivesRaftAddress := clustered && o.RaftAdvertise == "" && len(o.InitialCluster) == 0
	if unreachable != nil && derivesRaftAddress {
		return fmt.Errorf("%w; it would become this member's Raft address: correct it or set --raft-advertise", unreachable)
	}
	if err := o.validateMember(); err != nil {
		return err
	}

	// The warning follows validateMember, because that call determines RaftAdvertise.
	switch {
	case unreachable == nil:
	case clustered: // nsqds and nsqctl find the other members by this address
		o.BroadcastAddress, _, _ = net.SplitHostPort(o.RaftAdvertise)
		w.Addf("%v; using %s, the host of the Raft address", unreachable, o.BroadcastAddress)
	default: // a standalone member has no better address
		w.Addf("%v; nsqds may fail to query this nsqlookupd for channels", unreachable)
	}
	return nil
}

// member returns the options of the Raft member.
func (o *Options) member() *replica.Options {
	return &replica.Options{
		DataPath: o.DataPath, NodeID: o.NodeID, InitialCluster: o.InitialCluster, Join: o.Join, RaftAdvertise: o.RaftAdvertise,
		RaftLogStore: o.RaftLogStore, RaftTiming: o.RaftTiming, HeartbeatTimeout: o.HeartbeatTimeout,
		ElectionTimeout: o.ElectionTimeout, LeaderLeaseTimeout: o.LeaderLeaseTimeout,
		SessionGrace: o.SessionGrace, ServeStaleAfter: o.ServeStaleAfter, TombstoneLifetime: o.TombstoneLifetime,
	}
}

// validateMember validates the cluster options. It also sets those that the user may omit: NodeID, RaftAdvertise
// and the Raft timeouts.
func (o *Options) validateMember() error {
	if o.defaultNodeID {
		// Without --node-id, NodeID is the host name. A member must keep its stored ID if the host name changes.
		o.NodeID = replica.DefaultNodeID(o.DataPath, o.NodeID, o.InitialCluster)
	}

	// m is a copy of the cluster options.
	m := o.member()
	// A standalone member has no Raft port. A key or a CA without a certificate fails the next check instead.
	if !m.Clustered() && (o.TLSCert != "" || o.RaftAdvertise != "") {
		return errors.New("--raft-tls-* and --raft-advertise apply only to cluster members and require --data-path")
	}
	hasCert, hasKey, hasCA := o.TLSCert != "", o.TLSKey != "", o.TLSCA != ""
	if hasCert != hasKey || hasCert != hasCA {
		return errors.New("--raft-tls-cert, --raft-tls-key and --raft-tls-ca must be set together")
	}
	if o.RaftAllowPlaintext && !hasCert {
		return errors.New("--raft-allow-plaintext requires --raft-tls-cert")
	}

	if m.Clustered() {
		if err := typed.Address(o.RaftAddress); err != nil {
			return fmt.Errorf("--raft-address %w", err)
		}
		// The member advertises this address if neither --raft-advertise nor --initial-cluster gives one.
		_, port, _ := net.SplitHostPort(o.RaftAddress)
		m.Fallback = net.JoinHostPort(o.BroadcastAddress, port)
	}
	if err := m.Validate(); err != nil {
		return err
	}

	// m.Validate has filled in the defaults.
	o.RaftAdvertise = m.RaftAdvertise
	o.HeartbeatTimeout = m.HeartbeatTimeout
	o.ElectionTimeout = m.ElectionTimeout
	o.LeaderLeaseTimeout = m.LeaderLeaseTimeout
	return nil
}

func (o *Options) validateListeners(w *typed.Warnings) (err error) {
	if o.TCPAddress, err = typed.ListenAddress(w, "tcp-address", o.TCPAddress); err != nil {
		return err
	}
	if o.HTTPAddress, err = typed.ListenAddress(w, "http-address", o.HTTPAddress); err != nil {
		return err
	}
	if o.OperatorHTTPAddress != "" {
		if err := typed.Address(o.OperatorHTTPAddress); err != nil {
			return fmt.Errorf("--operator-http-address %w", err)
		}
	}
	return nil
}

// normalizeBroadcastAddress fills in the default and removes IPv6 brackets. It returns an
// error if other hosts cannot connect to the address.
func (o *Options) normalizeBroadcastAddress() error {
	if o.BroadcastAddress == "" {
		o.BroadcastAddress = DefaultOptions().BroadcastAddress
	}
	host, err := typed.Host(o.BroadcastAddress)
	if err != nil {
		return fmt.Errorf("--broadcast-address %w", err)
	}
	o.BroadcastAddress = host
	return nil
}
