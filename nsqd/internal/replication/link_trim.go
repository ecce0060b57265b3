package replication

import (
	"slices"
	"time"

	"nsqraft/nsqd/internal/idset"
)

// A holder without disk space for the stream is still visited by read-only links. Each merges the
// copy, and then sends the finishes that shrink it, or releases it.

// mayRelease reports whether the holder of a read-only link asks to delete its copy, no other nsqd can
// replace it, and this nsqd's disk is fit to have the only one. p.mu is held.
func (l *Link) mayRelease() bool {
	asked := l.readOnly && l.merge.remote.Surplus
	irreplaceable := l.p.placement.alone && l.p.streaming() == nil
	return asked && irreplaceable && l.p.diskReliable()
}

// testDisk is the last step before a release. A read-only disk passes the scan, so this step writes to
// the disk. It does not return while the disk hangs.
func (l *Link) testDisk() error {
	l.p.DiskWorks() // mayRelease sees the result
	l.p.mu.Lock()
	defer l.p.mu.Unlock()
	l.merge.diskTested = true
	return nil
}

// trim ends a read-only link that has merged the copy. If the holder lacks disk space, it first sends the finishes
// that shrink the copy or the request that releases it, and the response then ends the link. p.mu is held.
func (l *Link) trim() {
	p := l.p
	var finishes []record
	switch {
	case !l.merge.applied:
		// The holder's finishes are provisional, so the merge is not complete.
	case !l.merge.remote.Full, p.streaming() != nil:
		// The holder needs no space, or the replica will make the whole copy obsolete.
	case l.mayRelease() && l.merge.verifies && l.merge.diskTested:
		// This nsqd has just read all of its messages and written to its disk, so it does not need the copy
		// (an exception in invariant 2).
		l.last = l.send(requestRelease, nil)
	default:
		finishes = p.ledger.finishesFor(l.merge.remote.ledger, p.forwards.needed(p.ledger, l.merge.remote.ledger))
	}
	for _, r := range finishes {
		l.out.add(r)
	}
	if len(finishes) > 0 { // the response to an empty request confirms everything before it
		l.last = l.send(requestRecords, nil)
	}
	l.noteMerged()
	if l.last == nil {
		l.end(errMerged)
	}
}

// trimmed handles the response to the last request of a read-only link. p.mu is held.
func (l *Link) trimmed() {
	if p := l.p; l.last.kind == requestRelease {
		p.o.Log.Warn("released the copy on an nsqd that lacks disk space; "+
			"this nsqd's messages have one copy until another nsqd has space", "replica", l.holder.Address)
		p.registry.refreshed = time.Time{}
	}
	l.end(errMerged)
}

// finishesFor returns the records that shrink the copy of a holder without disk space. l is the primary's ledger,
// and remote is the copy's. The records finish the messages that the primary has finished.
//
// A queue also finishes a message when it passes the message on: to its channels, or to another topic, as with a
// dead letter. The holder does not receive the message in its new queue, so it must keep the one that it has.
// originals lists the messages that were passed to another topic, by the queue that they came from.
func (l ledger) finishesFor(remote ledger, originals map[string]*idset.Set) (records []record) {
	for _, queue := range remote.names() {
		keys := l.account(queue).finished.Intersect(&remote[queue].unfinished)
		// A message in originals stays. The copy has it in the source queue, or in that queue's topic if the holder
		// has missed its transfer to the channels.
		for source, moved := range originals {
			if source == queue || topicOf(source) == queue {
				keys = keys.Without(moved)
			}
		}
		// A topic's message stays while a channel has it unfinished, or has lost it and not restored it yet. The loop
		// also matches the topic itself, which removes nothing, because the topic has finished all of keys.
		if isTopic(queue) && !keys.Empty() {
			for name, a := range l {
				if topicOf(name) == queue {
					keys = keys.Without(&a.unfinished, a.unknown(&a.lost))
				}
			}
		}
		records = slices.AppendSeq(records, keyRecords(recordFinish, queue, slices.Collect(keys.All())))

		// The holder must learn of a deleted queue, because a failover could otherwise create it again. l[queue] is not
		// nil, because l.account has created it above.
		if l[queue].deleted() && !remote[queue].deleted() {
			records = append(records, record{kind: recordQueue, queues: []string{queue}, flags: flagDeleted})
		}
	}
	return records
}
