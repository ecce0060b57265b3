package replication

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"time"

	"nsqraft/internal/api/replicaset"
)

const (
	// pollInterval is the interval at which a holder reads the record of a disconnected primary.
	// idlePollInterval applies once the copy was delivered.
	pollInterval     = time.Second
	idlePollInterval = 10 * time.Second
	// inheritTimeout is how long a leaving nsqd waits for the registry before it takes over the copy
	// of an absent primary.
	inheritTimeout = 15 * time.Second
)

// supervision is what a holder remembers about a copy between two calls of StepFailover.
type supervision struct {
	pollAt      time.Time
	watch       watch
	primaryDown bool   // the last read of the record did not show a working primary
	released    bool   // the copy was deleted although the record lists it
	stranger    string // a process with the primary's ID that cannot merge the copy: its key or its lineage differs
	recorded    bool   // the registry knows of this nsqd's failover
	reclaimAll  bool
	problem     string // why a failover is or would be blocked
}

// An action is what a holder does about the copy of a disconnected primary.
type action int

const (
	wait     action = iota
	report          // ask to be listed, so that the primary merges the copy
	failOver        // ask to deliver the copy
	inherit         // deliver the copy without asking
	announce        // record a failover that has begun without asking
	progress        // record how far the failover is
	discard         // delete the copy
	release         // record that the copy is deleted
	forget          // drop a deleted copy from memory
)

// StepFailover delivers, deletes or reports the copies of disconnected primaries.
func (r *Replica) StepFailover(ctx context.Context) time.Duration {
	next := pollInterval
	for _, c := range r.sorted() {
		c.supervise(ctx)
		c.mu.Lock()
		switch more, _ := c.importSome(); { // the status reports an error
		case more:
			next = 0
		case c.facts.Importing,
			c.facts.Provisional && (c.session != nil || (c.facts.HandedOver && r.o.Now().Sub(c.facts.Changed) < time.Minute)),
			c.orphaned():
			next = min(next, retryInterval)
		}
		c.confirm()
		c.mu.Unlock()
	}
	return next
}

// orphaned reports whether this nsqd is leaving and may hold the last copy of messages. mu is held.
func (c *heldCopy) orphaned() bool {
	c.r.mu.Lock()
	leaving := c.r.leaving
	c.r.mu.Unlock()
	if leaving.IsZero() || c.deleted || (c.store != nil && c.store.ledger.count() == 0) {
		return false
	}
	return c.facts.HandedOver || c.facts.Importing || c.facts.Left || !c.contact.After(leaving)
}

// supervise asks the registry about a disconnected primary, and acts on the answer.
func (c *heldCopy) supervise(ctx context.Context) {
	o := c.r.o
	c.mu.Lock()
	now, session := o.Now(), c.facts.Session
	if (c.session != nil && c.session.pulse.silence(now) < quietTime) || (c.store == nil && !c.deleted) {
		c.mu.Unlock()
		return
	}

	// These imports do not depend on the registry, so they also begin while it is unavailable.
	if c.session == nil && !c.facts.Importing && !c.facts.Imported &&
		(c.facts.HandedOver || (c.orphaned() && now.Sub(c.r.leavingSince()) > inheritTimeout)) {
		c.explain(c.beginImport())
	}
	due := !now.Before(c.supervision.pollAt)
	c.mu.Unlock()
	if !due {
		return
	}

	status, err := o.Registry.Get(ctx, c.primary)
	self := o.member()

	c.mu.Lock()
	defer c.mu.Unlock()
	// A session that began during the request makes the answer obsolete.
	if c.facts.Session != session {
		return
	}
	c.supervision.pollAt = now.Add(pollInterval)
	if err != nil {
		c.supervision.watch.read = time.Time{}
		if c.session == nil && o.Now().Sub(c.r.opened) > startupTime {
			c.supervision.primaryDown = o.Now().Sub(c.heard) > minSilence
			c.explain(err)
		}
		return
	}

	c.observe(status, o.Now())
	if c.session != nil {
		return
	}

	c.supervision.primaryDown = !c.primaryWorks(status, o.Now())
	c.supervision.recorded = c.supervision.recorded || (status.State == replicaset.FailedOver && status.Failover.By.ID == self.ID)
	c.checkReboot(status)
	act, why := c.decide(status, o.Now())
	proposal := replicaset.Proposal{
		Primary: replicaset.Member{ID: c.primary}, Epoch: status.Epoch, Member: self,
		Failover: c.failover(status),
	}
	switch act {
	case wait:
		if c.facts.Imported {
			c.supervision.pollAt = o.Now().Add(idlePollInterval)
		}
	case inherit:
		why = c.beginImport()
	case discard:
		why = c.delete("deleting an obsolete copy of another nsqd's messages")
	case forget:
		c.drop()
	case report:
		proposal.Kind = replicaset.Report
	case failOver, announce:
		proposal.Kind, proposal.Forced = replicaset.FailOver, act == announce || c.orphaned() || status.Running || status.Stopped
	case progress:
		proposal.Kind = replicaset.Progress
	case release:
		proposal.Kind = replicaset.Release
	}

	// The primary can return while mu is released, and then keeps its messages.
	if proposal.Kind != "" {
		c.mu.Unlock()
		_, why = o.Registry.Propose(ctx, proposal)
		c.mu.Lock()
		if c.session != nil || c.facts.Session != session {
			return
		}
	}
	if why == nil && proposal.Kind == replicaset.FailOver {
		c.supervision.recorded = true
		if act == failOver {
			why = c.beginFailover(status)
		}
	}

	if errors.Is(why, replicaset.ErrConflict) || (why == nil && act != wait) {
		c.supervision.pollAt, why = time.Time{}, nil
		signal(c.r.wakeFailover)
	}
	c.explain(why)
}

func (r *Replica) leavingSince() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leaving
}

var (
	errNoRecord = errors.New("this replica's nsqlookupds have no record of the copy: " +
		"its primary may belong to another cluster, or the registry was rebuilt. " +
		"If the primary is permanently lost, run nsqctl nsqd failover with its address")
	errRetired = errors.New("the primary runs with --copies=1 and has not merged this copy. " +
		"To deliver its messages, run nsqctl nsqd failover with the primary's address")
)

// decide returns the action for the copy of a disconnected primary. With wait, the error explains
// why a failover is blocked. Timeouts only lead to proposals, which the registry may refuse. mu is
// held.
func (c *heldCopy) decide(s replicaset.Status, now time.Time) (action, error) {
	f, self := &c.facts, c.r.o.ID
	obsolete := slices.IndexFunc(s.Obsolete, func(o replicaset.Obsolete) bool { return o.ID == self })
	if c.deleted {
		if obsolete >= 0 || (s.Holds(self) && (!s.Running || c.supervision.released)) {
			return release, nil
		}
		return forget, nil
	}
	if c.store == nil {
		return wait, nil
	}

	empty := c.store.ledger.count() == 0
	switch {
	case obsolete >= 0 && s.Obsolete[obsolete].Session == f.Session && !f.Importing,
		empty && !s.Running && now.Sub(f.Changed) > replicaset.Retention && now.Sub(c.heard) > idlePollInterval:
		return discard, nil
	case f.Importing || (f.Imported && empty):
		return c.decideAfterFailover(s), nil
	case s.Epoch == 0 && empty && !s.Running && now.Sub(c.heard) > time.Minute:
		return discard, nil
	case s.Epoch == 0 && empty:
		return wait, nil
	case s.Epoch == 0:
		return wait, errNoRecord
	case c.supervision.stranger == s.Instance: // the registered primary cannot read this copy
		return inherit, nil
	case c.supervision.primaryDown && c.failoverDue(s, now):
		return failOver, nil
	case !s.Holds(self):
		return report, nil
	case s.State == replicaset.Single && now.Sub(s.Changed) > time.Minute:
		return wait, errRetired
	}
	return wait, nil
}

func (c *heldCopy) decideAfterFailover(s replicaset.Status) action {
	f, self := &c.facts, c.r.o.ID
	sameProcess := f.Instance == s.Instance || f.Instance == ""
	switch recorded := s.Failover; {
	case s.Epoch == 0:
	case !c.supervision.recorded && sameProcess && (c.supervision.primaryDown || f.HandedOver):
		return announce
	case !s.Holds(self) && s.Running:
		return report
	case recorded.By.ID == self && f.Imported && (!recorded.Imported || recorded.Replicated == f.Provisional):
		return progress
	}
	return wait
}

// failoverDue reports whether to propose the failover of a primary that does not work. mu is held.
func (c *heldCopy) failoverDue(s replicaset.Status, now time.Time) bool {
	if s.State == replicaset.FailedOver || s.Replaced || c.orphaned() {
		return true
	}
	since := c.heard
	inSync := s.State == replicaset.InSync && s.Replica.ID == c.r.o.ID
	if !inSync && c.supervision.watch.alive.After(since) { // the primary continued without this holder
		since = c.supervision.watch.alive
	}
	left, delay := s.Stopped, s.TakeoverAfter
	switch f := &c.facts; {
	case f.Instance == s.Instance:
		left, delay = left || f.Left, f.TakeoverAfter
	case f.Epoch >= s.Epoch: // the record was restored from a backup, or has missed the primary's last start
		left, delay = f.Left, f.TakeoverAfter
	}
	if left {
		delay = c.facts.TakeoverAfterStop
	} else {
		delay = c.unannouncedDelay(delay)
	}
	return delay > 0 && now.Sub(since) > delay
}

// unannouncedDelay returns the failover delay for a primary whose stop is not recorded. That is afterCrash,
// unless this nsqd was stopped gracefully and has not heard from the primary since. The whole cluster may then
// have been stopped, and its last nsqd had neither a replica nor a quorum to record its stop. mu is held.
func (c *heldCopy) unannouncedDelay(afterCrash time.Duration) time.Duration {
	if afterCrash > 0 && c.r.o.FollowsStop && c.contact.IsZero() {
		return max(afterCrash, c.facts.TakeoverAfterStop)
	}
	return afterCrash
}

// failover describes this nsqd's failover for the record s. mu is held.
func (c *heldCopy) failover(s replicaset.Status) replicaset.Failover {
	f := &c.facts
	o := replicaset.Failover{
		Completeness: c.completeness, HandedOver: f.HandedOver,
		Messages: f.Messages, Imported: f.Imported, Replicated: f.Imported && !f.Provisional,
	}
	if o.Completeness == replicaset.Complete && !f.HandedOver && (f.Instance != s.Instance || f.Epoch > s.Epoch) {
		o.Completeness = replicaset.Unknown
	}
	if c.importing.unreadable {
		o.Completeness = replicaset.Incomplete
	}
	return o
}

// explain records why a failover is blocked, and logs the reason if it has changed. mu is held.
func (c *heldCopy) explain(err error) {
	problem := ""
	if err != nil && !c.deleted && !errors.Is(err, context.Canceled) {
		problem = err.Error()
	}
	if problem != "" && c.supervision.problem == "" && !c.facts.Imported {
		c.r.o.Log.Warn("automatic failover of another nsqd's messages is blocked", "primary", c.facts.Address, "reason", problem)
	}
	c.supervision.problem = problem
	c.publish()
}

// delete removes the files of the copy, and logs the reason. mu is held.
func (c *heldCopy) delete(reason string) error {
	c.r.o.Log.Info(reason, "primary", c.facts.Address)
	// Without its finish records, a partly removed copy would look unfinished. The facts go last,
	// so that the next start repeats the removal.
	if s := c.store; s != nil {
		c.closeStore()
		if err := s.drop(slices.Clone(s.segments)); err != nil {
			return err
		}
	}
	if err := c.r.o.Disk.Remove(c.dir); err != nil {
		return err
	}
	// A power failure must not restore the files after another copy has taken their space.
	if err := c.r.o.Disk.SyncDir(path.Dir(c.dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	c.deleted, c.facts, c.diskProblem = true, copyFacts{}, ""
	c.size.Store(0)
	return nil
}

// release is delete for a copy that the record does not list as obsolete. mu is held.
func (c *heldCopy) release(reason string) error {
	c.endSession(false)
	err := c.delete(reason)
	c.supervision.released, c.supervision.pollAt = err == nil, time.Time{}
	signal(c.r.wakeFailover)
	return err
}

// drop removes a deleted copy from the replica. mu is held.
func (c *heldCopy) drop() {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	c.dropped = true
	delete(c.r.copies, c.primary)
}
