package queue

import (
	"errors"
	"io"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/replication"
)

// A backfill copies a topic's retained messages to a new channel. The topic holds its messages until the backfill has
// a snapshot, so the channel receives each message once: from the snapshot, or from the topic. A channel thus never
// depends on the retention for a message that is newer than itself.
//
// nsqd.dat and the replica mark the channel until its copies are durable. After a restart or a failover, a marked
// channel receives all retained messages again.

const (
	// orderedBackfill is how many bytes a backfill copies before it releases the topic's hold. Up to this size, the
	// channel receives its messages in order. A longer hold would delay the other channels.
	orderedBackfill = 4 << 20
	// backfillPoll is the interval at which a backfill checks whether it may continue.
	backfillPoll = 100 * time.Millisecond
)

// owesLocked reports whether a channel that has not received the retained messages should get them.
func (r *retention) owesLocked(c *Channel) bool { return !c.ephemeral && !r.deleted[c.name] }

// beginBackfillLocked starts a backfill of c, which has not received the retained messages, if it needs one.
func (t *Topic) beginBackfillLocked(c *Channel) {
	r := t.retention
	if r == nil || !r.owesLocked(c) {
		return
	}
	c.isLate = r.used || r.resumed
	if over := r.expired && !t.isEndingLocked(); over || !r.used {
		return
	}

	c.backfilling, c.awaitsSnapshot = true, true
	t.starting++
	t.updateDestinationsLocked()
	if !r.expired { // otherwise the server is stopping, and the next start runs the backfill
		b := &backfill{retention: r, from: r.channel.Ref(), to: c, held: true}
		r.backfills.Go(b.run)
	}
}

// endBackfill removes the channel's mark, which also stops a running backfill.
func (c *Channel) endBackfill() {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.backfilling {
		c.backfilling, c.awaitsSnapshot = false, false
		t.reportQueueLocked(c)
		t.noteUnsaved(c.name)
		t.saveSoon(c.name)
	}
}

// cancelBackfill is endBackfill, and waits for the batch that is being copied.
func (c *Channel) cancelBackfill() {
	c.endBackfill()
	c.topic.mu.Lock()
	retained := c.topic.retainedLocked()
	c.topic.mu.Unlock()
	if retained != nil {
		retained.Ref().awaitMoves()
	}
}

// A backfill is owned by its goroutine.
type backfill struct {
	*retention
	from Ref
	to   *Channel

	held      bool // it has not released the topic's hold yet
	snapshot  *queueSnapshot
	takenOver *idset.Set          // the messages of the snapshot that a replica has taken over; may be nil
	copied    int                 // bytes
	receipt   replication.Receipt // of the last batch
}

func (b *backfill) run() {
	err := b.copyAll()
	b.release()
	if b.snapshot != nil {
		b.snapshot.Close()
		if b.snapshot.damaged { // nothing else reads the retained messages; see passRetained for the restored ones
			b.topic.env.log.Error("TOPIC("+b.topic.name+"): skipped corrupt retained messages; they are lost unless a replica has them",
				"channel", b.to.name)
			b.topic.env.disk.Health().Damaged()
		}
	}
	b.receipt.Wait()
	if err == nil && b.copied > 0 {
		err = b.topic.env.syncStores(b.to.backlog.store)
	}

	b.topic.mu.Lock()
	interrupted := err != nil && b.topic.isEndingLocked()
	b.topic.mu.Unlock()
	if interrupted { // the next start repeats the backfill
		return
	}
	if err != nil && !b.to.isDeleted() && !errors.Is(err, ErrClosing) {
		b.abort(err)
	}
	b.to.endBackfill()
}

func (b *backfill) release() {
	if b.held {
		b.held = false
		b.topic.start()
	}
}

// copyAll returns nil when the channel has all messages, or no longer needs them.
func (b *backfill) copyAll() error {
	t := b.topic
	t.awaitPump()
	t.putting.Lock()   // waits for the publishes that have chosen their destinations without the channel
	t.putting.Unlock() //nolint:staticcheck // only the wait matters

	for b.ctx.Err() == nil {
		if err := b.step(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return b.ctx.Err()
}

// step copies one batch, or waits briefly while the topic is paused or a replica may deliver the same messages.
// It counts as a move, so that a hand-over and a shutdown wait for it. It returns io.EOF if no batch is left to copy.
func (b *backfill) step() error {
	b.topic.mu.Lock()
	paused := b.topic.paused && b.to.backfilling && !b.to.isDeleted()
	b.topic.mu.Unlock()
	b.from.mu.Lock()
	if paused || !b.from.mayRemoveLocked() {
		b.from.mu.Unlock()
		if b.copied > 0 {
			b.topic.env.probe.reach(Backfill)
		}
		ctxtime.Sleep(b.ctx, backfillPoll)
		return nil
	}
	b.from.moves.begin(queueSize{})
	b.from.mu.Unlock()
	defer func() {
		b.from.mu.Lock()
		defer b.from.mu.Unlock()
		b.from.moves.end(queueSize{})
	}()

	b.topic.mu.Lock()
	cancelled := !b.to.backfilling || !b.owesLocked(b.to) // a failover can reveal a deletion
	b.to.awaitsSnapshot = false
	b.topic.mu.Unlock()
	if cancelled {
		return io.EOF
	}
	if b.snapshot == nil {
		b.from.mu.Lock()
		if b.from.discarded != nil {
			b.takenOver = b.from.discarded.Clone()
		}
		b.from.mu.Unlock()
		b.snapshot = b.from.snapshot(false)
	}
	batches, err := b.snapshot.Next()
	if err != nil {
		return err
	}
	b.topic.env.probe.reach(Backfill)
	part := importPart{to: b.to.Ref(), batches: batches, backfills: true, omit: b.takenOver}
	receipt, err := part.put()
	b.receipt.Wait() // keeps the backfill one batch ahead of the replica
	b.receipt = receipt

	for _, batch := range batches {
		b.copied += len(batch.Frames)
	}
	if b.copied >= orderedBackfill {
		b.release()
	}
	return err
}
