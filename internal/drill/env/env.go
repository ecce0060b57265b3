package env

import (
	"context"
	"strings"
	"time"

	"nsqraft/internal/admin/credentials"
)

// A Kind is a type of fault. Its string is the name used in flags, histories and reports.
type Kind string

const (
	Kill      Kind = "kill"       // SIGKILL; restarted at the end
	Stop      Kind = "stop"       // SIGTERM; restarted at the end
	Drain     Kind = "drain"      // drain an nsqd, and kill it if it still runs after Amount; restarted at the end
	Pause     Kind = "pause"      // SIGSTOP
	Throttle  Kind = "throttle"   // let the process run for only Percent of about every Amount, as a CPU quota does
	Isolate   Kind = "isolate"    // partition a member from all other members, in both directions
	Cut       Kind = "cut"        // block traffic from Targets[0] to Targets[1], in that direction only
	Deaf      Kind = "deaf"       // block traffic from the other members to the target
	Mute      Kind = "mute"       // block traffic from the target to the other members
	Inbound   Kind = "inbound"    // drop the connections to the target's Raft port; those that it opens still work
	OneWay    Kind = "one_way"    // drop the connections that Targets[0] opens to Targets[1]; the reverse ones still work
	BlackHole Kind = "black_hole" // drop the target's large packets to other members, as a wrong MTU does
	Split     Kind = "split"      // partition Targets, as a group, from the other members
	Delay     Kind = "delay"      // delay traffic between Targets and the other members by Amount, with Jitter
	Thin      Kind = "thin"       // limit traffic between Targets and the other members to Rate
	Loss      Kind = "loss"       // drop Percent of the packets that the target sends to other members
	Reorder   Kind = "reorder"    // like Loss, but delay the packets by Amount (default 15 ms) so that others overtake them
	CutOff    Kind = "cut_off"    // partition an nsqd from all members and nsqds, in both directions, but not from clients
	Unreach   Kind = "unreach"    // connections to the node's client ports hang
	DiskFull  Kind = "disk_full"  // the node's data directory has no free space
	Cramped   Kind = "cramped"    // leave space for half a snapshot, and request a snapshot
	SlowFsync Kind = "slow_fsync" // each fsync takes Amount longer
	DiskHang  Kind = "disk_hang"  // no write or fsync returns
	TornLog   Kind = "torn_log"   // kill, truncate or overwrite the end of the log, and restart
	FlipBit   Kind = "flip_bit"   // kill, flip a bit in the log, and restart
	Wipe      Kind = "wipe"       // kill and empty the data directory; restarted at the end
	Replace   Kind = "replace"    // like Wipe; the end also runs nsqctl cluster wait
	Remove    Kind = "remove"     // remove a running member with nsqctl; at the end it is wiped and rejoins
	Copy      Kind = "copy"       // stop and copy the data directory; restarted at the end
	Restore   Kind = "restore"    // kill and replace the data with the last Copy; restarted at the end
	Recover   Kind = "recover"    // Wipe a majority and force a new cluster with nsqctl; Targets join it at the end
	Rebuild   Kind = "rebuild"    // back up the registry and Wipe all members; the end restores it into a new cluster
	Upgrade   Kind = "upgrade"    // stop an older version; the end starts the current version
	ClockJump Kind = "clock_jump" // move the wall clock by Amount
	LateClock Kind = "late_clock" // restart with the wall clock offset by Amount; the end corrects the clock
	PowerCut  Kind = "power_cut"  // kill, and discard unsynced data

	// Custom is a fault that the user defines. Only a CustomEnv injects it, and Kinds omits it.
	Custom Kind = "custom"
)

// Kinds returns the built-in fault kinds, in declaration order.
func Kinds() []Kind {
	return []Kind{
		Kill, Stop, Drain, Pause, Throttle,
		Isolate, Cut, Deaf, Mute, Inbound, OneWay, BlackHole, Split, Delay, Thin, Loss, Reorder, CutOff, Unreach,
		DiskFull, Cramped, SlowFsync, DiskHang, TornLog, FlipBit, Wipe,
		Replace, Remove, Copy, Restore, Recover, Rebuild, Upgrade,
		ClockJump, LateClock, PowerCut,
	}
}

// A Fault describes one fault to inject. Network faults affect the Raft links between members,
// so clients still reach a partitioned member. Only CutOff affects the links of nsqds.
type Fault struct {
	Kind    Kind
	Targets []string // names of members or nsqds
	Amount  time.Duration
	Jitter  time.Duration
	Percent int
	Rate    int // bits per second, in each direction between two members
}

// A Node is an nsqlookupd or nsqd, with the addresses at which clients reach it.
type Node struct {
	Name      string
	TCP, HTTP string // where clients connect; through a proxy where the environment has one
	DirectTCP string // like TCP, but never through a proxy; "" means TCP
	Log       string // path of the log file; "" if it is not readable
	PID       int    // 0 if unknown or not running

	// Shown holds the credentials that clients present to the node. Clients use TLS with an
	// nsqlookupd whose HTTP address is an https URL, and with an nsqd that offers TLS if Shown
	// has a TLS configuration.
	Shown credentials.Credentials

	// MinTimeout is the option of the same name with which the environment was opened; see Limit.
	MinTimeout time.Duration
}

// Limit returns timeout, raised to n.MinTimeout. Tests set that minimum, so that no timeout expires on a
// slow machine. Use Limit for a timeout whose expiry is a failure, and not for a duration that must pass,
// such as the time after which a node counts as silent.
func (n Node) Limit(timeout time.Duration) time.Duration { return max(timeout, n.MinTimeout) }

// URL returns the base URL of the node's HTTP API, without a trailing slash.
func (n Node) URL() string {
	if strings.Contains(n.HTTP, "://") {
		return strings.TrimSuffix(n.HTTP, "/")
	}
	return "http://" + n.HTTP
}

// Secure reports whether the node's HTTP address is an https URL.
func (n Node) Secure() bool { return strings.HasPrefix(n.HTTP, "https://") }

// An Env is a cluster into which faults can be injected. It affects only the resources that it
// started or was given. Only Nodes and NSQDs are safe for concurrent use.
type Env interface {
	// Name returns the environment's name in reports: processes, netns, compose or hooks.
	Name() string
	// Nodes and NSQDs return the members and the nsqds. Only the PIDs change between calls.
	Nodes() []Node
	NSQDs() []Node
	// Missing returns the reason why faults of kind k are unavailable, or "" if they are
	// available.
	Missing(k Kind) string
	// Begin injects f and returns when it is in effect. verified reports that the effect was
	// observed, and not only that a command succeeded.
	Begin(ctx context.Context, f Fault) (verified bool, err error)
	// End undoes f. Except for Replace, it does not wait for the cluster to recover. Like a
	// supervisor, it restarts a node that exited because of the fault. Like an operator, it
	// first empties the data directory of a node that could not run with corrupted data.
	End(ctx context.Context, f Fault) error
	// Heal undoes all faults, whatever caused them.
	Heal(ctx context.Context) error
	// Close stops the processes and removes the resources that the environment created. The
	// error lists what could not be removed. Close may be called twice, and after an
	// interrupt.
	Close() error
}
