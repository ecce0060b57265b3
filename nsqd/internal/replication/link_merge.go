package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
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

// A scan reads the snapshot of one queue.
type scan struct {
	cursor    Cursor
	expected  *idset.Set // unfinished before the snapshot was taken
	discarded *idset.Set // discarded before the snapshot was taken; may be nil
	seen      idset.Set
	siblings  []string // the channels of the same topic that are scanned later
	empties   int      // Primary.empties of the queue before the snapshot was taken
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
		if err := p.completeMove(remote.Revision); err != nil {
			return err
		}
	}

	l.merge.remote = remote
	l.out.groupCommit = remote.SyncWrites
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

// planScan compares the ledgers, and selects the queues to scan. The main link also sends the holder the state of
// each queue and the finishes that it lacks. p.mu is held.
func (l *Link) planScan() {
	p := l.p
	l.merge.need = make(map[string]*idset.Set)
	toScan := make(map[string]int64) // the number of messages, by queue
	for _, queue := range p.ledger.names() {
		own, theirs := p.ledger[queue], l.merge.remote.ledger.account(queue)
		if !l.readOnly {
			l.merge.need[queue] = theirs.unknown(&own.unfinished)
			l.out.add(record{kind: recordQueue, queues: []string{queue}, flags: own.flags})
			l.finish(queue, slices.Collect(own.finished.Intersect(&theirs.unfinished).All()))
		}
		if l.merge.verifies {
			toScan[queue] = own.unfinished.Count()
		} else if !l.readOnly && !l.merge.need[queue].Empty() {
			toScan[queue] = l.merge.need[queue].Count()
		}
	}
	l.merge.toScan = scanOrder(toScan)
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

// distrust precedes delivery and a scan that verifies the queues. A power failure can leave a message
// incomplete and without a checksum. The scan must miss such a message if the holder can replace it.
func (l *Link) distrust() error {
	p := l.p
	p.mu.Lock()
	remote := l.merge.remote.ledger.cloneSets()
	l.merge.distrusted = true
	p.mu.Unlock()
	for _, queue := range remote.names() {
		keys := &remote[queue].unfinished
		keys.AddAll(&remote[queue].finished)
		p.o.Queues.Distrust(queue, keys)
	}
	return nil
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

// scanSome reads and examines a part of the next queue, and takes its snapshot first if necessary. It ends the phase
// after the last queue.
func (l *Link) scanSome() error {
	p := l.p
	if len(l.merge.toScan) == 0 {
		l.endScan()
		return nil
	}
	queue := l.merge.toScan[0]

	if l.merge.scan == nil {
		l.merge.scan = l.beginScan(queue)
	}

	batches, err := l.merge.scan.cursor.Next()
	if err != nil && err != io.EOF {
		return p.repairFailed(fmt.Errorf("read the backlog of %s: %w", queue, err))
	}

	// The keys are decoded here, because examine holds p.mu.
	keys := make([]*idset.Set, len(batches))
	for i, b := range batches {
		ranges, _ := keysOf(nil, b.Frames)
		keys[i] = idset.Of(ranges...)
	}
	if l.examine(queue, batches, keys, err == io.EOF) {
		l.merge.scan.cursor.Close()
		l.discardAgain(queue)
		l.merge.scan = nil
		l.merge.toScan = l.merge.toScan[1:]
	}
	return nil
}

// beginScan takes the snapshot of a queue. It reads the ledger first, so that the snapshot has every expected
// message that is neither finished nor lost. p.mu is not held.
func (l *Link) beginScan(queue string) *scan {
	p := l.p
	p.mu.Lock()
	s := &scan{expected: p.ledger.account(queue).unfinished.Clone(), discarded: l.merge.discards[queue], empties: p.empties[queue]}
	// A holder that lacks few messages has probably missed the newest, and the scan ends when it has sent those.
	newestFirst := !l.merge.verifies && l.merge.need[queue].Count() < s.expected.Count()/2
	p.mu.Unlock()

	for _, other := range l.merge.toScan[1:] {
		if isTopic(queue) || topicOf(other) != topicOf(queue) { // the channels of a topic are adjacent; see scanOrder
			break
		}
		s.siblings = append(s.siblings, other)
	}
	s.cursor = p.o.Queues.Snapshot(queue, newestFirst)
	return s
}

// discardAgain drops the discarded messages that the scan has still found in the queue. The first attempt stops at
// a read error, and no further merge follows a successful scan.
func (l *Link) discardAgain(queue string) {
	if discarded := l.merge.scan.discarded; discarded != nil {
		if keys := discarded.Intersect(&l.merge.scan.seen); !keys.Empty() {
			l.p.o.Queues.Discard(queue, keys)
		}
	}
}

// examine sends the messages of a snapshot that the holder lacks, and reports whether the scan of the queue is over.
// keys[i] are the keys of batches[i], and atEnd means that the snapshot has no more batches.
//
// A scan that reaches the end of the snapshot also records the unfinished messages that it has not seen as lost.
func (l *Link) examine(queue string, batches []Batch, keys []*idset.Set, atEnd bool) (over bool) {
	p := l.p
	s := l.merge.scan
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.phase == ended {
		return true
	}

	own := p.ledger.account(queue)
	need := l.merge.need[queue] // nil on a read-only link, which sends no messages
	for i, b := range batches {
		s.seen.AddAll(keys[i])
		if l.merge.verifies {
			// Only a verifying scan looks for messages that the ledger lacks. If the queue was emptied, all of b is
			// now finished. Its keys may stay in need, because only unfinished messages are sent.
			if emptied := l.addToLedger(queue, b, keys[i]); emptied {
				continue
			}
		}

		if need == nil {
			continue
		}
		// Messages that were finished since the snapshot, by a consumer or by Primary.Empty, are not sent.
		wanted := keys[i].Intersect(need).Intersect(&own.unfinished)
		b.Frames = selectFrames(b.Frames, keys[i], wanted)
		if len(b.Frames) > 0 {
			// One record serves all channels of the topic that need these messages.
			b.Queues = append([]string{queue}, l.share(b.Frames, wanted)...)
			l.out.addBacklog(putRecord(b.forRevision(l.merge.remote.Revision)))
			signal(l.urgent)
		}
		need.RemoveAll(keys[i]) // each was either sent or is no longer needed
	}

	if atEnd {
		// A message that the snapshot lacks is lost only if it was unfinished before the snapshot and still is.
		if lost := s.expected.Without(&s.seen).Intersect(&own.unfinished); !lost.Empty() {
			p.lose(l, queue, lost)
		}
		over = true
	} else if !l.merge.verifies {
		// This scan only serves to send messages, and can stop after the last one that the holder needs. need is not
		// nil, because planScan plans such a scan only for the main link.
		over = need.Intersect(&own.unfinished).Empty()
	}
	if over {
		delete(l.merge.need, queue)
	}
	return over
}

// addToLedger corrects the ledger with a batch b that a verifying scan has read from the queue. keys are the keys of b.
// After a crash, the ledger lacks the messages that were queued since its last save, and all attempt counts.
//
// emptied reports that b has messages that the ledger lacked, and that the queue was emptied after the snapshot.
// Nothing of b is to be sent then. p.mu is held.
func (l *Link) addToLedger(queue string, b Batch, keys *idset.Set) (emptied bool) {
	p := l.p
	own := p.ledger.account(queue)
	if found := own.unknown(keys); !found.Empty() {
		p.dirty = true
		if l.merge.scan.empties != p.empties[queue] {
			// Primary.Empty could finish only the messages that the ledger listed, so the others are finished here.
			p.finish(queue, slices.Collect(found.All()))
			return true
		}
		own.unfinished.AddAll(found)
		if need := l.merge.need[queue]; need != nil { // nil on a read-only link
			need.AddAll(l.merge.remote.ledger.account(queue).unknown(found))
		}
	}
	own.noteAttempts(b)
	return false
}

// share returns the other channels that need all the messages in frames, whose keys are given, and
// counts them as sent. A message that was delivered has a state of its own. p.mu is held.
func (l *Link) share(frames []byte, keys *idset.Set) (channels []string) {
	if len(l.merge.scan.siblings) == 0 {
		return nil
	}
	for _, frame := range eachFrame(frames) {
		if binary.BigEndian.Uint16(frame[attemptsOffset:]) > 0 {
			return nil
		}
	}
	for _, other := range l.merge.scan.siblings {
		if need := l.merge.need[other]; len(channels) < maxShared &&
			keys.Intersect(need).Intersect(&l.p.ledger.account(other).unfinished).Count() == keys.Count() {
			need.RemoveAll(keys)
			channels = append(channels, other)
			l.merge.shared = true
		}
	}
	return channels
}

// maxShared bounds the names in a record that a scan sends.
const maxShared = 1000

// endScan determines the messages that only the holder has.
func (l *Link) endScan() {
	p := l.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.phase == ended {
		return
	}

	l.phase = repairing
	l.merge.want = make(ledger)
	l.merge.need = nil
	l.merge.discards = nil
	p.verified = p.verified || l.merge.verifies
	for queue, theirs := range l.merge.remote.ledger {
		keys := p.ledger.account(queue).unknown(&theirs.unfinished)
		if isTopic(queue) && !theirs.unfinished.Empty() {
			for _, lost := range p.ledger.lostIn(queue) {
				keys.AddAll(lost.Intersect(&theirs.unfinished))
			}
		}
		if !keys.Empty() {
			l.merge.want[queue] = &account{unfinished: *keys}
		}
	}

	if n := l.merge.want.count(); n > 0 {
		p.o.Log.Warn("restoring messages that are missing on this nsqd from another nsqd", "replica", l.holder.Address, "messages", n)
	}
	signal(p.wakeLinks)
}

// fetch asks for the next part of the wanted messages, or ends the repair. p.mu is held.
func (l *Link) fetch() {
	var payload []byte
	asked := make(ledger)
	for r := range l.merge.want.records(recordUnfinished) {
		asked.apply(r)
		payload = r.appendTo(payload)
		if len(payload) >= requestSize {
			break
		}
	}

	if payload != nil {
		l.merge.fetching = asked
		l.send(requestFetch, payload)
		return
	}

	l.phase = verifying
	l.merge.repaired = true
	if l.readOnly {
		l.trim()
	} else {
		l.noteMerged()
		l.mark()
	}
	if len(l.p.unmerged()) == 0 {
		l.p.disk.repairs = streak{}
	}
}

// restore queues the messages in the response to a requestFetch.
func (l *Link) restore(reply []byte) error {
	records, err := decodeRecords(reply)
	if err != nil {
		return err
	}

	p := l.p
	p.mu.Lock()
	if len(records) == 0 { // the holder has finished or lost them since its summary
		for queue, a := range l.merge.fetching {
			l.merge.want[queue].unfinished.RemoveAll(&a.unfinished)
		}
	}

	batches := l.selectMissing(records)
	closed := p.closedQueues(batches)
	p.mu.Unlock()

	if err = p.o.Queues.Create(closed); err == nil {
		err = p.o.Queues.Restore(batches)
	}
	if err != nil {
		err = p.repairFailed(fmt.Errorf("restore messages from the replica: %w", err))
		l.Fail(err)
		p.Damaged() // the ledger may list messages that were not queued
		return err
	}

	p.mu.Lock()
	l.merge.fetching = nil
	if len(batches) > 0 {
		p.disk.repairs = streak{}
	}
	p.mu.Unlock()
	return nil
}

// selectMissing returns the fetched messages that this nsqd lacks, at most once for each queue, and removes
// the records from l.want. A topic's record also replaces a message that a channel has lost. p.mu is held.
func (l *Link) selectMissing(records []record) (batches []Batch) {
	// A channel's own record takes precedence, because it has the attempts and the deadline.
	var ofChannels, ofTopics []record
	for _, r := range records {
		if isTopic(r.queues[0]) {
			ofTopics = append(ofTopics, r)
		} else {
			ofChannels = append(ofChannels, r)
		}
	}

	p := l.p
	lost := make(map[string]map[string]*idset.Set) // by topic
	selected := make(ledger)                       // p.ledger lists these messages only once they are queued
	for _, r := range append(ofChannels, ofTopics...) {
		queue := r.queues[0]
		keys := idset.Of(r.keys...)
		l.merge.want.account(queue).unfinished.RemoveAll(keys)
		missing := map[string]*idset.Set{queue: p.ledger.account(queue).unknown(keys)}
		if isTopic(queue) {
			if lost[queue] == nil {
				lost[queue] = p.ledger.lostIn(queue)
			}
			maps.Copy(missing, lost[queue])
		}

		for _, to := range slices.Sorted(maps.Keys(missing)) {
			if p.ledger.account(to).deletedHere {
				p.finish(to, r.keys)
			} else if needed := selected.account(to).unknown(keys.Intersect(missing[to])); !needed.Empty() {
				selected[to].unfinished.AddAll(needed)
				batches = append(batches, r.batch([]string{to}, selectFrames(r.frames, keys, needed)))
			}
		}
	}
	return batches
}

// closedQueues returns the queues of the batches that do not exist here. p.mu is held.
func (p *Primary) closedQueues(batches []Batch) (closed []Queue) {
	for _, name := range slices.Sorted(maps.Keys(ByQueue(batches))) {
		if !p.open[name] {
			closed = append(closed, Queue{Name: name})
		}
	}
	return closed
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
