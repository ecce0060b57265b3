package queue

import (
	"errors"
	"slices"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/parallel"
	"nsqraft/nsqd/internal/replication"
)

// This file is the path of a publish, for TCP and HTTP alike.
//
// A publish may be acknowledged only when it is as durable as the options promise. With --sync-every=1 that needs
// an fsync, and with --copies=2 a round trip to the replica. Either can take a hundred times as long as the rest of
// the publish, but costs about the same for one message as for a thousand. Throughput therefore depends on how many
// publishes wait at the same time. To let a caller store further publishes during that wait, a publish has four
// stages:
//
//	admit        Topic.Store          selects the destination queues and checks every limit
//	store        Topic.Store          assigns the IDs, passes the messages to replication, and queues them
//	sync         Pending.Sync         waits for the local disk
//	acknowledge  Pending.Acknowledge  waits for the replica, and returns the response for the client
//
// The first two stages decide the content of the queues. Every refusal precedes the first write, so no channel
// receives a refused message. Stored messages count towards the size limits at once, so a limit is exact however
// many publishes are pending. Consumers can receive a message as soon as it is stored.
//
// The last two stages only wait. They hold no lock and no message body, and may run in other goroutines. The
// replica works on a publish from the moment it is stored, so the two waits overlap. A failure in these stages
// does not remove the messages: the client sees an error, but they can still be delivered.
//
// Publishes enter the queues and the replica's stream in the order of the calls of Store. This package imposes no
// order on the later stages. Topic.PublishBatch runs all stages for one publish, as HTTP needs. Package tcp overlaps
// the stages of one connection's publishes, and keeps their responses in order.

// Publish creates a message from each body and queues it in every channel, to be delivered after delay. For its
// errors, see Store and Pending.Acknowledge.
func (t *Topic) Publish(bodies [][]byte, delay time.Duration) error {
	var s Batch
	for i, b := range bodies {
		if len(b) == 0 {
			return ErrEmptyBody
		}
		copy(s.Reserve(len(b), len(bodies)-i-1), b)
	}
	return t.PublishBatch(&s, delay)
}

// PublishBatch is Publish for messages that are already packed.
func (t *Topic) PublishBatch(b *Batch, delay time.Duration) error {
	if b.count == 0 {
		return nil
	}

	p, err := t.Store(b, delay)
	if err != nil {
		return err
	}
	return p.Acknowledge(p.Sync())
}

// A Pending is a publish that is stored, but not acknowledged. It may be copied until Acknowledge is called.
type Pending struct {
	topic *Topic
	count int
	size  int64
	waits bool

	receipt *replication.Receipt // nil if the messages are not subject to replication
}

// Store admits and stores a batch that is not empty. After success, the caller must call Acknowledge once.
//
// After ErrClosing or a refusal by a policy, nothing was published. The same holds after a failed write, unless the
// topic has several channels: some of them may then have the messages.
func (t *Topic) Store(b *Batch, delay time.Duration) (Pending, error) {
	t.env.pressure.allocated(b.count, b.size)
	if options.SyncsPublishes(t.env.opts) {
		b.trim()
	}

	channels, receipt, err := t.admitAndStore(b, delay)
	if datadir.IsFull(err) && t.env.retentions.yield() {
		b.detach()
		if partial, ok := errors.AsType[*partialWrite](err); ok && (receipt == nil || receipt.Wait()) {
			b.storedIn = partial.stored
		}
		channels, receipt, err = t.admitAndStore(b, delay)
	}
	if err != nil {
		if receipt != nil {
			receipt.Wait() // the retries of a refused publish must not outrun the replica either
		}
		if errors.Is(err, replication.ErrNoReplica) {
			t.env.awaitErrorRelease()
		}
		return Pending{}, err
	}
	waits := t.awaitsDisk(channels)
	if waits {
		t.env.dir.NotePublish()
	}
	return Pending{topic: t, count: b.count, size: b.size, waits: waits, receipt: receipt}, nil
}

// admitAndStore is the stage "admit". It keeps what the publish was granted until the messages are stored, and
// returns their destinations as beginPublish does.
func (t *Topic) admitAndStore(b *Batch, delay time.Duration) ([]*Channel, *replication.Receipt, error) {
	t.backlog.replication.awaitReplica()
	t.awaitTurn(b)

	t.putting.RLock()
	defer t.putting.RUnlock()
	channels, err := t.beginPublish(b)
	if err != nil {
		return nil, nil, err
	}
	defer t.publishing.Done()

	queues := t.replicatedQueues(channels)
	if len(queues) > 0 {
		if err := t.env.replication.Admit(t.name); err != nil {
			return nil, nil, err
		}
	}

	if t.env.policies.Load().Len() > 0 {
		if err := t.checkPossible(channels, b, delay); err != nil {
			return nil, nil, err
		}
	}

	var buffer [4]*enforcer
	if limited := t.rejecting(buffer[:0], channels); len(limited) > 0 {
		granted, err := admitArrival(limited, arrival{size: b.queueSize(), deferred: delay > 0, counted: true, published: true})
		if err != nil {
			return nil, nil, err
		}
		defer granted.release()
	}

	receipt, err := t.storeAdmitted(b, delay, channels, queues)
	return channels, receipt, err
}

// beginPublish starts a publish and returns its destination channels, or nil for the topic itself.
// After success, the caller must call t.publishing.Done.
func (t *Topic) beginPublish(b *Batch) ([]*Channel, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closing || t.env.draining.Load() {
		return nil, ErrClosing
	}

	if !t.env.published.Load() { // publishers do not contend for a value that they only read
		t.env.published.Store(true)
	}
	t.publishing.Add(1)
	t.packer.packLocked(b)

	if t.followsBacklogLocked(b.count) {
		return nil, nil
	}
	if t.pumping {
		t.env.probe.reach(Bypass)
	}
	if b.storedIn != nil {
		lacking := slices.DeleteFunc(slices.Clone(t.destinations), func(c *Channel) bool { return slices.Contains(b.storedIn, c) })
		if len(lacking) > 0 { // otherwise the channel that failed was deleted, and a duplicate is the simplest result
			return lacking, nil
		}
	}
	return t.destinations, nil
}

// storeAdmitted is the stage "store". It also makes the last check, that of the disk space, because the compiler
// inlines deferred calls only in a function with few of them.
func (t *Topic) storeAdmitted(b *Batch, delay time.Duration, channels []*Channel, queues []string) (*replication.Receipt, error) {
	claim, err := t.claimSpace(channels, b.chunks, delay > 0)
	if err != nil {
		return nil, err
	}
	defer claim.Release()

	now := time.Now()
	b.assignIDs(t.env.ids, t.takeIDs(now, b.count), now)
	batch := b.chunks
	if delay > 0 {
		batch = b.deferred(now.Add(delay).UnixNano())
	}

	// Replication must know a message before a consumer can finish it.
	var receipt *replication.Receipt
	if len(queues) > 0 {
		receipt = new(t.replicate(queues, batch, nil))
	}
	place := memoryFirst
	if claim.DiskOnly {
		place = newOnDisk
	}
	kept, err := t.fanOut(channels, batch, place)
	if err != nil {
		return receipt, err
	}

	if t.lastPublish.Load() != now.Unix() { // publishers do not contend for a value that they only read
		t.lastPublish.Store(now.Unix())
	}
	if !kept && !options.SyncsPublishes(t.env.opts) { // the message log keeps them too
		b.recycle()
	}
	return receipt, nil
}

// fanOut queues newly published messages in each of the channels, or in the topic if channels is
// nil. It reports whether any queue keeps a reference to them.
func (t *Topic) fanOut(channels []*Channel, batch []chunk, place placement) (kept bool, err error) {
	switch len(channels) {
	case 0:
		if kept, err = t.enqueue(batch, place); err != nil {
			t.backlog.replication.withdraw(batch)
		}
		return kept, err
	case 1:
		return channels[0].putNew(batch, place)
	}

	keeps, errs := make([]bool, len(channels)), make([]error, len(channels))
	t.env.forEachChannel(channels, batch, func(i int, c *Channel) {
		keeps[i], errs[i] = c.putNew(cloneForChannel(batch), place)
	})
	if err := errors.Join(errs...); err != nil {
		partial := &partialWrite{err: err}
		for i, c := range channels {
			if errs[i] == nil {
				partial.stored = append(partial.stored, c)
			}
		}
		return true, partial
	}
	return slices.Contains(keeps, true), nil
}

// A partialWrite is the error of a publish that some channels may have stored.
type partialWrite struct {
	err    error
	stored []*Channel
}

func (e *partialWrite) Error() string { return e.err.Error() }
func (e *partialWrite) Unwrap() error { return e.err }

// forEachChannel calls put for each of the channels that receive the batch, and waits for all calls. A deferred
// message may replace the deadline file of each channel, and with a message log these steps then share their commits.
func (e *queueEnv) forEachChannel(channels []*Channel, batch []chunk, put func(i int, c *Channel)) {
	if options.SyncsPublishes(e.opts) && hasDeferred(batch) {
		parallel.Each(channels, parallel.Limit, put)
		return
	}
	for i, c := range channels {
		put(i, c)
	}
}

// awaitsDisk reports whether a publish to the channels, or to the topic if channels is nil, needs the stage "sync".
// With a message log, that includes a durable channel of an ephemeral topic, because its messages would otherwise be
// only in memory.
func (t *Topic) awaitsDisk(channels []*Channel) bool {
	writes := options.WritesPublishes(t.env.opts)
	if t.ephemeral {
		writes = options.SyncsPublishes(t.env.opts)
	}
	return writes && destinations{t, channels}.Len() > 0
}

// Waits reports whether the publish needs the disk or the replica. Otherwise it can be acknowledged at once. It is
// false for the zero value.
func (p *Pending) Waits() bool { return p.waits }

// Sync waits until the publish is as durable on this nsqd as the options require. If the publish Waits, the result
// also holds for all publishes that were stored between it and this call, on any topic.
func (p *Pending) Sync() error {
	if !p.waits {
		return nil
	}
	return p.topic.env.dir.AwaitPublished()
}

// Replicating returns a channel that is closed when Acknowledge no longer has to wait, or nil if that is already so.
func (p *Pending) Replicating() <-chan struct{} {
	if p.receipt == nil {
		return nil
	}
	return p.receipt.Unanswered()
}

// Acknowledge ends the publish, and returns nil if the client may be told OK. synced is the result of a Sync that
// covers the publish. After an error, the messages stay queued, but lack the promised durability.
func (p *Pending) Acknowledge(synced error) error {
	// This wait precedes the error of the disk, so that the retries of a failed publish cannot outrun the replica.
	unreplicated := p.receipt != nil && !p.receipt.Wait()
	if synced != nil {
		return synced
	}

	t := p.topic
	t.messages.Add(uint64(p.count))
	t.bytes.Add(uint64(p.size))
	if unreplicated && options.RequiresReplica(t.env.opts) {
		t.env.awaitErrorRelease()
		return ErrNotCopied
	}

	t.env.acceptedPublish()
	return nil
}

// HoldReplicaErrors makes the publishes that fail for lack of a replica wait until release is called. The caller
// must call release once.
func (b *Broker) HoldReplicaErrors() (release func()) {
	released := make(chan struct{})
	b.env.errorsReleased.Store(&released)
	return func() { close(released) }
}

// awaitErrorRelease waits while HoldReplicaErrors is in effect. No lock is held.
func (e *queueEnv) awaitErrorRelease() {
	if released := e.errorsReleased.Load(); released != nil {
		<-*released
	}
}

// Topic returns the name of the topic.
func (p *Pending) Topic() string { return p.topic.name }

// Len returns the number of messages.
func (p *Pending) Len() int { return p.count }
