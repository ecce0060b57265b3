package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/options"
)

// Errors that package nsqd exports.
var (
	ErrClosing         = errors.New("exiting")
	ErrTopicNotFound   = errors.New("topic not found")
	ErrChannelNotFound = errors.New("channel not found")
)

// Config holds the dependencies of a Broker. All fields are required.
type Config struct {
	Options *options.Options
	FS      datadir.FS // holds Options.DataPath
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
	reserve     *reserve // may be nil; see newReserve
	metadata    *metadataFile
	policies    *policyFile
	disk        *diskMonitor
	trend       *diskTrend
	drain       *drainer
	replication *replicationQueues

	health     health
	background sync.WaitGroup // the goroutines that no component waits for
}

// New returns a Broker without topics. It opens no file and starts no goroutine.
func New(c Config) *Broker {
	opts, log := c.Options, c.Log
	b := &Broker{opts: opts, log: log, reserve: newReserve(c.FS, opts), health: health{log: log, wake: make(chan struct{}, 1)}}
	b.env = &queueEnv{
		fs: c.FS, opts: opts, log: log, started: time.Now(), health: &b.health, reserve: b.reserve,
		zoneAware:  slices.Contains(opts.EnableExperiments, options.ExperimentTopology),
		ids:        idGenerator{node: uint64(opts.NodeID)},
		budget:     memoryBudget{limit: int64(opts.MemQueueBytes)},
		damage:     newDamageReport(c.FS, opts.DataPath),
		background: &b.background, stopping: c.Stopping,
	}
	b.topics = newTopicTable(b.env)
	b.env.moveReserve = newMoveReserve(b.env, b.topics.reclaimSpace)
	b.policies = &policyFile{
		fs: c.FS, opts: opts, log: log, health: &b.health, apply: b.topics.applyPolicies,
		wake: make(chan struct{}, 1),
	}
	b.metadata = &metadataFile{
		fs: c.FS, opts: opts, log: log, health: &b.health, reserve: b.reserve, topics: metadataCache{table: b.topics},
		notify: b.register, wake: make(chan struct{}, 1),
	}
	b.disk = &diskMonitor{
		fs: c.FS, opts: opts, log: log, health: &b.health, reserve: b.reserve, moveReserve: b.env.moveReserve,
		metadata: b.metadata, reclaimSpace: b.topics.reclaimSpace, low: &b.env.diskLow, finished: &b.env.finished,
	}
	b.health.survivesFullDisk = b.disk.survivesFullDisk
	b.drain = &drainer{env: b.env, topics: b.topics, began: c.OnDrain, placed: c.MayEndDrain, done: make(chan struct{})}
	b.trend = &diskTrend{size: b.topics.diskBytes}
	b.replication = &replicationQueues{env: b.env, topics: b.topics, trend: b.trend}
	b.env.metadata, b.env.lookupd = b.metadata, c.NewLookupClient(b)
	return b
}

// Prepare checks the format of the data directory, recovers the redo log, preallocates the disk reserve and
// loads the policies. The caller must have locked the directory.
func (b *Broker) Prepare() error {
	topics, err := b.metadata.read() // first, so that a directory of a later version stays unchanged
	if err != nil {
		return err
	}
	if err := b.env.openRedo(); err != nil {
		return err
	}
	if b.opts.Copies <= 1 { // before the reserve takes the free space
		if err := b.metadata.endChecksums(topics); err != nil {
			return err
		}
	}
	if err := b.reserve.open(b.env.fs, b.opts); err != nil {
		b.log.Warn(reserveWarning, "err", err)
		b.disk.reserveFailed = true
	}
	b.policies.load()
	b.disk.noteMoveReserve(b.env.moveReserve.open(b.env.fs, b.opts.DataPath))
	return nil
}

// Load opens the stored topics and channels.
func (b *Broker) Load() error {
	files := b.env.listFiles()
	b.env.segments = files.segments
	b.env.loading.Store(&files)
	defer b.env.loading.Store(nil)
	b.env.reviewChecksums(files)
	unlistedErr := b.env.recordUnlisted(files)
	if err := b.topics.load(); err != nil {
		return err
	}
	if err := b.topics.loadRescued(); err != nil {
		return err
	}
	b.topics.beginChecksums(unlistedErr)
	b.env.damage.survey()
	if err := b.metadata.persist(); err != nil && !b.metadata.found {
		return fmt.Errorf("failed to persist metadata - %w", err)
	}
	return nil
}

// Start starts the goroutines that maintain the data directory. checkDataPath is the result of
// FS.Watch. Start must precede the first client.
func (b *Broker) Start(checkDataPath func() error) {
	b.replication.serving.Store(true)
	for _, t := range b.topics.sorted() { // no consumer could subscribe during a slow start
		t.markChannelsUsed()
	}
	ctx := b.env.stopping
	b.background.Go(func() { b.metadata.run(ctx) })
	b.background.Go(func() { b.policies.run(ctx) })
	b.background.Go(func() { b.topics.sweepOrigins(ctx) })
	b.background.Go(func() { (&idleReporter{env: b.env, topics: b.topics, policies: b.policies}).run(ctx) })
	b.background.Go(func() { b.env.damage.run(ctx) })
	b.background.Go(func() { b.trend.run(ctx) })
	b.background.Go(func() { b.disk.watchHealth(ctx) })
	b.background.Go(func() { b.disk.watchDisk(ctx, checkDataPath, b.stateReporter()) })
}

// SpendReserve lets the writes of a shutdown use the disk reserve until end is called.
func (b *Broker) SpendReserve() (end func()) { return b.reserve.beginSpending() }

// CloseTopics writes nsqd.dat and all messages to disk, and closes the topics and the redo log.
func (b *Broker) CloseTopics() error { return errors.Join(b.topics.close(), b.env.closeRedo()) }

// Release waits for the broker's goroutines, stores the last policies and releases the disk reserve.
func (b *Broker) Release() {
	b.background.Wait()
	b.policies.save() // a change that arrived during the shutdown
	if err := errors.Join(b.reserve.close(), b.env.moveReserve.close()); err != nil {
		b.log.Warn("cannot release the disk reserve", "err", err)
	}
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

// Health returns a current failure of a disk queue, nsqd.dat or the data directory, or nil.
func (b *Broker) Health() error { return b.health.err() }

// DataPathError returns an error while the data directory is deleted or replaced.
func (b *Broker) DataPathError() error { return b.health.dataPathError() }

// DiskFree returns the free space of the data directory at the last check, in bytes.
func (b *Broker) DiskFree() (bytes int64, known bool) {
	if free := b.disk.free.Load(); free != nil {
		return *free, true
	}
	return 0, false
}

// DiskGrowth returns the growth of the backlog on disk during the last 30 minutes, in bytes per second.
// Messages that a restart, a failover or a drain has written do not count.
func (b *Broker) DiskGrowth() int64 {
	if b.Draining() {
		return 0
	}
	return b.trend.rate()
}

// Policies returns the enforced queue policies. The caller must not modify them.
func (b *Broker) Policies() *policy.Document { return b.policies.enforced() }

// StartTime returns when New was called.
func (b *Broker) StartTime() time.Time { return b.env.started }
