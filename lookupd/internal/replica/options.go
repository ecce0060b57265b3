package replica

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/cli/typed"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// Options configures a Raft member. The fields correspond to the nsqlookupd flags of the same
// names.
type Options struct {
	DataPath       string   // empty: standalone and in memory
	NodeID         string   // permanent member ID
	RaftAdvertise  string   // advertised Raft address; empty: from InitialCluster, else Fallback
	Fallback       string   // default of RaftAdvertise
	InitialCluster []string // id=host:port
	Join           string   // comma-separated host:port, or joinWait
	RaftLogStore   string   // a storage.LogStore

	RaftTiming         string // a key of timings
	HeartbeatTimeout   time.Duration
	ElectionTimeout    time.Duration
	LeaderLeaseTimeout time.Duration

	SessionGrace      time.Duration
	ServeStaleAfter   time.Duration
	TombstoneLifetime time.Duration
}

// DefaultOptions returns the defaults of nsqlookupd.
func DefaultOptions() *Options {
	return &Options{
		RaftLogStore:      string(storage.LogStoreWAL),
		RaftTiming:        "lan",
		SessionGrace:      45 * time.Second,
		ServeStaleAfter:   10 * time.Second,
		TombstoneLifetime: 45 * time.Second,
	}
}

// minSessionGrace covers the reconnect time of an upstream nsqd, which notices a dead nsqlookupd
// at one 15 s tick and reconnects at the next. A shorter grace period would hide running nsqds.
const minSessionGrace = 31 * time.Second

// standaloneTiming is the timing preset of a standalone member. Users cannot select it.
const standaloneTiming = "alone"

// timings holds the presets of --raft-timing: the heartbeat, election and leader lease timeouts.
// With lan, a silent leader is replaced within 700 ms. Shorter timeouts cause spurious elections
// on a busy machine. The lease has the maximum allowed length, because no read relies on it. A
// standalone member has no peers to wait for.
var timings = map[string][3]time.Duration{
	"lan":            {200 * time.Millisecond, 200 * time.Millisecond, 200 * time.Millisecond},
	"wan":            {500 * time.Millisecond, 500 * time.Millisecond, 500 * time.Millisecond},
	standaloneTiming: {10 * time.Millisecond, 10 * time.Millisecond, 10 * time.Millisecond},
}

// Clustered reports whether the member can have peers, as opposed to running standalone.
func (o *Options) Clustered() bool {
	return o.DataPath != "" || len(o.InitialCluster) > 0 || o.Join != ""
}

// address returns the advertised Raft address.
func (o *Options) address() string {
	if o.RaftAdvertise == "" {
		return "localhost:0" // standalone: never dialled
	}
	return o.RaftAdvertise
}

// Validate fills in derived fields and returns the first problem that it finds. The error names
// the flag.
func (o *Options) Validate() error {
	if err := storage.LogStore(o.RaftLogStore).Validate(); err != nil {
		return err
	}
	if o.TombstoneLifetime < 0 {
		return errors.New("--tombstone-lifetime must not be negative")
	}
	if o.SessionGrace < minSessionGrace {
		return fmt.Errorf("--session-grace must be at least %v: an upstream nsqd needs up to 30s to reconnect", minSessionGrace)
	}
	if o.ServeStaleAfter < 0 {
		return errors.New("--serve-stale-after must not be negative")
	}
	if err := o.validateTimings(); err != nil || !o.Clustered() {
		return err
	}
	return o.validateCluster()
}

// validateTimings takes the timeouts that are zero from the preset. It then applies Raft's own rules for
// them, so that an error can name the flags.
func (o *Options) validateTimings() error {
	preset, ok := timings[o.RaftTiming]
	if !ok || o.RaftTiming == standaloneTiming {
		return fmt.Errorf("--raft-timing must be lan or wan, not %q", o.RaftTiming)
	}
	for i, d := range []*time.Duration{&o.HeartbeatTimeout, &o.ElectionTimeout, &o.LeaderLeaseTimeout} {
		if *d == 0 {
			*d = preset[i]
		}
		if *d < 5*time.Millisecond {
			return errors.New("--raft-heartbeat-timeout, --raft-election-timeout and --raft-leader-lease-timeout must be at least 5ms")
		}
	}
	if o.ElectionTimeout < o.HeartbeatTimeout {
		return fmt.Errorf("--raft-election-timeout (%v) must not be less than --raft-heartbeat-timeout (%v)",
			o.ElectionTimeout, o.HeartbeatTimeout)
	}
	if o.LeaderLeaseTimeout > o.HeartbeatTimeout {
		return fmt.Errorf("--raft-leader-lease-timeout (%v) must not be more than --raft-heartbeat-timeout (%v)",
			o.LeaderLeaseTimeout, o.HeartbeatTimeout)
	}
	return nil
}

// validateCluster checks the options of a member that can have peers. It also sets RaftAdvertise if that is
// empty: to the member's own entry in InitialCluster, or else to Fallback.
func (o *Options) validateCluster() error {
	if o.DataPath == "" {
		return errors.New("--initial-cluster and --join require --data-path, the directory for the Raft log")
	}
	if len(o.InitialCluster) > 0 && o.Join != "" {
		return errors.New("use --initial-cluster to form a cluster or --join to join one, not both")
	}
	if !validNodeID(o.NodeID) {
		return fmt.Errorf("--node-id %q must be 1 to 64 letters, digits, '.', '-' or '_'", o.NodeID)
	}

	members, err := parseMembers(o.InitialCluster)
	if err != nil {
		return err
	}
	if len(members) > 0 {
		self, ok := members[o.NodeID]
		if !ok {
			return fmt.Errorf("--initial-cluster has no entry for this member, --node-id %s", o.NodeID)
		}
		// The other members dial the address in the list, so this member must not advertise another one.
		if o.RaftAdvertise == "" {
			o.RaftAdvertise = self
		} else if o.RaftAdvertise != self {
			return fmt.Errorf("--raft-advertise %s differs from the address of %s in --initial-cluster, %s",
				o.RaftAdvertise, o.NodeID, self)
		}
	}

	if o.RaftAdvertise == "" {
		o.RaftAdvertise = o.Fallback
	}
	if err := typed.Reachable(o.RaftAdvertise); err != nil {
		return fmt.Errorf("--raft-advertise %w", err)
	}

	joinsByAddress := o.Join != "" && o.Join != joinWait // with joinWait, the node waits to be added by an operator
	if joinsByAddress && len(o.joinAddresses()) == 0 {   // for example, the value is only a comma
		return fmt.Errorf("--join %q has no address", o.Join)
	}
	for _, addr := range o.joinAddresses() {
		if err := typed.Reachable(addr); err != nil {
			return fmt.Errorf("--join %w", err)
		}
	}
	return nil
}

// joinAddresses returns the addresses in Join. There are none for joinWait.
func (o *Options) joinAddresses() []string {
	if o.Join == joinWait {
		return nil
	}
	return typed.List(o.Join)
}

func validNodeID(id string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"
	return len(id) >= 1 && len(id) <= 64 && strings.Trim(id, allowed) == ""
}

// parseMembers turns --initial-cluster into member id → address.
func parseMembers(entries []string) (map[string]string, error) {
	members := make(map[string]string, len(entries))
	seen := make(map[string]string, len(entries))
	for _, entry := range typed.List(strings.Join(entries, ",")) {
		id, addr, ok := strings.Cut(entry, "=")
		id, addr = strings.TrimSpace(id), strings.TrimSpace(addr)
		if !ok {
			return nil, fmt.Errorf("--initial-cluster: %q is not <id>=<host>:<port>", entry)
		}
		if !validNodeID(id) {
			return nil, fmt.Errorf("--initial-cluster: %q is not a valid member ID", id)
		}
		if err := typed.Reachable(addr); err != nil {
			return nil, fmt.Errorf("--initial-cluster: %s: %w", id, err)
		}
		if _, ok := members[id]; ok {
			return nil, fmt.Errorf("--initial-cluster lists %s twice", id)
		}
		if other, ok := seen[addr]; ok {
			return nil, fmt.Errorf("--initial-cluster gives %s and %s the same address %s", other, id, addr)
		}
		members[id] = addr
		seen[addr] = id
	}
	return members, nil
}

// sortedIDs returns the ids of members in order.
func sortedIDs(members map[string]string) []string { return slices.Sorted(maps.Keys(members)) }
