package diskqueue

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// A batch is the set of puts between two sync rounds. They share one fsync.
type batch struct {
	done chan struct{} // closed when err is final
	err  error

	periodic  bool // the timer runs the round; owned by that round
	checksums bool // the round must also sync the checksums; guarded by Queue.mu
}

func newBatch() *batch { return &batch{done: make(chan struct{})} }

// Sync returns when all messages put before the call are durable. Concurrent calls share an fsync:
// while one is in progress, all new callers wait for the next.
//
// It returns an error if the fsync that covers the most recent Put failed. That segment then
// receives no more messages, because a later fsync of it cannot be trusted. With concurrent
// writers, the most recent Put may be another writer's, so only Durable covers a writer's own messages.
func (q *Queue) Sync() error {
	q.mu.Lock()
	b := q.batch
	b.checksums = q.o.SkipTorn
	if q.unsynced == 0 { // the last Put belongs to the round in progress, or to one that has ended
		b = q.running
		if b == nil {
			err := q.failed
			q.mu.Unlock()
			return err
		}
	}
	q.mu.Unlock()
	return q.wait(b)
}

// SyncPositions is like Sync, but also writes the positions, so that the next Open does not return the
// messages that were released before the call. It returns ErrClosed after Close.
func (q *Queue) SyncPositions() error {
	q.mu.Lock()
	b := q.beginUnlocking()
	if q.closed { // the file names may belong to another queue
		return errors.Join(ErrClosed, q.roundAndUnlock(b, false, false))
	}
	return q.roundAndUnlock(b, true, false)
}

// wait returns the result of syncing b. The first caller runs the round for all of them.
func (q *Queue) wait(b *batch) error {
	q.mu.Lock()
	for {
		select {
		case <-b.done:
			q.mu.Unlock()
			return b.err
		default:
		}
		if running := q.running; running != nil {
			q.mu.Unlock()
			<-running.done
			q.mu.Lock()
			continue
		}
		q.roundAndUnlock(q.beginUnlocking(), false, false) // b.err holds the result
		q.mu.Lock()
	}
}

// beginUnlocking waits until no round is in progress, and then begins one. During the round, only the
// caller may sync, write the meta file or close the files that are open for writing.
func (q *Queue) beginUnlocking() *batch {
	for q.running != nil {
		running := q.running
		q.mu.Unlock()
		<-running.done
		q.mu.Lock()
	}
	q.running = q.batch
	q.batch = newBatch()
	q.unsynced = 0
	return q.running
}

// endLocked ends the round of b with the result of its fsync, and wakes the waiters.
func (q *Queue) endLocked(b *batch, err error) {
	b.err = cmp.Or(err, b.err) // see abandon
	q.running = nil
	if err != nil {
		q.failed = err
	}
	q.chargeLocked()
	close(b.done)
}

// flush syncs the messages, writes the positions and removes the released segments. With shut, it
// also closes the files.
func (q *Queue) flush(shut bool) error {
	q.mu.Lock()
	return q.roundAndUnlock(q.beginUnlocking(), true, shut)
}

// roundAndUnlock runs the round of batch b, which the caller has begun, and syncs the messages. If positions is true,
// it also writes the meta file and removes the consumed segments. If shut is true, it closes the files unless a Put
// has happened in the meantime. It is called with mu held, and releases mu.
//
// "Order of writes" in the package comment gives the reasons for the order of the steps. The callers that wait for b
// receive only the error of the fsync, because their messages are durable without the positions.
func (q *Queue) roundAndUnlock(b *batch, positions, shut bool) error {
	// Puts and releases continue during the round. The state to save is therefore captured together with the files to
	// sync. Every message in that state is then covered by the fsync of this round or of an earlier one.
	files := syncSet{rolled: q.rolled, out: q.out, created: q.created, checksums: positions || b.checksums}
	q.rolled = nil
	q.created = false
	q.advanceLocked()
	state, whole := q.stateLocked(), q.wholeStateLocked()
	moved := q.moved
	full := q.full
	hasOrphans := len(q.orphans) > 0
	if positions { // q.full is a request to free space, which only a round that writes the positions can serve
		q.full = false
	}
	urgency := q.urgencyLocked(b, full || files.created) // how soon a log must commit the positions
	q.mu.Unlock()

	var errSync error
	if q.Logged() {
		errSync = q.stream.Sync(false, urgency)
	} else {
		errSync = q.syncMessages(files)
	}
	if errSync != nil {
		errSync = fmt.Errorf("sync disk queue %s: %w", q.name, errSync)
		q.report(errSync)
	}
	if hasOrphans { // a failed Put could not remove its new segments, so each round tries again
		q.writing.Lock()
		q.removeOrphans()
		q.writing.Unlock()
	}
	// To rewrite held messages is to put them again and to release their earlier frames. While a failed fsync may have
	// lost the new frames, errRewrites is not nil. checkRewrites needs the result of every fsync, so it runs even if
	// this round writes no positions.
	errRewrites := q.checkRewrites(whole, errSync)

	var errMeta error
	if positions {
		// The failed removals of earlier rounds are repeated. Only the first failure of each is reported.
		q.unremoved = slices.DeleteFunc(q.unremoved, func(s *segment) bool { return q.removeFiles(s) == nil })

		// Saving the released position gives up the consumed messages, so their new copies must be durable first.
		// errRewrites covers the copies in this queue, and q.letGo covers the copies elsewhere (Options.MayLetGo).
		// Positions that have not moved give up no message.
		errMeta = errRewrites
		if moved && errMeta == nil {
			errMeta = q.letGo()
			if errMeta == nil && q.Logged() {
				q.mu.Lock()
				q.releaseLoggedLocked(whole.released)
				q.mu.Unlock()
			}
		}
		if errMeta == nil {
			errMeta = q.settle(state, moved, full, urgency) // writes the positions and removes the segments
			q.report(errMeta)
		}
	}
	if shut {
		q.shut()
	}

	q.mu.Lock()
	q.removing = len(q.unremoved)+len(q.orphans) > 0
	q.recordSyncLocked(errSync)
	q.endLocked(b, errSync)
	q.mu.Unlock()
	return errors.Join(errSync, errMeta)
}

// urgencyLocked returns how soon a log must commit the positions that the round of b writes. urgent means that a full
// disk has made the queue request free space, or that a segment is new; see needsPositionsEarlyLocked. Without a log,
// the result has no effect.
//
// With datadir.Soon, the log waits briefly for a commit that the positions can share, and updates the meta file later.
func (q *Queue) urgencyLocked(b *batch, urgent bool) datadir.Urgency {
	if !b.periodic { // only a round of the timer can afford the delay
		return datadir.Now
	}
	// The meta file must be current before a segment is removed. A request for free space, because of a full disk or
	// from Options.Budget, may remove segments too.
	if urgent || q.freeing || q.hasConsumedSegmentLocked() {
		return datadir.Now
	}
	return datadir.Soon
}

// recordSyncLocked updates q.unsafe, the failed fsync that Durable reports. errSync is the result of the current
// round's fsync. A success does not clear an earlier failure, because it does not restore the lost pages.
func (q *Queue) recordSyncLocked(errSync error) {
	earlier := q.unsafeLocked() // the error of an earlier fsync, or nil if that error no longer matters
	if errSync == nil {
		if q.Logged() && earlier != nil && q.unsafe.logged { // the commit has repeated the failed one
			q.unsafe = nil
		}
		return
	}
	// If a read has skipped data since the earlier failure, messages may be lost. Durable must keep reporting that
	// loss, although the new record replaces the earlier one.
	damaged := earlier != nil && q.unsafe.damaged
	// The failure extends to the current tail, because puts may have reached the same file during the round.
	q.unsafe = &failedSync{err: errSync, end: q.tailLocked(), damaged: damaged, logged: q.Logged() && (earlier == nil || q.unsafe.logged)}
}

// A syncSet describes what one round must sync.
type syncSet struct {
	rolled    []file // the earlier segments, which the round also closes
	out       file   // the last segment; nil if it is closed
	created   bool   // a segment is new, so its directory entry is not durable yet
	checksums bool   // the checksum file of out must be synced too

}

// syncMessages makes the messages in the files durable. It continues after a failure, because no later round syncs the
// rolled segments. It is called in a round.
func (q *Queue) syncMessages(files syncSet) error {
	var errs []error
	for _, f := range files.rolled {
		errs = append(errs, f.Sync())
		q.syncChecksums(f) // a failure needs no sealFile, because f accepts no more messages

		// If the file was deleted, the descriptor has the only copy of the messages. They are restored before Close.
		q.restoreUnlinked(f)
		f.Close()
	}

	if out := files.out; out != nil {
		q.restoreUnlinked(out) // first, because abandon closes the descriptor
		if err := out.Sync(); err != nil {
			errs = append(errs, err)
			// The segment must not be extended, because a later fsync could succeed without the lost pages.
			q.abandon(out, err)
		} else if files.checksums && !q.syncChecksums(out) {
			// The checksum file must not be extended either, so the next Put starts a new segment. The round succeeds,
			// because messages without an entry are still returned.
			q.sealFile(out)
		}
	}

	if files.created {
		if err := q.dir.Sync(); err != nil {
			errs = append(errs, err)
			q.mu.Lock()
			q.created = true // the next round tries again
			q.mu.Unlock()
		}
	}
	return errors.Join(errs...)
}

// settle writes the positions s if they have moved, and removes the segments before them. If the
// disk is full, it also removes the last segments of a drained queue. It is called in a round, once the consumed
// messages may be given up.
func (q *Queue) settle(s state, moved, full bool, u datadir.Urgency) error {
	var err error
	if moved {
		err = q.writeMeta(s, u)
	}

	q.mu.Lock()
	removes := q.indexLocked(s.released.Segment) > 0
	q.mu.Unlock()
	if removes {
		err = q.removeBefore(s, err, func() error { return q.removeReleased(s.released) })
	}

	if full || datadir.IsFull(err) {
		if drained, errDrained := q.removeDrained(s.released, true); drained {
			return errDrained
		}
	}
	if err == nil {
		err = q.removeTrimmed(s.released)
	}
	return err
}

// removeBefore calls remove, which removes the segments before the positions s. errMeta is the result of writing those.
//
// The segments are removed even if the positions could not be written, because on a full disk only that frees the space
// for them. The meta file is overwritten or emptied first, so that it never refers to a removed segment.
func (q *Queue) removeBefore(s state, errMeta error, remove func() error) error {
	if errMeta == nil {
		return remove()
	}
	if !q.storeMetaPastLog(s) {
		q.forgetMeta()
	}
	errRemove := remove()
	return errors.Join(q.writeMeta(s, datadir.Now), errRemove)
}

// GiveBack frees space on a full disk by removing all consumed segments immediately. Normally, a
// segment is removed only after the next one was started. It returns false if there is nothing to
// remove.
func (q *Queue) GiveBack() bool {
	q.Trim()
	q.mu.Lock()
	if !q.drainedLocked() && !q.hasConsumedSegmentLocked() {
		q.mu.Unlock()
		return false
	}
	q.full = true
	b := q.beginUnlocking()
	// After Close, the file names may belong to another queue. A concurrent Close waits for this
	// round.
	q.roundAndUnlock(b, !q.closed, false) // it reports its own errors
	return true
}

// removeDrained removes all segments if the queue has no unread or held messages. It returns false
// if it has such messages or has no segments. It is called in a round. settled is the position of that
// round; Options.MayLetGo does not cover later releases.
func (q *Queue) removeDrained(settled Position, full bool) (bool, error) {
	q.writing.Lock()
	defer q.writing.Unlock()
	q.reading.Lock()
	defer q.reading.Unlock()
	q.mu.Lock()
	if !q.drainedLocked() || settled != q.releasedLocked() {
		q.mu.Unlock()
		return false, nil
	}
	segments, s := q.clearAndUnlock()
	if full {
		q.o.Log.Warn(fmt.Sprintf("DISKQUEUE(%s): disk is full, removing consumed segments", q.name), "segments", len(segments))
	}
	return true, q.removeBefore(s, q.writeMeta(s, datadir.Now), func() error { return q.removeSegments(segments) })
}

// abandon closes the last segment after a failed fsync. The kernel may have dropped the unwritten
// pages, and would then report success for the next fsync.
func (q *Queue) abandon(f file, cause error) {
	q.writing.Lock()
	defer q.writing.Unlock()
	q.mu.Lock()
	if q.unsynced > 0 { // no round will sync the puts that reached f during this one
		q.batch.err = fmt.Errorf("sync disk queue %s: %w", q.name, cause)
	}
	if q.out == f {
		q.out = nil
		q.sealed = true
	} else {
		q.rolled = slices.DeleteFunc(q.rolled, func(r file) bool { return r == f })
	}
	q.mu.Unlock()
	f.Close()
}

// sealFile ensures that no Put writes to f after it returns.
func (q *Queue) sealFile(f file) {
	q.writing.Lock()
	defer q.writing.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sealed = q.sealed || q.out == f
}

// removeReleased removes the segments before the position from.
func (q *Queue) removeReleased(from Position) error {
	q.mu.Lock()
	gone := q.withBypassedLocked(q.segments[:q.indexLocked(from.Segment)], from.Segment)
	q.mu.Unlock()
	err := q.removeSegments(gone)
	q.mu.Lock()
	q.segments = slices.Delete(q.segments, 0, q.indexLocked(from.Segment))
	q.mu.Unlock()
	return err
}

// removeSegments removes the files of consumed segments. It is called in a round.
func (q *Queue) removeSegments(gone []*segment) error {
	q.syncBeforeRemoval(gone)
	var errs []error
	for _, s := range gone {
		q.retain(s)
		if err := q.removeFiles(s); err != nil {
			errs = append(errs, fmt.Errorf("remove a consumed segment: %w", err))
			q.unremoved = append(q.unremoved, s)
		}
	}
	return errors.Join(errs...)
}

// syncBeforeRemoval makes the meta file's directory entry durable. A power failure could otherwise bring back
// positions that refer to the removed segments, and Open would report their messages as missing.
func (q *Queue) syncBeforeRemoval(gone []*segment) {
	if len(gone) > 0 && !q.Logged() {
		q.dir.Sync() // a failure must not keep a full disk from draining
	}
}

// removeFiles removes a segment with its checksum file and its gap file.
func (q *Queue) removeFiles(s *segment) error {
	if s.run != nil {
		if !s.run.HasFile() {
			return nil
		}
		q.stream.AwaitSpill()
	}
	if q.uncommitted != nil {
		return q.uncommitted
	}
	if err := q.removeSegmentFile(s); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(q.removeChecksums(s), q.dir.Remove(q.gapFile(s.number)))
}

// shut closes the files of an idle queue. The next Put or Next reopens them.
func (q *Queue) shut() {
	q.writing.Lock()
	q.mu.Lock()
	var files []file
	if q.unsynced == 0 { // otherwise the next round needs the files for its fsync
		files = q.openLocked()
	}
	q.mu.Unlock()
	for _, f := range files {
		f.Close()

	}
	q.writing.Unlock()

	q.reading.Lock()
	q.closeReader()
	q.lengths = nil
	q.reading.Unlock()
}

// changedLocked records a change and ensures that it is synced within SyncTimeout.
func (q *Queue) changedLocked() {
	q.activity++
	q.moved = true
	if !q.armed {
		q.armLocked(q.o.SyncTimeout)
	}
}

// armLocked schedules tick to run after d, unless it is already scheduled to run sooner.
func (q *Queue) armLocked(d time.Duration) {
	switch {
	case q.closed: // Close runs the last round itself
	case !q.armed:
		q.armed = true
		q.background.Add(1)
		if q.timer == nil { // an idle queue has none
			q.timer = time.AfterFunc(d, q.tick)
		} else {
			q.timer.Reset(d)
		}
	case d > 0: // d is at most SyncTimeout, within which tick runs or rearms itself
	case q.timer.Stop():
		q.timer.Reset(0)
	default:
		q.again = true // tick is running
	}
}

// tick is the timer's callback. It runs one round, and rearms the timer until the queue is idle and has no failed
// work to repeat. The round of an idle queue also closes the files.
//
// The positions are due once per SyncTimeout. If SyncEvery triggers tick sooner, the round normally syncs only the
// messages, because writing the positions would double the cost.
func (q *Queue) tick() {
	q.mu.Lock()
	delay := q.o.SyncTimeout - time.Since(q.settled) // until the positions are due
	due := delay <= 0
	if due && q.mostlyReleasedLocked(minTrim) {
		// At least half of the last segment, and at least minTrim bytes, are released. The segment is sealed, so that
		// it can be removed with its last message. Sealing it before the round makes this fsync its last one.
		// sealReleased needs q.writing, which must be acquired before mu.
		q.mu.Unlock()
		q.sealReleased()
		q.mu.Lock()
	}

	// q.freeing means that the queue exceeds its share of Options.Budget, and has requested a round to remove segments.
	freeing := q.freeing
	positions := due || q.needsPositionsEarlyLocked()
	idle := false // a round without the positions never counts as idle, so the timer is rearmed for the rest of delay
	if positions {
		delay = q.o.SyncTimeout
		idle = q.startIntervalLocked()
	}
	q.again = false // this round serves the earlier requests for an immediate round
	err := q.observedRoundAndUnlock(positions, idle)

	q.mu.Lock()
	// A request for space that arrived during the round is not served yet, so q.freeing stays set. It also stays set
	// after a failure. applyBudgetLocked then requests no immediate round, and the retry waits for the timer.
	if freeing && err == nil {
		q.freeing = false
	}
	q.applyBudgetLocked() // requests another round if released messages still use too much space
	q.armed = false
	defer q.background.Done() // after the timer is rearmed, which adds to the counter
	hasFailedWork := err != nil || q.removing
	changedMeanwhile := q.activity != q.seen // such a change found the timer armed, and did not arm it again
	switch {
	case q.again: // a request for an immediate round has arrived during this one
		q.armLocked(0)
	case !idle || hasFailedWork || changedMeanwhile:
		q.armLocked(delay)
	}
	q.mu.Unlock()
}

// needsPositionsEarlyLocked reports whether tick must write the positions even if they are not due.
func (q *Queue) needsPositionsEarlyLocked() bool {
	// The meta file must refer to a new segment. If upstream nsqd opens the queue after a crash, it does not search for
	// newer segments, and appends at the recorded tail. A spill has done that itself, but may have left no depth.
	if q.created {
		return true
	}
	// Segments are removed only after the positions are written. A full disk and Options.Budget request such a removal,
	// and a consumed segment awaits one.
	return q.full || q.freeing || q.hasConsumedSegmentLocked()
}

// startIntervalLocked starts the next interval of SyncTimeout, before a round in which tick writes the positions. It
// reports whether the queue is idle, which means that it has no unsynced message and no change in the past interval.
func (q *Queue) startIntervalLocked() (idle bool) {
	idle = q.activity == q.seen && q.unsynced == 0
	q.settled = time.Now()
	q.seen = q.activity
	// The copies of recent puts use memory that all queues share. A stalled reader must not keep that memory.
	q.forgetRecentLocked()
	if idle {
		// trimLocked permits a round to remove a mostly released segment while it is still the last one, once the queue
		// is drained. That removal blocks Put, so a busy queue only seals the segment and waits for its successor.
		q.trimLocked(minTrim)
	}
	return idle
}
