package queue

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/pacing"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// Errors that package nsqd exports.
var (
	ErrClosing         = errors.New("exiting")
	ErrTopicNotFound   = errors.New("topic not found")
	ErrChannelNotFound = errors.New("channel not found")
)

// ErrReserved is returned for a write that would leave too little disk space for a shutdown.
var ErrReserved = diskspace.ErrReserved

// A LossError reports the in-memory messages that CloseTopics could not save.
type LossError = diskspace.LossError

// Config holds the dependencies of a Broker. All fields are required.
type Config struct {
	Options *options.Options
	FS      *datadir.Meter // holds Options.DataPath
	Log     hclog.Logger

	// Stopping ends the broker's goroutines. It must be cancelled before Release.
	Stopping context.Context

	// NewLookupClient returns the client that registers the broker with the nsqlookupds. New calls it
	// once. The caller of New opens and closes the client.
	NewLookupClient func(*Broker) *lookup.Client

	// OnDrain is called when a drain begins. The drain does not complete while MayEndDrain returns false.
	OnDrain     func()
	MayEndDrain func() bool
}

// A Broker owns the topics and channels of one nsqd, and their files in the data directory.
//
// Its owner calls Prepare, Load and Start to start it, and SpendReserve, CloseTopics and Release to
// stop it. The other methods are safe for concurrent use.
type Broker struct {
	// Read-only after New.
	opts        *options.Options
	log         hclog.Logger
	env         *queueEnv
	topics      *topicTable
	reserve     *diskspace.Reserve // may be nil
	metadata    *datapath.Metadata
	policies    *datapath.PolicyFile
	disk        *diskspace.Monitor
	trend       *diskspace.Trend
	drain       *drainer
	replication *replicationQueues
	health      *diskspace.Health

	background sync.WaitGroup // the goroutines that no component waits for
}

// New returns a Broker without topics. It opens no file and starts no goroutine.
func New(c Config) *Broker {
	opts, log := c.Options, c.Log
	b := &Broker{opts: opts, log: log}
	b.env = &queueEnv{
		opts: opts, log: log, started: time.Now(),
		zoneAware:  slices.Contains(opts.EnableExperiments, options.ExperimentTopology),
		ids:        msgid.NewGenerator(uint64(opts.NodeID)),
		budget:     memoryBudget{limit: int64(opts.MemQueueBytes)},
		background: &b.background, stopping: c.Stopping,
	}

	var volume dataVolume
	if gauge := pacing.ProcessGauge(); gauge != nil {
		volume = examineVolume(c.FS, opts.DataPath, gauge.Limit())
		b.env.pressure.watch(gauge)
		b.env.pressure.filesInMemory = volume.inMemory
		if !volume.inMemory { // on tmpfs, the files would need more memory than the messages
			b.env.budget.avoidThrottling(gauge, log)
		}
	}
	if volume.large && opts.DiskReserve > 0 && options.KeepsMessagesInMemory(opts) {
		log.Info("the data directory is on tmpfs, where a disk reserve would use memory; nsqd keeps none")
	}

	b.topics = newTopicTable(b.env)
	b.disk = diskspace.New(diskspace.Config{
		FS: c.FS, Stall: c.FS.Stall, Options: opts, Log: log, Stopping: c.Stopping, ReclaimSpace: b.topics.reclaimSpace,
		HasDeadLetterTopics: func() bool { return b.env.policies.Load().HasDeadLetterTopics() },
		NoReserve:           volume.large,
	})
	b.health = b.disk.Health()
	b.reserve = b.disk.Reserve()
	b.env.disk = b.disk
	b.env.health = b.health
	b.env.reserve = b.reserve
	b.env.moveReserve = b.disk.MoveReserve()

	b.env.dir = datapath.New(datapath.Config{
		FS: c.FS, Options: opts, Log: log, Disk: b.disk, Topics: b.topics,
		Notify: b.register, ApplyPolicies: b.topics.applyPolicies,
	})
	b.metadata = b.env.dir.Metadata()
	b.policies = b.env.dir.Policies()

	b.drain = &drainer{env: b.env, topics: b.topics, began: c.OnDrain, placed: c.MayEndDrain, done: make(chan struct{})}
	b.trend = diskspace.NewTrend(b.topics.diskBytes)
	b.replication = &replicationQueues{env: b.env, topics: b.topics, trend: b.trend}
	b.env.metadata = b.metadata
	b.env.lookupd = c.NewLookupClient(b)
	return b
}

// Prepare checks the format of the data directory, recovers the message log, preallocates the disk reserve and
// loads the policies. The caller must have locked the directory.
func (b *Broker) Prepare() error {
	if warning := options.LossWarning(b.opts); warning != "" {
		b.log.Warn(warning)
	}
	return b.env.dir.Prepare(cmp.Or(b.env.probe.LogSize, b.env.logMemory()))
}

// Load opens the stored topics and channels.
func (b *Broker) Load() error {
	return b.env.loadStores(func() ([]*store, error) {
		if err := b.topics.load(); err != nil {
			return nil, err
		}
		err := b.disk.LoadRescued(b.topics.requeueRescued)
		return b.topics.stores(), err
	})
}

// Start starts the goroutines that maintain the data directory. checkDataPath is the result of
// FS.Watch. Start must precede the first client.
func (b *Broker) Start(checkDataPath func() error) {
	b.replication.serving.Store(true)
	for _, t := range b.topics.sorted() { // no consumer could subscribe during a slow start
		t.markChannelsUsed()
	}
	ctx := b.env.stopping
	b.background.Go(func() { b.topics.sweepOrigins(ctx) })
	b.background.Go(func() { (&idleReporter{env: b.env, topics: b.topics, policies: b.policies}).run(ctx) })
	b.background.Go(func() { b.trend.Run(ctx) })
	b.background.Go(func() { b.env.dir.Run(ctx, checkDataPath, b.stateReporter()) })
}

// SpendReserve lets the writes of a shutdown use the disk reserve until end is called.
func (b *Broker) SpendReserve() (end func()) { return b.reserve.BeginSpending() }

// CloseTopics writes nsqd.dat and all messages to disk, and closes the topics and the message log.
func (b *Broker) CloseTopics() error { return errors.Join(b.topics.close(), b.env.dir.CloseLog()) }

// Release waits for the broker's goroutines, stores the last policies and releases the disk reserve.
func (b *Broker) Release() {
	b.background.Wait()
	b.env.dir.Release()
}

// FindTopic returns the named topic, or nil if it does not exist.
func (b *Broker) FindTopic(name string) *Topic { return b.topics.find(name) }

// Topic returns the named topic, and creates it if necessary. name must be valid. See nsqd.Server.Topic.
func (b *Broker) Topic(name string) (*Topic, error) { return b.topics.getOrCreate(name) }

// DeleteTopic deletes the topic with its channels and messages. See nsqd.Server.DeleteTopic.
func (b *Broker) DeleteTopic(name string) error { return b.topics.delete(name) }

// Drain rejects new messages and topics, and writes the in-memory messages to disk. See nsqd.Server.Drain.
func (b *Broker) Drain() { b.drain.start() }

// Draining reports whether Drain was called.
func (b *Broker) Draining() bool { return b.drain.started() }

// Drained returns a channel that is closed when a drain has completed or timed out.
func (b *Broker) Drained() <-chan struct{} { return b.drain.done }

// Unfinished returns the number of unfinished messages in the durable topics and channels. It is 0 only
// if there was no such message at some instant of the call.
func (b *Broker) Unfinished() int { return b.topics.unfinishedCount() }

// Health returns datadir.ErrHung while publishes depend on a hung disk, and otherwise DiskError.
func (b *Broker) Health() error { return b.healthDuring(b.DiskStall()) }

func (b *Broker) healthDuring(s datadir.Stall) error {
	if s.Failing {
		return datadir.ErrHung
	}
	return b.DiskError()
}

// DiskError returns a current failure of a disk queue, nsqd.dat or the data directory, or nil.
func (b *Broker) DiskError() error { return b.health.Err() }

// DiskStall returns the current stall of the disk. It does not block.
func (b *Broker) DiskStall() datadir.Stall { return b.disk.Stall() }

// DataPathError returns an error while the data directory is deleted or replaced.
func (b *Broker) DataPathError() error { return b.health.DataPathError() }

// DiskFree returns the free space of the data directory at the last check, in bytes.
func (b *Broker) DiskFree() (bytes int64, known bool) { return b.disk.Free() }

// DiskGrowth returns the growth of the backlog on disk during the last 30 minutes, in bytes per second.
// Messages that a restart, a failover or a drain has written do not count.
func (b *Broker) DiskGrowth() int64 {
	if b.Draining() {
		return 0
	}
	return b.trend.Rate()
}

// Policies returns the enforced queue policies. The caller must not modify them.
func (b *Broker) Policies() *policy.Document { return b.policies.Enforced() }

// StartTime returns when New was called.
func (b *Broker) StartTime() time.Time { return b.env.started }
