package queue

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/redo"
	"nsqraft/nsqd/internal/replication"
)

// A queueEnv holds the settings and services that all topics and channels of a Broker share. They
// have no other access to the broker.
type queueEnv struct {
	// Read-only once a topic exists.
	fs          datadir.FS // redo, if that is not nil
	redo        *redo.Log  // nil unless syncsPublishes
	opts        *options.Options
	log         hclog.Logger
	started     time.Time
	crashes     crashRecord
	damage      *damageReport
	restored    bool // a redo log has restored the queue files at the start
	zoneAware   bool
	probe       Probe
	health      *health
	reserve     *reserve     // may be nil; see newReserve
	moveReserve *moveReserve // may be nil; see newMoveReserve
	metadata    *metadataFile
	lookupd     *lookup.Client
	replication replication.Log    // nil without message replication
	skipTorn    bool               // see Broker.Replicate
	segments    map[string][]int64 // at the start; see listFiles
	background  *sync.WaitGroup    // Broker.Release waits for it
	stopping    context.Context    // cancelled when the server begins to close

	ids       idGenerator
	load      deliveryLoad
	budget    memoryBudget
	refusals  refusals
	finished  diskqueue.Budget           // for the finished messages in all disk queues
	policies  atomic.Pointer[policy.Set] // see topicTable.applyPolicies
	loading   atomic.Pointer[dataFiles]  // the listing during Broker.Load, and otherwise nil
	moves     atomic.Uint64              // counts the moves between queues, before their sources finish the messages
	diskLow   atomic.Bool                // the last measurement found less than lowSpace bytes free
	published atomic.Bool                // a publish has begun since replicationQueues.Published
	draining  atomic.Bool                // new topics and messages are rejected
	gate      deliveryGate
}

// clock returns the monotonic time since the server was created, in nanoseconds.
func (e *queueEnv) clock() int64 { return int64(time.Since(e.started)) }

// memoryFor returns the limit on memory-only messages for a topic or channel with the given store,
// which is nil for an ephemeral queue.
func (e *queueEnv) memoryFor(store *store) int64 {
	switch {
	case store == nil:
		return e.opts.MemQueueSize
	case e.draining.Load():
		return 0
	}
	return memoryLimit(e.opts)
}
