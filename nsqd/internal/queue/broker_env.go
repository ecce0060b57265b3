package queue

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/queue/internal/msgid"
	"nsqraft/nsqd/internal/replication"
)

// A queueEnv holds the settings and services that all topics and channels of a Broker share. They
// have no other access to the broker.
type queueEnv struct {
	// Read-only once a topic exists.
	dir         *datapath.Directory
	opts        *options.Options
	log         hclog.Logger
	started     time.Time
	zoneAware   bool
	probe       Probe
	disk        *diskspace.Monitor
	health      *diskspace.Health
	reserve     *diskspace.Reserve     // may be nil
	moveReserve *diskspace.MoveReserve // may be nil
	metadata    *datapath.Metadata
	lookupd     *lookup.Client
	replication replication.Log // nil without message replication
	background  *sync.WaitGroup // Broker.Release waits for it
	stopping    context.Context // cancelled when the server begins to close

	ids        *msgid.Generator
	load       deliveryLoad
	budget     memoryBudget
	pressure   memoryPressure
	refusals   refusals
	retentions retentions
	policies   atomic.Pointer[policy.Set] // see topicTable.applyPolicies
	moves      atomic.Uint64              // counts the moves between queues, before their sources finish the messages
	published  atomic.Bool                // a publish has begun since replicationQueues.Published
	draining   atomic.Bool                // new topics and messages are rejected
	gate       deliveryGate

	errorsReleased atomic.Pointer[chan struct{}] // nil until Broker.HoldReplicaErrors
}

// clock returns the monotonic time since the server was created, in nanoseconds.
func (e *queueEnv) clock() int64 { return int64(time.Since(e.started)) }

// logMemory returns the bytes that the messages in the message log may take in memory.
func (e *queueEnv) logMemory() int64 {
	limit := int64(math.MaxInt64)
	if g := e.pressure.gauge; g != nil {
		limit = g.Limit() / logMemoryDivisor
	}
	if e.budget.limit > 0 {
		limit = min(limit, max(e.budget.limit, readSizeLimit)) // less would cost an fsync for each publish
	}
	return limit
}

// logMemoryDivisor gives the part of the memory limit that the message log may take.
const logMemoryDivisor = 16

// memoryFor returns the limit on memory-only messages for a topic or channel with the given store,
// which is nil for an ephemeral queue.
func (e *queueEnv) memoryFor(store *store) int64 {
	switch {
	case store == nil:
		return e.opts.MemQueueSize
	case e.draining.Load():
		return 0
	}
	return options.MemoryLimit(e.opts)
}
