package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
)

// A holder takes over a copy in batches. It imports a batch, which syncs its queues, and then
// finishes that batch in the copy. A crash in between duplicates one batch. A returning primary ends the
// import and delivers the rest. importOrder selects the queues of each batch.
//
// Each channel stores the bodies that it shares in the copy, so the import may not fit. Once the spare
// disk space is used up, only the queues whose consumers are waiting receive more.

// ErrNoSpace means that a failover waits for consumers to free disk space.
var ErrNoSpace = errors.New("the failover waits for disk space; only channels with consumers receive their messages")

// maxImportRetry bounds the delay after repeated failures of one queue. An import whose fsync fails
// duplicates its messages.
const maxImportRetry = time.Minute

// importState is the progress of an import in this process.
type importState struct {
	order      *importOrder             // nil until the queues for the import exist
	failing    map[string]importFailure // by queue
	problem    string                   // why some messages wait
	unreadable bool                     // damage was found among the messages to import

	rebooting bool            // the primary is expected to return; see leavesToPrimary
	demanded  map[string]bool // the large queues for which a consumer has waited meanwhile
}

type importFailure struct {
	err   error
	delay time.Duration
	until time.Time
}

// beginImport records the decision to take over the copy. mu is held.
func (c *heldCopy) beginImport() error {
	c.importing = importState{}
	c.supervision.stranger = ""
	moved := c.facts.Moved
	if c.r.own != nil && !c.facts.Provisional {
		moved = c.r.own.watermark()
	}
	return c.update(func(f *copyFacts) {
		f.Importing = true
		f.Imported = false
		f.Taken = true
		f.Provisional = true
		f.Moved = moved
	})
}

// importSome takes over one batch if an import is in progress, and reports whether the import can continue at
// once. The error is the reason why some messages wait. mu is held.
//
// importSome also maintains c.importDue. Until that deadline, the polls of a primary in a hand-over are answered with
// "pending" without waiting for mu (Session.awaitsImport). The deadline is renewed for each batch, and is cleared when
// the import stops advancing.
func (c *heldCopy) importSome() (more bool, err error) {
	// A store that is not loaded cannot be read. A session means that the primary is back, and delivers the rest.
	if !c.facts.Importing || c.store == nil || c.session != nil {
		// The import of an accepted hand-over may be about to begin, so the deadline from Session.acceptHandOver must
		// stay. No import will begin if the store has failed, or if a returning primary has cleared HandedOver.
		keepDeadline := c.facts.HandedOver && c.store != nil
		if !keepDeadline {
			c.importDue.Store(nil)
		}
		return false, nil
	}

	c.expectBatch() // sets importDue
	defer c.publish()
	more, err = c.importBatch()
	if !more {
		c.importDue.Store(nil)
	}

	// Only the start of a blockage is logged. The status has its current reason.
	problem := ""
	if err != nil {
		problem = err.Error()
	}
	if problem != "" && c.importing.problem == "" {
		c.r.o.Log.Warn("the failover of another nsqd's messages is blocked", "primary", c.facts.Address, "reason", problem)
	}
	c.importing.problem = problem
	return more, err
}

// importBatch does the work of importSome, and ends the import when the copy has no unfinished message. mu is held.
func (c *heldCopy) importBatch() (more bool, err error) {
	if c.importing.order == nil { // first, so that the consumers of all queues can discover this nsqd
		if err := c.r.o.Queues.Create(c.store.ledger.queuesInUse()); err != nil {
			return false, fmt.Errorf("create the queues: %w", err)
		}
		c.importing.order = newImportOrder(c.store)
	}

	if c.store.ledger.count() == 0 {
		return false, c.endImport()
	}
	wanted, limit, blocked := c.importable()
	if len(wanted) == 0 {
		return false, blocked
	}
	batches, err := c.store.read(c.importing.order.next(wanted, c.r.o.Queues.Awaited), min(limit, maxReadLimit))
	if err == nil && len(batches) == 0 { // the ledger lists messages that no segment has
		err = errDamaged
	}
	if err != nil {
		c.importing.unreadable = c.importing.unreadable || errors.Is(err, errDamaged)
		c.invalidate(err)
		return false, err
	}

	batches = firstBytes(batches, limit)
	c.importing.order.record(batches)
	return true, cmp.Or(blocked, c.moveToQueues(batches))
}

// importable returns the part of the copy that may be imported now, and the size of a batch in bytes. The
// error is the reason for omitting a queue. mu is held.
func (c *heldCopy) importable() (wanted ledger, limit int64, blocked error) {
	o := c.r.o
	s := o.space()
	tight := s.spare() <= 0

	wanted = make(ledger)
	for _, queue := range c.store.ledger.names() {
		a := c.store.ledger[queue]
		if tight {
			o.Queues.Reclaim(queue)
		}
		switch f := c.importing.failing[queue]; {
		case a.unfinished.Empty(), c.leavesToPrimary(queue):
		case o.Now().Before(f.until):
			blocked = f.err
		case tight && !o.Queues.Awaited(queue):
			blocked = cmp.Or(blocked, ErrNoSpace)
		default:
			wanted[queue] = a
		}
	}

	// A batch can briefly take three times its size: in its queues, and in both files of the message log.
	if tight {
		return wanted, s.free / 4, blocked
	}
	return wanted, s.spare()/4 + 1, blocked
}

// moveToQueues moves messages from the copy into this nsqd's queues. It finishes a message in the copy only after
// its queue has stored it durably (invariant 2). Each batch names one queue. If queues fail, it returns the
// error of the first one by name. mu is held.
func (c *heldCopy) moveToQueues(batches []Batch) (blocked error) {
	parts := ByQueue(batches) // before any batch is dropped below, so that its queue is postponed too
	failed := make(QueueErrors)
	// A batch with Origins has dead letters. The topics that they came from must exist here, so that the dead
	// letters can be sent back. If these topics cannot be created, only the queues without dead letters continue.
	if err := c.createSources(batches); err != nil {
		for _, b := range batches {
			if b.Origins {
				failed[b.Queues[0]] = err
			}
		}
		batches = slices.DeleteFunc(batches, func(b Batch) bool { return failed[b.Queues[0]] != nil })
	}

	for i, b := range batches {
		batches[i].Served, batches[i].Deleted = c.store.ledger.recipients(b.Queues[0], c.completeness == replicaset.Complete)
	}

	// The error of Import concerns either the queues that it lists, or all of them.
	errAll := c.r.o.Queues.Import(batches)
	if some, ok := errors.AsType[QueueErrors](errAll); ok {
		maps.Copy(failed, some)
		errAll = nil
	}

	// A queue that has failed keeps its messages in the copy, and does not delay the other queues.
	var finishes []record
	for _, queue := range slices.Sorted(maps.Keys(parts)) {
		if err := cmp.Or(failed[queue], errAll); err != nil {
			blocked = cmp.Or(blocked, c.postpone(queue, err))
			continue
		}
		delete(c.importing.failing, queue)
		var keys []idset.Range
		for _, b := range parts[queue] {
			keys, _ = keysOf(keys, b.Frames)
		}
		finishes = slices.AppendSeq(finishes, keyRecords(recordFinish, queue, keys))
	}
	if len(finishes) == 0 {
		return blocked
	}

	// The imported messages are now in this nsqd's own stream, if it has one. Their finishes in the copy stay
	// provisional until its own replica has acknowledged that stream up to this position.
	if c.r.own != nil {
		c.facts.Moved.position = c.r.own.watermark().position // saved by the next c.update, as at the end of the import
	}
	before := c.store.ledger.count()
	c.shrink(finishes) // after a failed write, the finishes still apply in memory, and are saved with the ledger later
	c.facts.Messages += before - c.store.ledger.count()
	return blocked
}

// postpone omits a queue from the next batches after an error, and returns the reason to report. mu is held.
func (c *heldCopy) postpone(queue string, err error) error {
	f := importFailure{err: fmt.Errorf("queue the messages of %s: %w", queue, err), delay: pollInterval}
	if datadir.IsFull(err) {
		f.err = ErrNoSpace
	} else {
		f.delay = min(max(f.delay, 2*c.importing.failing[queue].delay), maxImportRetry)
	}
	f.until = c.r.o.Now().Add(f.delay)
	if c.importing.failing == nil {
		c.importing.failing = make(map[string]importFailure)
	}
	c.importing.failing[queue] = f
	return f.err
}

func (c *heldCopy) endImport() error {
	if err := c.sync(); err != nil {
		c.invalidate(err)
		return err
	}
	if err := c.update(func(f *copyFacts) { f.Importing, f.Imported = false, true }); err != nil {
		return err
	}
	c.supervision.reclaimAll = true
	c.supervision.pollAt = time.Time{}
	c.supervision.problem = ""
	signal(c.r.wakeDisk)
	signal(c.r.wakeFailover)
	c.r.o.Log.Warn("failover complete: this nsqd now delivers the messages of another nsqd",
		"primary", c.facts.Address, "id", c.primary, "messages", c.facts.Messages)
	return nil
}

// confirm ends the provisional state of an import that is no longer running, in one of two ways. Once this nsqd has
// replicated the imported messages, their finishes become final, and the primary may drop the messages. If this nsqd
// may have lost some of them before that, it removes the finishes from the copy, so that the primary keeps the
// messages (invariant 1). mu is held.
func (c *heldCopy) confirm() {
	// A running import still advances c.facts.Moved, and removing the finishes would need a loaded store.
	if !c.facts.Provisional || c.facts.Importing || c.store == nil {
		return
	}
	replicated, lost := true, false // an nsqd without a Primary promises no second copy
	if c.r.own != nil {
		replicated, lost = c.r.own.replicated(c.facts.Moved)
	}
	if !replicated && !lost { // the replication is still in progress; otherwise exactly one of the two is true
		return
	}

	if lost {
		// The greeting of a current session has listed the finishes. The primary would apply them as soon as they
		// are no longer provisional, so it must greet again.
		c.endSession(false)
		c.completeness = replicaset.Incomplete // the lost messages are neither in the copy nor in the queues
		if err := c.forgetFinishes(); err != nil {
			c.invalidate(err)
			return
		}
	}
	if c.update(func(f *copyFacts) { f.Provisional = false }) != nil {
		return // the next step tries again
	}
	c.supervision.pollAt = time.Time{} // the record is to show the progress
	signal(c.r.wakeFailover)
}

// forgetFinishes rewrites the copy without its finished messages and their IDs. mu is held.
func (c *heldCopy) forgetFinishes() error {
	s := c.store
	s.seal()
	old := slices.Clone(s.segments)
	for _, a := range s.ledger {
		a.finished = idset.Set{}
	}
	if err := s.checkpoint(old); err != nil {
		return err
	}
	for _, seg := range old { // one at a time, because the disk may lack space for a second copy
		if err := errors.Join(s.rewrite(seg), c.sync()); err != nil {
			return err
		}
		if err := s.drop([]*segment{seg}); err != nil {
			return err
		}
	}
	if err := s.disk.SyncDir(s.dir); err != nil {
		return err
	}
	s.dropped = 0
	return nil
}

// queuesInUse returns the existing queues of the topics that have messages in any of their queues.
func (l ledger) queuesInUse() []Queue {
	used := make(map[string]bool)
	for name, a := range l {
		used[topicOf(name)] = used[topicOf(name)] || !a.unfinished.Empty()
	}
	return l.queuesOf(used)
}

// queuesOf returns the existing queues of the topics.
func (l ledger) queuesOf(topics map[string]bool) (queues []Queue) {
	for _, name := range l.names() {
		if a := l[name]; topics[topicOf(name)] && (!a.deleted() || !a.unfinished.Empty()) {
			queues = append(queues, a.queue(name))
		}
	}
	return queues
}

// Takeover delivers the copy of a disconnected primary at an operator's request, whether or not the registry
// agrees. If the primary is still working, that causes duplicates, but no loss. It returns the number of
// imported messages, counted per channel, including those of an interrupted import of the same copy. After an
// error, StepFailover continues an import that has begun.
func (r *Replica) Takeover(ctx context.Context, primary string) (messages int64, err error) {
	status, errRegistry := r.o.Registry.Get(ctx, primary) // before acquire locks c.mu, because it may take long
	self := r.o.member()
	c := r.acquire(primary, false)
	if c == nil {
		return 0, ErrNoCopy
	}
	defer c.mu.Unlock()
	delivered := c.store != nil && c.facts.Imported && c.store.ledger.count() == 0
	switch {
	case c.deleted, delivered: // the copy has nothing left to deliver
		return 0, ErrNoCopy
	case c.session != nil: // importSome imports nothing during any session, even a read-only or silent one
		return 0, ErrConnected
	case c.store == nil:
		return 0, errNotLoaded
	}

	// Unlike an automatic failover, the import begins before the proposal, whose result cannot stop it.
	if err := c.beginImport(); err != nil {
		return 0, err
	}
	// A proposal needs a record that was read and exists (Epoch > 0). If the proposal is skipped or fails,
	// StepFailover may record the failover later; see decideAfterFailover.
	if errRegistry == nil && status.Epoch > 0 {
		proposal := replicaset.Proposal{
			Kind: replicaset.FailOver, Primary: replicaset.Member{ID: primary}, Epoch: status.Epoch,
			Member: self, Failover: c.failover(status), Forced: true,
		}
		c.mu.Unlock()
		_, errRegistry = r.o.Registry.Propose(ctx, proposal)
		c.mu.Lock()
		c.supervision.recorded = errRegistry == nil
	}

	for more := true; more && ctx.Err() == nil; {
		more, err = c.importSome()
		c.mu.Unlock() // lets a returning primary begin a session, which ends the import
		c.mu.Lock()
	}
	// An import that has stopped early without an error was cancelled, or was ended by a returning primary.
	if err == nil && !c.facts.Imported {
		if err = ctx.Err(); err == nil {
			err = ErrConnected
		}
	}
	return c.facts.Messages, err
}
