package replication

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"nsqraft/nsqd/internal/idset"
)

// In the scanning phase of a merge, the primary reads its queues and sends the messages that the holder lacks.
// link_merge.go selects the steps, and states their rules for locking.

// A scan reads the snapshot of one queue.
type scan struct {
	cursor    Cursor
	expected  *idset.Set // unfinished before the snapshot was taken
	discarded *idset.Set // discarded before the snapshot was taken; may be nil
	seen      idset.Set
	siblings  []string // the channels of the same topic that are scanned later
	empties   int      // Primary.empties of the queue before the snapshot was taken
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
			l.out.addBacklog(putRecord(b))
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
