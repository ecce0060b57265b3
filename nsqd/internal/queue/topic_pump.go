package queue

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/replication"
)

// wakePump wakes a pump that is waiting for capacity in the channels.
func (t *Topic) wakePump() {
	select {
	case t.pumpWake <- struct{}{}:
	default:
	}
}

// capacityOfLocked returns how many messages can move to the channels without being dropped by all ordinary
// ones. That is unlimited if any of those is durable, and otherwise the largest free capacity. A tool's
// channel does not count. The topic's mutex is held.
func capacityOfLocked(channels []*Channel) (most int) {
	for _, c := range channels {
		if c.copied || c.display {
			continue
		}
		if !c.ephemeral {
			return math.MaxInt
		}
		c.mu.Lock()
		most = max(most, c.backlog.freeSlotsLocked())
		c.mu.Unlock()
	}
	return most
}

// mayPumpLocked reports whether the topic has queued messages and channels to receive them.
func (t *Topic) mayPumpLocked() bool {
	return !t.env.gate.closed() && ((t.destinations != nil && t.backlog.depthLocked() > 0) || t.showsBacklogLocked())
}

// startPumpLocked starts runPump if it has work.
func (t *Topic) startPumpLocked() {
	if t.pumping || !t.mayPumpLocked() {
		return
	}
	t.pumping = true
	t.followers.setFlowing(t.destinations != nil)
	t.env.background.Go(t.runPump)
}

// runPump moves the topic's queued messages to its channels, until the topic is empty or has no
// destination. The messages are safe in the topic, so it waits for capacity instead of letting
// ephemeral channels drop them.
func (t *Topic) runPump() {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer func() {
		t.pumping = false
		t.followers.setFlowing(false)
		t.pumpStopped.Broadcast()
	}()

	b := &t.backlog
	var previous, receipt replication.Receipt
	for !t.closing && t.env.stopping.Err() == nil && t.mayPumpLocked() {
		var err error
		room := capacityOfLocked(t.destinations)
		t.followers.setFlowing(room > 0 && len(t.loans.open) == 0)

		switch {
		case t.destinations == nil:
			err = t.showBacklogUnlocking()
		case room == 0 || !t.mayLendLocked():
			t.mu.Unlock()
			<-t.pumpWake
			t.mu.Lock()
		case b.memory.len() == 0:
			err = t.readAheadUnlocking()
		default:
			batch := b.memory.popSome(b.memory.countWithin(min(room, readMessages), writeSizeLimit))
			channels := t.destinations
			t.backlog.writing = int64(countOf(batch))
			weight := weightOf(countOf(batch), diskSize(batch))

			t.mu.Unlock()
			receipt, err = t.moveToChannels(channels, batch)
			previous.Wait() // keeps the pump one batch ahead of the replica
			previous = receipt
			t.mu.Lock()

			t.backlog.writing, t.backlog.offered = 0, 0
			t.followers.passed(weight)
			if err != nil {
				b.memory.pushAll(batch)
			}
		}

		if err != nil { // the next publish or retryPumps restarts the pump
			t.env.log.Error(err.Error(), "topic", t.name)
			t.table.retryPumps()
			return
		}
	}
}

// awaitPump waits until the pump has ended its last batch. The server must be stopping, or the topic must hold its
// messages. mu is not held.
func (t *Topic) awaitPump() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.pumping {
		t.wakePump()
		t.pumpStopped.Wait()
	}
}

// readAheadUnlocking appends the next batch from disk to the memory queue.
func (t *Topic) readAheadUnlocking() error {
	b := &t.backlog
	b.acquireDiskUnlocking()
	t.mu.Unlock()
	messages, err := b.store.next(readMessages)
	t.mu.Lock()
	b.releaseDiskLocked()
	b.memory.pushAll(singles(b.holdLocked(messages)))
	return err
}

// moveToChannels queues a copy of a batch from the topic's backlog in each of the channels, and
// finishes the batch in the topic. If a channel cannot write them, the topic lends it the batch.
// After an error, the caller still owns the batch. mu is not held.
func (t *Topic) moveToChannels(channels []*Channel, batch []chunk) (receipt replication.Receipt, err error) {
	claim, refused := t.claimQueuedSpace(channels, batch)
	defer claim.Release()

	// A message that was on disk must stay on disk, or a crash would lose it.
	given := slices.Clone(batch)
	toDisk := claim.DiskOnly
	for i := range given {
		if m := given[i].single; m != nil {
			toDisk = toDisk || m.ticket != 0
			given[i].single = m.forChannel()
		}
	}

	t.putting.RLock()
	defer t.putting.RUnlock()
	if t.backlog.replication.log != nil { // a channel may have been deleted since the pump chose it
		origins, err := t.originsOf(given)
		if err != nil {
			return receipt, err
		}
		receipt = t.replicate(t.replicatedQueues(slices.DeleteFunc(slices.Clone(channels), (*Channel).isDeleted)), given, origins)
	}

	t.mu.Lock()
	t.backlog.offered = t.backlog.writing
	t.mu.Unlock()

	errs := make([]error, len(channels))
	t.env.forEachChannel(channels, batch, func(i int, c *Channel) {
		switch {
		case refused != nil && c.retention != nil: // it would never repay a loan
			c.retention.abort(refused)
		case refused != nil && !c.ephemeral:
			errs[i] = refused
		case c.ephemeral && c.showIfViewer(batch):
		case len(channels) == 1:
			errs[i] = c.put(given, toDisk)
		default:
			errs[i] = c.put(cloneForChannel(given), toDisk)
		}
	})

	var borrowers []*Channel
	for i, err := range errs {
		if errors.Is(err, diskqueue.ErrClosed) {
			return receipt, err
		} else if err != nil { // another attempt would repeat the batch in the other channels
			borrowers = append(borrowers, channels[i])
		}
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.backlog.writing, t.backlog.offered = 0, 0
	if borrowers != nil {
		t.lendLocked(borrowers, batch)
	} else {
		t.backlog.finishedLocked(batch)
	}
	return receipt, nil
}

// syncChannels writes nsqd.dat and syncs the channels' disk queues. The topic's disk queue calls it
// before releasing messages that were moved to the channels, and keeps them after an error. A channel
// whose messages are all finished causes no error, so that consumers can free a full disk.
func (t *Topic) syncChannels() error {
	metadata := t.env.metadata
	var unsaved error
	if metadata.IsLoaded() {
		unsaved = metadata.Persist()
	}
	var errs []error
	for _, c := range t.sorted() {
		if c.backlog.store == nil {
			continue
		}
		errs = append(errs, c.backlog.store.Durable())
		if unsaved != nil && !metadata.HasVersion(c.listedFrom) && !c.backlog.store.Drained() {
			errs = append(errs, fmt.Errorf("nsqd.dat does not list channel %s yet: %w", c.name, unsaved))
		}
	}
	return errors.Join(errs...)
}
