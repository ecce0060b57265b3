package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/idset"
)

// A holder takes over a copy in batches. It imports a batch into its own queues, which syncs them,
// and then finishes the batch in the copy. A crash in between duplicates one batch. A returning
// primary ends the import and delivers the rest.

// beginImport records the decision to take over the copy. mu is held.
func (c *heldCopy) beginImport() error {
	c.created, c.stranger = false, ""
	moved := c.facts.Moved
	if c.r.own != nil && !c.facts.Provisional {
		moved = c.r.own.watermark()
	}
	return c.update(func(f *copyFacts) {
		f.Importing, f.Imported, f.Taken, f.Provisional, f.Moved = true, false, true, true, moved
	})
}

// importSome takes over one batch if an import is in progress, and reports whether more remain. mu
// is held.
func (c *heldCopy) importSome() (more bool, err error) {
	if !c.facts.Importing || c.store == nil || c.session != nil {
		return false, nil
	}
	defer c.publish()
	o := c.r.o
	if !c.created {
		if err := o.Queues.Create(c.store.ledger.queuesInUse()); err != nil {
			return false, err
		}
		c.created = true
	}
	batches, err := c.store.read(c.store.ledger)
	if err != nil {
		c.invalidate(err)
		return false, err
	}
	if len(batches) == 0 {
		return false, c.endImport()
	}
	if err := o.Queues.Import(batches); err != nil {
		return false, err
	}
	if c.r.own != nil {
		c.facts.Moved.position = c.r.own.watermark().position
	}
	var finishes []record
	for _, b := range batches {
		keys, _ := keysOf(nil, b.Frames)
		finishes = slices.AppendSeq(finishes, keyRecords(recordFinish, b.Queues[0], keys))
	}
	before := c.store.ledger.count()
	if err = c.store.write(finishes...); err != nil {
		for _, r := range finishes { // on a full disk, at least this process must not import them again
			c.store.ledger.apply(r)
		}
		c.store.finishes = true
	}
	c.facts.Messages += before - c.store.ledger.count()
	signal(c.r.wakeDisk)
	return true, nil
}

func (c *heldCopy) endImport() error {
	if err := c.sync(); err != nil {
		c.invalidate(err)
		return err
	}
	if err := c.update(func(f *copyFacts) { f.Importing, f.Imported = false, true }); err != nil {
		return err
	}
	c.reclaimAll, c.pollAt, c.problem = true, time.Time{}, ""
	signal(c.r.wakeDisk)
	signal(c.r.wakeFailover)
	c.r.o.Log.Warn("failover complete: this nsqd now delivers the messages of another nsqd", "owner", c.facts.Address, "id", c.primary, "messages", c.facts.Messages)
	return nil
}

// confirm lets the primary drop the imported messages once they have a second copy. If this nsqd may
// have lost some before that, it withdraws its finishes, so that the primary keeps them. mu is held.
func (c *heldCopy) confirm() {
	if !c.facts.Provisional || c.facts.Importing || c.store == nil {
		return
	}
	replicated, lost := true, false
	if c.r.own != nil {
		replicated, lost = c.r.own.replicated(c.facts.Moved)
	}
	if lost {
		c.endSession(false)
		c.completeness = replicaset.Incomplete
		if err := c.forgetFinishes(); err != nil {
			c.invalidate(err)
			return
		}
	}
	if (replicated || lost) && c.update(func(f *copyFacts) { f.Provisional = false }) == nil { // otherwise the next step tries again
		c.pollAt = time.Time{}
		signal(c.r.wakeFailover)
	}
}

// forgetFinishes rewrites the copy without its finished messages and their IDs. mu is held.
func (c *heldCopy) forgetFinishes() error {
	s := c.store
	s.seal()
	old := slices.Clone(s.segments)
	for _, a := range s.ledger {
		a.finished = idset.Set{}
	}
	for _, seg := range old {
		if err := s.rewrite(seg); err != nil {
			return err
		}
	}
	if err := errors.Join(s.checkpoint(old), c.sync()); err != nil {
		return err
	}
	return errors.Join(s.drop(old), s.disk.SyncDir(s.dir))
}

// queuesInUse returns the existing queues of the topics that have messages in any of their queues.
func (l ledger) queuesInUse() (queues []Queue) {
	used := make(map[string]bool)
	for name, a := range l {
		used[topicOf(name)] = used[topicOf(name)] || !a.unfinished.Empty()
	}
	for _, name := range l.names() {
		if a := l[name]; used[topicOf(name)] && (!a.deleted() || !a.unfinished.Empty()) {
			queues = append(queues, Queue{name, a.flags&flagPaused != 0})
		}
	}
	return queues
}

// Takeover delivers the copy of a disconnected primary, whether or not the registry agrees. It
// returns the number of messages, counted per channel. After an error, StepFailover continues.
func (r *Replica) Takeover(ctx context.Context, primary string) (messages int64, err error) {
	status, errRegistry := r.o.Registry.Get(ctx, primary)
	self := r.o.member()
	c := r.acquire(primary, false)
	if c == nil {
		return 0, ErrNoCopy
	}
	defer c.mu.Unlock()
	switch {
	case c.deleted, c.store != nil && c.facts.Imported && c.store.ledger.count() == 0:
		return 0, ErrNoCopy
	case c.session != nil:
		return 0, ErrConnected
	case c.store == nil:
		return 0, errors.New("the copy is not loaded yet")
	}
	if err := c.beginImport(); err != nil {
		return 0, err
	}
	if errRegistry == nil && status.Epoch > 0 { // otherwise StepFailover records it later
		proposal := replicaset.Proposal{
			Kind: replicaset.FailOver, Primary: replicaset.Member{ID: primary}, Epoch: status.Epoch,
			Member: self, Failover: c.failover(status), Forced: true,
		}
		c.mu.Unlock()
		_, errRegistry = r.o.Registry.Propose(ctx, proposal)
		c.mu.Lock()
		c.recorded = errRegistry == nil
	}
	for more := true; more && err == nil && ctx.Err() == nil; {
		more, err = c.importSome()
		c.mu.Unlock() // lets a returning primary in
		c.mu.Lock()
	}
	if err == nil && !c.facts.Imported {
		if err = ctx.Err(); err == nil {
			err = ErrConnected
		}
	}
	return c.facts.Messages, err
}
