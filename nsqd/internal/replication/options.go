package replication

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/datadir"
)

// Options configure the replication of one nsqd.
type Options struct {
	ID       string // of the data directory
	Instance string // of the process
	Reused   bool   // the data directory had an ID before this process started
	// FollowsStop is set unless the previous process in the data directory crashed.
	FollowsStop bool
	// Self returns how this nsqd is registered. It is first called by a Step method or a Session.
	Self func() replicaset.Node
	// Lookupds has the addresses of the nsqlookupds that are configured at the start.
	Lookupds []string
	// Clusters returns the cluster IDs that the nsqlookupds have last reported to this process. unreachable means
	// that the last attempt to reach each nsqlookupd has failed. It does not block.
	Clusters func() (ids []string, unreachable bool)
	// Refused returns the replicaset.Nodes.Refused of the last call of Registry.Nodes. It does not block, and may be nil.
	Refused func() []string

	Copies            int           // --copies
	Required          bool          // --copies-required=2
	TakeoverAfter     time.Duration // --takeover-after
	TakeoverAfterStop time.Duration // --takeover-after-stop
	DiskPercent       int           // --copies-disk-percent
	OwnRegion         bool          // --copies-prefer-own-region
	SyncWrites        bool          // --sync-every=1: a replica syncs before it acknowledges
	SegmentSize       int64         // the most for a copy's files, in bytes

	Queues   Queues
	Registry Registry
	Network  Network
	Disk     Disk
	Stall    func() datadir.Stall // of Disk; does not block; nil if the disk never stalls
	Log      hclog.Logger
	Now      func() time.Time
	Random   func() uint64 // must be unpredictable
}

// DefaultSegmentSize is the usual Options.SegmentSize. A segment is read into memory as a whole.
const DefaultSegmentSize = 8 << 20

func (o *Options) member() replicaset.Member {
	return replicaset.Member{ID: o.ID, Address: o.Self().HTTP}
}

// signal wakes the receiver of a channel with capacity 1, and does not block.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func newSignal() chan struct{} { return make(chan struct{}, 1) }
