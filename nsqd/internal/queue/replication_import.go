package queue

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/origin"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/queue/internal/parallel"
	"nsqraft/nsqd/internal/replication"
)

// importConcurrency is the number of queues that an import writes or syncs at a time. They share their
// fsyncs and their requests to the replica.
const importConcurrency = 64

// An importPart holds the messages that a Restore or an Import adds to one queue.
type importPart struct {
	queue     string
	batches   []replication.Batch
	foreign   bool       // the messages get new IDs
	backfills bool       // the messages are retained ones, for a channel that lacks them
	omit      *idset.Set // the messages of the batches that are not added; may be nil

	to    Ref
	added []chunk // the messages that put has written, with their IDs
	err   error   // of the first step that failed
}

// Restore implements replication.Queues.
func (q *replicationQueues) Restore(batches []replication.Batch) error {
	defer q.env.probe.reach(Repair)
	if report := q.env.probe.Restoring; report != nil {
		report(batches)
	}
	if err := q.add(batches, false); err != nil {
		return err
	}
	if report := q.env.probe.Restored; report != nil {
		report(batches)
	}
	return nil
}

// Import implements replication.Queues.
func (q *replicationQueues) Import(batches []replication.Batch) error { return q.add(batches, true) }

// add opens all queues of the batches, then writes to all of them, and then syncs all of them.
func (q *replicationQueues) add(batches []replication.Batch, foreign bool) error {
	if err := q.env.health.DataPathError(); err != nil || len(batches) == 0 {
		return err
	}
	defer q.trend.Exclude()()

	var parts []*importPart
	byQueue := replication.ByQueue(batches)
	for _, queue := range slices.Sorted(maps.Keys(byQueue)) {
		p := &importPart{queue: queue, batches: byQueue[queue], foreign: foreign}
		p.err = p.open(q)
		parts = append(parts, p)
	}
	if err := q.env.metadata.Persist(); err != nil { // first, because the caller repeats a failed import
		return err
	}

	for _, step := range []func(*importPart) error{(*importPart).write, (*importPart).sync} {
		parallel.Each(parts, importConcurrency, func(_ int, p *importPart) {
			if p.err == nil {
				p.err = step(p)
			}
		})
	}

	failed := make(replication.QueueErrors)
	for _, p := range parts {
		if p.err != nil {
			failed[p.queue] = p.err
		}
	}
	if len(failed) > 0 {
		return failed
	}
	return nil
}

// open finds the queue. For an import, it creates the queue if necessary.
func (p *importPart) open(q *replicationQueues) (err error) {
	topic, channel, isChannel := strings.Cut(p.queue, ":")
	if p.foreign {
		t, err := q.topics.create(topic, initialPauses{})
		if err != nil {
			return err
		}
		p.to = t.Ref()
		if !isChannel {
			return nil
		}
		c, err := t.openStored(channel) // also makes a copy ordinary, so that it is not removed
		if err == nil {
			p.to = c.Ref()
		}
		return err
	}

	var found bool
	p.to, found = q.find(p.queue)
	switch {
	case !found && isChannel:
		return ErrChannelNotFound
	case !found:
		return ErrTopicNotFound
	case isChannel:
		p.to.topic.mu.Lock()
		defer p.to.topic.mu.Unlock()
		p.to.topic.noteRequestLocked(channel)
	}
	return nil
}

// unpack returns the messages, and their origins in the form that withOrigins requires.
func (p *importPart) unpack() (messages []*Message, origins [][]byte) {
	for _, b := range p.batches {
		for rest := b.Frames; len(rest) > 0; {
			m := &Message{notBefore: b.Until}
			rest = m.unpack(rest)
			if p.omit != nil && p.omit.Has(idset.Key(m.ID)) {
				continue
			}
			var encoded []byte
			if b.Origins {
				m.Body, encoded = replication.CutOrigin(m.Body)
			}
			messages = append(messages, m)
			origins = append(origins, encoded)
		}
	}
	if origin.Size(origins) == 0 {
		return messages, nil
	}
	return messages, origins
}

// write is put, paced by the replica.
func (p *importPart) write() error {
	if p.to.isRetained() {
		p.noteDeletedChannels()
	}
	receipt, err := p.put()
	if p.foreign { // a restore is paced by its own link
		receipt.Wait()
	}
	if err == nil && p.to.isRetained() {
		err = p.passRetained()
	}
	return err
}

// passRetained durably copies retained messages to the channels that may lack them. After a failover, a channel lacks
// the messages that it did not receive on the other nsqd. After a restore, its backfill may have run too early.
// passRetained follows put, so that a channel that is created meanwhile gets the messages from its backfill.
func (p *importPart) passRetained() error {
	t, r := p.to.topic, p.to.channel.retention
	t.mu.Lock()
	owed := slices.DeleteFunc(byName(t.channels), func(c *Channel) bool {
		return c.awaitsSnapshot || !r.owesLocked(c) || (!p.foreign && !c.isLate)
	})
	t.mu.Unlock()

	for _, c := range owed {
		part := importPart{to: c.Ref(), batches: p.batches, foreign: p.foreign, backfills: true, omit: p.batches[0].Served[c.name]}
		err := part.write()
		if err == nil && part.added != nil {
			err = cmp.Or(t.env.metadata.Persist(), part.sync())
		}
		if err != nil && !c.isDeleted() {
			return err
		}
		if p.foreign { // the retained messages have other IDs now, which a further failover must not pass on again
			c.backlog.replication.withdraw(p.added)
		}
	}
	return nil
}

// noteDeletedChannels keeps imported retained messages from the channels that the other nsqd has deleted.
func (p *importPart) noteDeletedChannels() {
	t := p.to.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range p.batches[0].Deleted {
		p.to.channel.retention.deleted[name] = true
		t.noteUnsaved(name)
	}
}

// put writes the messages to the disk queue. After an error, none of them is queued.
func (p *importPart) put() (receipt replication.Receipt, err error) {
	t := p.to.topic
	env := t.env
	messages, origins := p.unpack()
	if len(messages) == 0 {
		return receipt, nil
	}
	if _, err := t.beginReceive(p.to.channel); err != nil { // keeps DeleteTopicIfEmpty from deleting the messages
		return receipt, err
	}
	defer t.endReceive()
	enqueue := t.enqueue
	var channels []*Channel
	if c := p.to.channel; c != nil {
		enqueue = c.enqueue
		channels = []*Channel{c}
	} else if origins != nil { // nsqd.dat must mark the topic before it has dead letters
		if err := t.beginDeadLetterImport(); err != nil {
			return receipt, err
		}
		defer t.endReceive()
		if err := env.metadata.Persist(); err != nil {
			return receipt, err
		}
	}

	// The IDs of another nsqd could collide with those in this nsqd's ledger.
	if p.foreign {
		number := t.takeIDs(time.Now(), len(messages))
		for i, m := range messages {
			m.ID = env.ids.ID(number + uint64(i))
		}
	}
	if p.backfills { // a size limit must neither drop these messages nor refuse publishes because of them
		p.to.exemptUpTo(highestNumber(messages))
	} else if p.foreign {
		p.to.recoverUpTo(highestNumber(messages))
	}

	batch := singles(messages)
	p.added = batch
	size := diskSize(batch) + origin.Size(origins)
	if !env.reserve.Claim(size) {
		env.reserve.Yield()
		return receipt, diskspace.ErrReserved
	}
	defer env.reserve.Release(size)

	t.putting.RLock()
	defer t.putting.RUnlock()
	if slices.ContainsFunc(channels, (*Channel).isDeleted) {
		return receipt, ErrClosing
	}
	err = t.withOrigins(batch, origins, 1, func() error {
		receipt = t.replicate(t.replicatedQueues(channels), batch, origins)
		_, err := enqueue(batch, movedOnDisk)
		if err != nil && (p.foreign || p.backfills) { // a restored message stays in the ledger, so that it is restored again
			p.to.replication.withdraw(batch)
		}
		return err
	})
	return receipt, err
}

func (p *importPart) sync() error {
	if p.to.store == nil {
		return nil
	}
	return p.to.topic.env.syncStores(p.to.store)
}
