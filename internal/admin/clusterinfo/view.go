package clusterinfo

import (
	"errors"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
)

// A View is a snapshot of everything that a Poller knows. A published View and the data that it points
// to are immutable, so callers may keep it.
type View struct {
	At       time.Time
	Lookupds []*Lookupd // in the configured order
	Nodes    []*Node    // nsqds, sorted by address
	Topics   []*Topic   // sorted by name
}

// Topic returns the topic called name, nil if it is unknown.
func (v *View) Topic(name string) *Topic {
	i, ok := slices.BinarySearchFunc(v.Topics, name, func(t *Topic, name string) int { return strings.Compare(t.Name, name) })
	if !ok {
		return nil
	}
	return v.Topics[i]
}

// Node returns the nsqd with this HTTP address (or hostname:port), nil if it is unknown.
func (v *View) Node(address string) *Node {
	i, ok := slices.BinarySearchFunc(v.Nodes, address, func(n *Node, address string) int { return strings.Compare(n.Address, address) })
	if ok {
		return v.Nodes[i]
	}
	for _, n := range v.Nodes {
		if address == n.HTTPAddress() || address == joinPort(n.Hostname, n.HTTPPort) {
			return n
		}
	}
	return nil
}

// Cluster returns the most authoritative cluster status among the reachable nsqlookupds, preferring
// the leader's, and the nsqlookupd that reported it. It returns nil if none has /cluster. If there are
// several clusters, it returns the status of one of them.
func (v *View) Cluster() (c *Cluster, from *Lookupd) {
	for _, l := range v.Lookupds {
		if l.Cluster == nil || l.State != Up {
			continue
		}
		if from == nil || moreAuthoritative(l, from) {
			from = l
		}
	}
	if from == nil {
		return nil, nil
	}
	return from.Cluster, from
}

// moreAuthoritative reports whether a's cluster status is more authoritative than b's. It prefers, in
// order: a member that was not left behind by a recovery (such a member knows only the old cluster),
// the leader, the higher term, and the later response.
func moreAuthoritative(a, b *Lookupd) bool {
	left := func(l *Lookupd) bool { return l.Cluster.RecoveredBy != "" }
	if left(a) != left(b) {
		return left(b)
	}
	leads := func(l *Lookupd) bool { return l.Cluster.Role == "leader" }
	if leads(a) != leads(b) {
		return leads(a)
	}
	if a.Cluster.Term != b.Cluster.Term {
		return a.Cluster.Term > b.Cluster.Term
	}
	return a.AnsweredAt.After(b.AnsweredAt)
}

// A State is the reachability of a daemon.
type State string

const (
	Up       State = "up"       // the last request succeeded
	Suspect  State = "suspect"  // recent requests failed; the data shown is older
	Down     State = "down"     // no response for 15 s, or the connection was refused
	Draining State = "draining" // a draining nsqd, which rejects publishes
	Unknown  State = "unknown"  // not polled yet
)

// A Lookupd is one nsqlookupd.
type Lookupd struct {
	Address    string // as configured
	State      State
	Err        error     // error of the last poll; nil if it succeeded
	AnsweredAt time.Time // zero: never
	RoundTrip  time.Duration
	Version    string
	StaleMS    int64    // X-Nsq-Stale-Ms of its last response; -1: upstream NSQ, or unknown
	Index      uint64   // X-Nsq-Index; 0: upstream NSQ
	Cluster    *Cluster // nil: not replicated
	Producers  []*Producer
	Topics     []string            // registered topics, sorted
	Channels   map[string][]string // registered channels, by topic, of the topics that none of Producers has

	ChannelsUnread []string // keys of Channels whose channels were not read yet
	Paused         []string // in its registry: "topic" or "topic/channel"

	// Unregistered holds the channels that no connected nsqd has registered. It is empty for upstream NSQ,
	// for which RegistryOnly and ChannelCounts are set instead.
	Unregistered []cluster.UnregisteredChannel
	// RegistryOnly holds, by topic that one of Producers has, the registered channels that none of them
	// has. A Poller needs a few rounds to find them; see Client.CompleteChannels.
	RegistryOnly map[string][]string
	// ChannelCounts holds, by durable channel name, the number of registered topics that have it. It is
	// nil if it is unknown, or if no topic is active.
	ChannelCounts map[string]int

	Policies *RegistryPolicies // nil if it does not support policies
}

// Status returns the cluster status that l reported in the last poll, even if l rejected lookups. It
// returns nil if l did not respond or is not replicated.
func (l *Lookupd) Status() *Cluster {
	if l.State == Up {
		return l.Cluster
	}
	if e, ok := errors.AsType[*NotReadyError](l.Err); ok {
		return e.Cluster
	}
	return nil
}

// A Node is one nsqd.
type Node struct {
	Producer        // includes Topics with tombstones; reported by the nsqlookupds or by the nsqd itself
	Address  string // HTTP address, which identifies the nsqd everywhere
	State    State
	Err      error      // error of the last poll
	StatsAt  time.Time  // when Stats was received; zero: never
	Stats    *NodeStats // last known stats, without clients; nil if it has never responded
	// Late is set if the nsqd responds, but its stats are older than five intervals
	// because they are too expensive to poll more often.
	Late      bool
	RoundTrip time.Duration
	Lookupds  []string  // addresses of the nsqlookupds that list it; the last known ones while none responds
	GoneSince time.Time // since when no nsqlookupd lists it; zero if one does

	Depth, InFlight, Clients, Messages, Finished int64 // sums over Stats

	// Read from /metrics and /copies of nsqraft's nsqd every few seconds; -1 or zero if unknown.
	DiskFreeBytes      int64           // -1: unknown
	DiskGrowth         int64           // of the backlog on disk, in bytes per second
	CertificateExpires int64           // unix seconds
	Full               bool            // it has reached its connection limit, so new clients wait
	Deaf               bool            // its advertised TCP address refuses connections
	Alone              bool            // it runs with --copies=2, but no replica has all of its messages
	Copies             *cluster.Copies // nil if unknown, and for upstream nsqd

	Enforcement Enforcement // at StatsAt; zero if its nsqlookupds never had a policy

	// Failover is the registry's record of the failover of this data directory. It is nil if there was none,
	// or if the nsqd serves its messages again. After a complete failover, the queues in Stats are empty.
	Failover *cluster.Copy

	recordedID string // of its data directory, according to the registry; only set while it does not respond
	failedOver bool   // it has departed and a replica delivers its messages, so Stats is left out of all sums
}

// Stale reports whether the nsqd is not responding, so that its numbers are the last known values.
func (n *Node) Stale() bool { return n.State != Up && n.State != Draining }

// A Topic aggregates a topic over all nsqds. Its numbers are sums over each nsqd's last response.
type Topic struct {
	Name                                             string
	Depth, MemoryDepth, BackendDepth                 int64
	MessageCount, MessageBytes                       int64
	Paused                                           bool           // on at least one nsqd
	PausedOn                                         int            // number of nsqds on which it is paused
	PausedInRegistry                                 bool           // an nsqd that creates the topic starts it paused; see View.Distrust
	Nodes                                            []*TopicOnNode // sorted by address
	Channels                                         []*Channel     // sorted by name; includes channels that exist only in the registry
	Clients                                          int64          // consumers of all channels
	InFlight, Deferred, Requeued, TimedOut, Finished int64          // of all channels
	StaleNodes                                       int            // number of Nodes that are not responding
	Registered                                       bool           // an nsqlookupd lists the topic
	E2ELatency                                       *LatencyStats  // maximum over the nsqds for each percentile; nil if not tracked
	Policy                                           *policy.Status // of its own queue, summed as for a Channel
}

// Inactive reports whether no nsqd has the topic.
func (t *Topic) Inactive() bool { return len(t.Nodes) == 0 }

// Receivers returns the channels that receive the topic's messages: those that an nsqd has or, if the
// topic is inactive, those with which an nsqd will create it. A tool's channel only gets copies, and is
// omitted. The caller must not modify the result.
func (t *Topic) Receivers() []*Channel {
	takesNothing := func(c *Channel) bool { return c.Inactive() || wire.DisplayChannel(c.Name) }
	if t.Inactive() || !slices.ContainsFunc(t.Channels, takesNothing) {
		return t.Channels
	}
	return slices.DeleteFunc(slices.Clone(t.Channels), takesNothing)
}

// OnlyReceiver reports whether the named channel is the only one that receives the topic's messages.
func (t *Topic) OnlyReceiver(channel string) bool {
	receivers := t.Receivers()
	return len(receivers) == 1 && receivers[0].Name == channel
}

// Channel returns the channel called name, nil if it is unknown.
func (t *Topic) Channel(name string) *Channel {
	i, ok := slices.BinarySearchFunc(t.Channels, name, func(c *Channel, name string) int { return strings.Compare(c.Name, name) })
	if !ok {
		return nil
	}
	return t.Channels[i]
}

// A TopicOnNode is a topic on one nsqd. If the nsqd has never responded, its topics come from the
// nsqlookupds, and only the name is set in Stats.
type TopicOnNode struct {
	Node       *Node
	Stats      *TopicStats // never nil
	Tombstoned bool
}

// A Channel aggregates a channel over all nsqds.
type Channel struct {
	Name, Topic                                          string
	Depth, MemoryDepth, BackendDepth, InFlight, Deferred int64
	MessageCount, Requeued, TimedOut, Clients            int64
	Finished                                             int64 // see ChannelStats.Finished; clamped at 0 for each nsqd
	ZoneLocal, RegionLocal, Global                       int64
	Paused                                               bool
	PausedOn                                             int
	PausedInRegistry                                     bool // an nsqd that creates the channel starts it paused
	Nodes                                                []*ChannelOnNode
	StaleNodes                                           int
	E2ELatency                                           *LatencyStats

	// Unregistered is the registry's record of a channel that no connected nsqd has registered. It is nil
	// for other channels, and if the nsqlookupds do not report it.
	Unregistered *cluster.UnregisteredChannel

	// Policy is the sum over the nsqds that report one, or nil. Applied and Blocked are those of the first
	// nsqd that has any, Full is true if it is true on any, and IdleSeconds is the minimum.
	Policy *policy.Status
}

// Inactive reports whether no nsqd is known to have the channel.
func (c *Channel) Inactive() bool { return len(c.Nodes) == 0 }

// A ChannelOnNode is a channel on one nsqd.
type ChannelOnNode struct {
	Node  *Node
	Stats *ChannelStats
}
