package replication

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/idset"
)

// A merge gives each side what only the other has. The ledgers tell which messages these are, but the primary's
// ledger can itself be wrong after a crash or damage. The first scan of a process, and the first after damage,
// therefore reads all queues and verifies the ledger. Other scans read only the queues from which the holder lacks
// messages.
//
// Publishes and finishes continue during the merge. A step releases p.mu for its I/O, and must therefore expect
// that the link has ended, or that messages were finished meanwhile.
//
// The steps of the scanning phase are in link_scan.go, and those of the repairing phase in link_repair.go.

// A merge is the progress of a Link through its phases. Only Work and resend change it, with p.mu held.
type merge struct {
	remote   summary // as of the greeting
	applied  bool    // the holder's finishes were applied here
	repaired bool    // this nsqd has fetched everything that it lacked
	verifies bool    // the scan also compares this nsqd's queues with its ledger; unrelated to the verifying phase

	distrusted bool // the queues were told which messages the holder can replace; see distrust
	diskTested bool // this nsqd has written to its disk, as it must before it releases a copy; see testDisk
	shared     bool // the holder has received messages that the scan of their own queue has not read

	need     map[string]*idset.Set // messages that the holder lacks, by queue
	discards map[string]*idset.Set // messages that applyFinishes has discarded, by queue; nil after the scans
	toScan   []string
	scan     *scan  // of toScan[0]; nil before its snapshot is taken
	want     ledger // lists the messages to fetch as unfinished
	fetching ledger // the part of want in the pending requestFetch; nil if there is none
}

// Work does one step of the merge, which may wait for the disk. It reports whether there may be
// more to do at once.
func (l *Link) Work() bool {
	l.p.mu.Lock()
	step := l.nextStep()
	l.p.mu.Unlock()
	if step == nil {
		return false
	}
	if err := step(); err != nil {
		l.Fail(err)
	}
	return true
}

// nextStep returns the step of the merge that is due, or nil. It performs a step itself if that only queues a
// request. p.mu is held, but not when the returned step is called.
func (l *Link) nextStep() func() error {
	// Accepting the greeting of a move's target replaces the main link, so it waits until the target is recorded.
	if l == l.p.move.next && !l.recorded() {
		return nil
	}
	reply := l.reply
	l.reply = nil

	// A reply comes first. It answers the greeting, or else a requestFetch. The package comment describes the phases.
	switch {
	case l.phase == ended, l.phase == greeting && reply == nil:
		return nil
	case l.phase == greeting:
		return func() error { return l.accept(reply) }
	case reply != nil:
		return func() error { return l.restore(reply) }
	}

	switch {
	case l.merge.verifies && !l.merge.distrusted:
		// After a crash or damage, a message without a checksum counts as damaged if the holder can replace it.
		// The queues must know that before the scan, and before applyFinishes starts delivery.
		return l.distrust
	case !l.merge.applied && !l.provisional:
		// This precedes the scan, because a held delivery waits for it. Provisional finishes wait until they are
		// final: the holder has not replicated those messages yet, so dropping them would leave one copy (invariant 1).
		return l.applyFinishes
	case l.phase == scanning && l.out.admitsBacklog(): // the scan pauses while too many of its messages are unanswered
		return l.scanSome
	case l.phase == repairing && l.merge.fetching == nil: // one requestFetch is pending at a time
		// If no message remains to be fetched, Link.fetch ends the repair. A main link then begins the verifying phase.
		// A read-only link may let a holder without disk space delete its copy (mayRelease). This nsqd's disk would
		// then have the only copy, and is therefore tested first.
		if l.mayRelease() && !l.merge.diskTested && l.merge.want.count() == 0 {
			return l.testDisk
		}
		l.fetch()
	default: // this includes a paused scan and a pending fetch, in which no step is due
		return l.stepAfterVerification()
	}
	return nil
}

// stepAfterVerification returns the step that is due on a main link whose holder has answered a verification, or
// nil. It requests another verification if one is needed. On any other link, it does nothing. p.mu is held.
func (l *Link) stepAfterVerification() func() error {
	if h := l.handOver; h != nil { // a copy that is handed over is not verified again
		imported := h.accepted && !h.pending
		if imported && !l.p.left { // endHandOver sets p.left, and so runs once
			return l.endHandOver
		}
		return nil
	}

	// Link.mark requests a verification.
	switch {
	case l.phase == synced && l.covering == nil && !l.coversMerged():
		// Another holder's copy was merged after the last verification, and no requestSync is pending (l.covering).
		// That copy may be deleted only when the replica has confirmed its messages too (invariant 2).
		l.mark()
	case l.reverificationDue(): // the holder has refused a topic in the last verification, and may accept it by now
		l.mark()
	}
	return nil
}

// Release frees the snapshot of a link that has ended.
func (l *Link) Release() {
	if l.merge.scan != nil {
		l.merge.scan.cursor.Close()
	}
}

// accept handles the holder's summary, and starts the stream and the scan. Both begin under one lock, so every
// unfinished message is in the holder's copy, in the stream, or due to be sent by the scan.
func (l *Link) accept(reply []byte) (err error) {
	var remote summary
	if remote.ledger, err = decodeWithHeader(reply, &remote); err != nil {
		return fmt.Errorf("decode the replica's summary: %w", err)
	}
	if remote.Revision < revision {
		return TooOld(l.node.HTTP)
	}
	p := l.p
	if !replicaset.ValidID(remote.Holder) || remote.Holder == p.o.ID {
		return errors.New("that nsqd has an invalid ID or this nsqd's ID (copies.id); was a data path copied?")
	}

	// Lost queues are created before the scan: those that the holder lists, and those for which this nsqd's own ledger
	// lists unfinished messages. A queue that is missing only from nsqd.dat still has its messages on disk, and the
	// scan would otherwise count them as lost.
	p.mu.Lock()
	own := p.ledger.cloneSets()
	p.mu.Unlock()
	maps.DeleteFunc(own, func(_ string, a *account) bool { return a.unfinished.Empty() })
	if err := p.o.Queues.Create(append(p.missingQueues(remote.ledger), p.missingQueues(own)...)); err != nil {
		return p.repairFailed(fmt.Errorf("create the queues that the replica lists: %w", err))
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if l.phase == ended {
		return nil
	}
	// The link to the target of a move becomes the main link here, under the lock that also starts its stream.
	if l == p.move.next {
		if err := p.completeMove(); err != nil {
			return err
		}
	}

	l.merge.remote = remote
	l.out.groupCommit = remote.SyncWrites
	if !remote.Retains && !l.readOnly {
		p.o.Queues.EndRetentions(errCannotRetain)
	}
	if err := l.decideVerification(); err != nil {
		return err
	}

	l.phase = scanning
	l.holder.ID = remote.Holder
	p.placement.alone = p.placement.alone && l.readOnly // a main link provides a replica; a read-only link does not
	delete(p.merged, l.holder.ID)                       // an earlier merge no longer describes the copy
	l.planScan()

	// The stream begins at the current position, and can take the publishes that have waited for a new link.
	l.start, l.position = p.position, p.position
	p.advanceSwitchover()
	signal(l.urgent)
	signal(p.wakeConfig)
	return nil
}

// decideVerification decides whether the link's scan verifies the ledger. Such a scan adds messages to the ledger
// that no stream has carried, so it must be the only one, and the main link takes precedence. p.mu is held.
func (l *Link) decideVerification() error {
	p := l.p
	if l.mayRelease() { // only a scan shows that the copy is not needed
		p.verified = false
	}
	l.merge.verifies = !p.verified
	if !l.merge.verifies {
		return nil
	}

	if l.readOnly && p.streaming() != nil {
		return errMergeLater
	}
	if other := p.side; !l.readOnly && other != nil && other.phase != greeting {
		other.end(errMergeLater)
	}
	return nil
}

var errMergeLater = errors.New("another copy is being merged")

// finish streams finishes. A topic finishes a message when it has passed it to its channels, and
// the replica may lack it there until the scan is over. The same holds for a channel that forwards
// messages. Such finishes wait for mark, which sends the whole ledger. p.mu is held.
func (l *Link) finish(queue string, keys []idset.Range) {
	if l.phase >= verifying || (!isTopic(queue) && l.p.ledger.account(queue).flags&flagForwards == 0) {
		l.out.finish(queue, keys)
		signal(l.lazy)
	}
}

// applyFinishes drops the messages here that the holder knows to be finished or has taken over. It works in three
// stages: it records the finishes in the ledger, prevents the delivery of those messages, and removes them from
// the queues. A held delivery can start after the second stage.
func (l *Link) applyFinishes() error {
	p := l.p
	finished := make(map[string]*idset.Set)
	var discarded int64 // for the log; counts only the messages that this nsqd's ledger lists as unfinished

	// Stage 1: record the finishes in the ledger.
	p.mu.Lock()
	for _, queue := range l.merge.remote.ledger.names() {
		// A topic finishes a message when it passes the message to its channels. After a power failure on both
		// sides, the channels may have lost that message, and this nsqd's topic has its last copy. A topic's
		// finishes are therefore normally ignored, which can only cause duplicates.
		//
		// With Taken, the holder may have imported messages of the topic, or an operator has deleted them there.
		// Its ledger does not distinguish those finishes from the ordinary ones, so all of them apply. That is
		// safe, because a power failure cannot leave a copy with such a finish but without the channels' record
		// (store_passed.go). The holder has then delivered the message, or still has it.
		if isTopic(queue) && !l.merge.remote.Taken {
			continue
		}
		if keys := l.merge.remote.ledger[queue].finished.Without(&p.ledger.account(queue).finished); !keys.Empty() {
			finished[queue] = keys
			discarded += keys.Intersect(&p.ledger[queue].unfinished).Count()
			p.finish(queue, slices.Collect(keys.All()))
		}
	}
	// An earlier merge may have recorded the finishes of a failover, but failed to remove the messages from a queue.
	// repeatDiscards adds those finishes to finished.
	if l.merge.remote.Taken {
		l.repeatDiscards(finished)
	}
	p.discarding++ // a held delivery waits for the second stage, even if the link ends meanwhile
	holder := l.holder.Address
	p.mu.Unlock()

	if discarded > 0 {
		p.o.Log.Warn("discarding messages that another nsqd has recorded as finished; they were consumed, deleted or taken over",
			"replica", holder, "messages", discarded)
	}

	// Stage 2: prevent the delivery of the messages. The queues take ownership of the sets, so they get clones.
	queues := slices.Sorted(maps.Keys(finished))
	for _, queue := range queues {
		p.o.Queues.Suppress(queue, finished[queue].Clone())
	}
	p.mu.Lock()
	p.discarding--
	l.merge.applied = true
	p.greeted[l.holder.ID] = true
	// Stage 3 stops at a read error, so the scans discard any of these messages that they still find (discardAgain).
	// Finishes that were provisional can be applied in a later phase, when no scan remains.
	if l.phase == scanning {
		l.merge.discards = finished
	}
	p.mu.Unlock()
	p.updateDelivery()

	// Stage 3: remove the messages. This reads them from the disk, so it comes after the start of delivery.
	for _, queue := range queues {
		p.o.Queues.Discard(queue, finished[queue].Clone())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	l.noteMerged()
	return nil
}

// repeatDiscards adds to discards, by queue, the holder's finishes that this nsqd's ledger already has. An earlier
// merge may have recorded them while it could not read the queue. p.mu is held.
func (l *Link) repeatDiscards(discards map[string]*idset.Set) {
	remote := l.merge.remote.ledger.cloneSets()
	for queue, own := range l.p.ledger {
		// The topic may have the last copy of a message that a channel still needs.
		if topic := remote[topicOf(queue)]; topic != nil && !isTopic(queue) {
			topic.finished.RemoveAll(&own.unfinished)
			topic.finished.RemoveAll(own.unknown(&own.lost))
		}
	}

	for queue, theirs := range remote {
		if keys := discards[queue]; keys != nil {
			keys.AddAll(&theirs.finished)
		} else if !theirs.finished.Empty() {
			discards[queue] = &theirs.finished
		}
	}
}

// noteMerged records that this nsqd knows everything in the holder's copy, once that is so. p.mu is
// held.
func (l *Link) noteMerged() {
	if p := l.p; l.phase != ended && l.merge.applied && l.merge.repaired {
		p.merged[l.holder.ID] = l.merge.remote.Session
		l.merge.remote.ledger = nil
		signal(p.wakeConfig)
		if main := p.streaming(); main != nil {
			signal(main.workable)
		}
	}
}

// coversMerged reports whether the replica was verified after the last merge of another copy. p.mu
// is held.
func (l *Link) coversMerged() bool {
	for id, session := range l.p.merged {
		if covered, ok := l.covered[id]; id != l.holder.ID && (!ok || covered != session) {
			return false
		}
	}
	return true
}

// mark sends the whole ledger, which the replica compares with its copy. p.mu is held.
func (l *Link) mark() {
	for r := range l.p.ledger.records(recordQueue, recordFinish, recordRequeue, recordUnfinished) {
		l.out.add(r)
	}
	l.send(requestSync, nil).position = l.p.position
	l.covering, l.syncSize = maps.Clone(l.p.merged), l.out.bytes
}
