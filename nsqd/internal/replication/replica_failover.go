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

// A holder cannot tell a dead primary from an unreachable one, so the decisions in this file are safe in both
// cases. A failover deletes no message: it moves the messages into this nsqd's queues, and a needless one only
// causes duplicates. Timeouts may therefore start a failover, but never delete an unfinished message. A holder
// deletes a copy with such messages only if the record lists it as obsolete, or if an operator or the primary
// requests that directly (heldCopy.release, and invariant 2 in doc.go).

const (
	// pollInterval is the interval at which a holder reads the record of a disconnected primary.
	// idlePollInterval applies once the copy was delivered.
	pollInterval     = time.Second
	idlePollInterval = 10 * time.Second
	// inheritTimeout is how long a leaving nsqd waits for the registry before it takes over the copy
	// of an absent primary.
	inheritTimeout = 15 * time.Second
)

// supervision is the state that a holder keeps for a copy between two calls of StepFailover.
type supervision struct {
	pollAt      time.Time // earliest time of the next read of the record
	watch       watch
	primaryDown bool   // the last read of the record did not show a working primary
	released    bool   // this nsqd has given up the copy on request or for lack of space, although the record lists it
	stranger    string // the instance of a process that has the primary's ID, but was refused as not the copy's owner
	recorded    bool   // the registry knows of this nsqd's failover
	reclaimAll  bool   // the next StepDisk frees all dead segments, whatever the cost of a checkpoint
	problem     string // why a failover is or would be blocked
}

// An action is a holder's next step for the copy of a disconnected primary.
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
		more, _ := c.importSome() // the status reports an error
		f := &c.facts
		// A primary may be waiting for confirm: in a session, or at the end of its hand-over.
		awaitsConfirm := f.Provisional && (c.session != nil || (f.HandedOver && r.o.Now().Sub(f.Changed) < time.Minute))
		switch {
		case more:
			next = 0
		case f.Importing, awaitsConfirm, c.orphaned():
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
	holdsNothing := c.deleted || (c.store != nil && c.store.ledger.count() == 0)
	if leaving.IsZero() || holdsNothing {
		return false
	}
	// A primary that has been in contact since then has its own messages, and has learned that it needs another replica.
	primaryGone := c.facts.HandedOver || c.facts.Left || !c.contact.After(leaving)
	return primaryGone || c.facts.Importing
}

// supervise reads the record of a disconnected or silent primary, and takes the next action for its copy.
// It releases mu during each request to the registry, so that the primary can return meanwhile.
func (c *heldCopy) supervise(ctx context.Context) {
	o := c.r.o
	c.mu.Lock()
	now := o.Now()
	sessionNumber := c.facts.Session
	responsive := c.session != nil && c.session.pulse.silence(now) < quietTime
	loading := c.store == nil && !c.deleted
	if responsive || loading { // there is nothing to decide, or the copy's content is not known yet
		c.mu.Unlock()
		return
	}
	// After a hand-over, or if this nsqd is leaving and may hold the last copy, the import needs no permission.
	// It begins before the read of the record, which may fail or take long.
	if c.importsWithoutRegistry(now) {
		c.explain(c.beginImport()) // shows an error in the copy's status; nil clears the previous one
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
	// The answer is outdated if the session number has changed during the request, because the copy may have gained
	// messages or was deleted. pollAt stays due, so the next step reads the record again. A read-only session adds
	// no messages, and keeps the number.
	if c.facts.Session != sessionNumber {
		return
	}
	c.supervision.pollAt = now.Add(pollInterval)
	if err != nil {
		c.readFailed(err)
		return
	}

	// The primary's lease lapses when its record has stayed unchanged for long enough. c.observe measures that time
	// even while a session exists, but no decision is made until the session has ended.
	c.observe(status, o.Now())
	if c.session == nil {
		c.actOnRecord(ctx, status, self)
	}
}

// actOnRecord selects and executes the action for the copy of a disconnected primary. The parameter status is the
// primary's record, which was just read, and self describes this nsqd. mu is held, but is released during a proposal.
func (c *heldCopy) actOnRecord(ctx context.Context, status replicaset.Status, self replicaset.Member) {
	o := c.r.o
	c.supervision.primaryDown = !c.primaryWorks(status, o.Now())
	if status.State == replicaset.FailedOver && status.Failover.By.ID == self.ID {
		c.supervision.recorded = true // this process may have restarted since its proposal, or missed the response
	}
	// An import postpones large queues while it expects the primary back from a reboot. This call ends that wait if
	// the record shows that the primary cannot return. It does not affect the decision below.
	c.checkReboot(status)

	act, blocked := c.decide(status, o.Now())
	if act != wait {
		c.execute(ctx, act, status, self)
		return
	}
	if c.facts.Imported { // the messages were delivered, so no decision is urgent
		c.supervision.pollAt = o.Now().Add(idlePollInterval)
	}
	c.explain(blocked)
}

// importsWithoutRegistry reports whether an import must begin that needs no quorum. Either the primary has
// requested it, or this nsqd is leaving and would take the last copy with it (invariant 3). mu is held.
func (c *heldCopy) importsWithoutRegistry(now time.Time) bool {
	if c.session != nil || c.facts.Importing || c.facts.Imported {
		return false
	}
	return c.facts.HandedOver || (c.orphaned() && now.Sub(c.r.leavingSince()) > inheritTimeout)
}

// readFailed handles a failed read of the record. It only updates the status: a failover for which the primary
// has not asked waits for the registry. mu is held.
func (c *heldCopy) readFailed(err error) {
	o := c.r.o
	c.supervision.watch.read = time.Time{} // the primary may not reach the registry either, so its lease starts again
	if c.session == nil && o.Now().Sub(c.r.opened) > startupTime {
		c.supervision.primaryDown = o.Now().Sub(c.heard) > minSilence
		c.explain(err)
	}
}

// execute performs an action other than wait, which decide has chosen for the record s. mu is held, but is
// released during a proposal.
func (c *heldCopy) execute(ctx context.Context, act action, s replicaset.Status, self replicaset.Member) {
	var err error
	switch act {
	case inherit:
		err = c.beginImport()
	case discard:
		err = c.delete("deleting an obsolete copy of another nsqd's messages")
	case forget:
		c.drop()
	default: // the other actions change the record
		proposal := c.proposalFor(act, s, self)
		sessionNumber := c.facts.Session
		c.mu.Unlock()
		_, err = c.r.o.Registry.Propose(ctx, proposal)
		c.mu.Lock()
		// A changed session number reveals a writing session that has already ended again. A read-only one that has
		// ended goes unnoticed, which at worst causes the duplicates of a needless failover.
		if primaryReturned := c.session != nil || c.facts.Session != sessionNumber; primaryReturned {
			return // the primary delivers its own messages, even if the registry has just accepted a failover
		}
		if err == nil && proposal.Kind == replicaset.FailOver {
			c.supervision.recorded = true
			if act == failOver { // with announce, the import has already begun
				err = c.beginFailover(s)
			}
		}
	}

	// The next decision is due at once after a success, because one action often leads to another. That also
	// applies after a conflict, which only means that s was outdated.
	if err == nil || errors.Is(err, replicaset.ErrConflict) {
		err = nil
		c.supervision.pollAt = time.Time{}
		signal(c.r.wakeFailover)
	}
	c.explain(err)
}

// proposalFor returns the proposal for an action that changes the record s. mu is held.
func (c *heldCopy) proposalFor(act action, s replicaset.Status, self replicaset.Member) replicaset.Proposal {
	proposal := replicaset.Proposal{Primary: replicaset.Member{ID: c.primary}, Epoch: s.Epoch, Member: self, Failover: c.failover(s)}
	switch act {
	case report:
		proposal.Kind = replicaset.Report
	case failOver, announce:
		proposal.Kind = replicaset.FailOver
		// The registry refuses the failover of a registered or stopped primary unless it is forced. decide has
		// already waited for the lease of the former, and for the stop delay of the latter.
		cannotWait := act == announce || c.orphaned()
		proposal.Forced = cannotWait || s.Running || s.Stopped
	case progress:
		proposal.Kind = replicaset.Progress
	case release:
		proposal.Kind = replicaset.Release
	}
	return proposal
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

// decide returns the action for the copy of a disconnected primary whose record is s, and changes nothing. An error
// accompanies only the action wait, and explains why a failover is blocked. The action is discard only if the copy has
// no unfinished message or the primary has declared the copy obsolete (invariant 2). mu is held.
func (c *heldCopy) decide(s replicaset.Status, now time.Time) (action, error) {
	f := &c.facts
	self := c.r.o.ID
	obsolete := slices.IndexFunc(s.Obsolete, func(o replicaset.Obsolete) bool { return o.ID == self })
	if c.deleted {
		// A running primary may list this nsqd as a holder because it is about to send a new copy. That listing
		// stays. No new copy is expected if the primary is down, or if this nsqd has given up the copy on purpose.
		wronglyListed := s.Holds(self) && (!s.Running || c.supervision.released)
		if obsolete >= 0 || wronglyListed {
			return release, nil // removes the deleted copy from the record
		}
		return forget, nil // the record needs no change
	}
	if c.store == nil { // the store has failed during the read of the record, so the copy's content is unknown
		return wait, nil
	}

	// The primary lists a copy as obsolete after it has merged the copy, and has then synced all messages to a
	// successor or disabled replication. An equal session number shows that the copy has gained no message since.
	superseded := obsolete >= 0 && s.Obsolete[obsolete].Session == f.Session
	if superseded && !f.Importing { // a running import still reads the copy, and ends first
		return discard, nil
	}

	// An empty copy has only finishes, which spare a returning primary some duplicates. The copy is deleted once
	// the primary is no longer expected. The silence counts from this nsqd's start at the earliest, so a minimum of
	// silence lets a primary that starts at the same time connect first.
	empty := c.store.ledger.count() == 0
	silence := now.Sub(c.heard)
	abandoned := !s.Running && now.Sub(f.Changed) > replicaset.Retention && silence > idlePollInterval
	if empty && abandoned {
		return discard, nil
	}

	// An import that has begun continues whatever the record says. An imported copy is empty unless damage has
	// removed its finishes. A copy with such damage has messages to deliver again, and so needs a new failover.
	if f.Importing || (f.Imported && empty) {
		return c.decideAfterFailover(s), nil
	}
	if s.Epoch > 0 {
		return c.decideBeforeFailover(s, now)
	}

	// There is no record.
	if !empty { // the primary may be working in another cluster, so only an operator can tell that it is lost
		return wait, errNoRecord
	}
	if s.Running || silence <= time.Minute { // the primary may still create its record
		return wait, nil
	}
	return discard, nil // without a record, no primary would visit the empty copy to merge its finishes
}

// decideBeforeFailover chooses between a failover and waiting for the primary to merge the copy. The record s exists,
// and no import is running. An error explains why a failover is blocked. mu is held.
func (c *heldCopy) decideBeforeFailover(s replicaset.Status, now time.Time) (action, error) {
	// Session.admit has refused the process that the record names, so that process can never merge this copy. This
	// nsqd delivers the messages without a proposal, because a failover in the record would disturb a working process.
	if c.supervision.stranger == s.Instance { // s.Instance is never empty, so an unset stranger does not match
		return inherit, nil
	}
	// The proposal of a failover fails if the primary has changed its record since s was read. The proposal also adds
	// this nsqd to the holders, so the copy need not be reported first.
	if c.supervision.primaryDown && c.failoverDue(s, now) {
		return failOver, nil
	}

	// The copy waits for a merge, which makes it obsolete. A primary merges only the copies that its record lists.
	if !s.Holds(c.r.o.ID) {
		return report, nil
	}
	if s.State == replicaset.Single && now.Sub(s.Changed) > time.Minute {
		return wait, errRetired // the primary has disabled replication, and has had enough time for the merge
	}
	return wait, nil
}

// decideAfterFailover returns the action for a copy whose import has begun. The actions only bring the primary's
// record s up to date, in three steps. The copy stays, because its finishes tell a returning primary which messages
// were taken over. mu is held.
func (c *heldCopy) decideAfterFailover(s replicaset.Status) action {
	f := &c.facts
	self := c.r.o.ID
	if s.Epoch == 0 {
		return wait // only a primary can create a record
	}

	// Step 1: record a failover that has begun without the registry. A failover in the record stops the primary's
	// delivery, so this step is skipped if the primary has restarted or still works. A merge informs such a primary.
	if !c.supervision.recorded {
		// A copy names no process if it was converted from format 1 or its facts were damaged.
		restarted := f.Instance != "" && f.Instance != s.Instance
		// A primary that has requested a hand-over may still be running, but no longer delivers.
		gone := c.supervision.primaryDown || f.HandedOver
		if gone && !restarted {
			return announce
		}
	}

	// Step 2: have the copy listed. A running primary is to merge the finishes, but visits only listed holders.
	if !s.Holds(self) && s.Running {
		return report
	}

	// Step 3: record that the import has ended, and later that the imported messages are replicated. The record
	// describes the import of only one holder.
	if s.Failover.By.ID == self && f.Imported {
		replicated := !f.Provisional
		if !s.Failover.Imported || s.Failover.Replicated != replicated {
			return progress
		}
	}
	return wait
}

// failoverDue reports whether to propose the failover of a primary that does not work and whose record is s. The delay
// only avoids the duplicates of a needless failover, so no choice of the delay can lose a message. mu is held.
func (c *heldCopy) failoverDue(s replicaset.Status, now time.Time) bool {
	// Waiting for the primary is pointless if the record already shows a failover, or if an nsqd with a new data
	// directory has the primary's address (s.Replaced). Waiting is impossible if this nsqd is leaving and may
	// hold the last copy (c.orphaned).
	if s.State == replicaset.FailedOver || s.Replaced || c.orphaned() {
		return true
	}

	// The delay counts from the primary's last sign of life. For the in-sync replica, that sign is the last request
	// that it has received. If this nsqd is not the in-sync replica, the primary may have kept working after its last
	// request here, so a later sign of life in the record (watch.alive) counts too.
	since := c.heard
	inSync := s.State == replicaset.InSync && s.Replica.ID == c.r.o.ID
	if !inSync && c.supervision.watch.alive.After(since) {
		since = c.supervision.watch.alive
	}

	delay := c.failoverDelay(s)
	return delay > 0 && now.Sub(since) > delay
}

// failoverDelay returns how long the primary with the record s must be absent before a failover. A delay of 0
// disables the automatic failover. mu is held.
//
// The delay depends on the settings of the primary's latest process, and on whether that process stopped gracefully.
// The record and the copy each describe a process, so failoverDelay first finds out which process is the latest.
func (c *heldCopy) failoverDelay(s replicaset.Status) time.Duration {
	f := &c.facts
	var stopped bool
	var afterCrash time.Duration
	switch {
	case f.Instance == s.Instance: // one process, whose stop may have reached only the registry or only this nsqd
		stopped, afterCrash = s.Stopped || f.Left, f.TakeoverAfter
	case f.Epoch >= s.Epoch:
		// The copy's process is the latest, because a later process would have raised the record's epoch. The record
		// has missed the start of the copy's process, or was restored from a backup.
		stopped, afterCrash = f.Left, f.TakeoverAfter
	default: // the record's process is the latest
		stopped, afterCrash = s.Stopped, s.TakeoverAfter
	}

	if stopped {
		return f.TakeoverAfterStop // the record lacks this setting, so the copy's value applies to any process
	}
	return c.unannouncedDelay(afterCrash) // longer if the primary may have stopped together with the whole cluster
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
	// If the record is of another process or was restored, it cannot tell whether the primary continued alone.
	recordDiffers := f.Instance != s.Instance || f.Epoch > s.Epoch
	if o.Completeness == replicaset.Complete && !f.HandedOver && recordDiffers {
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
	c.deleted = true
	c.facts = copyFacts{}
	c.diskProblem = ""
	c.size.Store(0)
	return nil
}

// release is delete for a copy that the record does not list as obsolete. Its callers are the two exceptions in
// invariant 2: an operator, and a primary that has just read all of its messages. mu is held.
func (c *heldCopy) release(reason string) error {
	c.endSession(false)
	err := c.delete(reason)
	c.supervision.released = err == nil
	c.supervision.pollAt = time.Time{}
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
