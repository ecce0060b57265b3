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
	return l.readOnly && l.merge.remote.Surplus && l.p.placement.alone && l.p.streaming() == nil && l.p.diskReliable()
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

// trim ends a read-only link that has merged the copy. p.mu is held.
func (l *Link) trim() {
	p := l.p
	var finishes []record
	switch {
	case !l.merge.applied || !l.merge.remote.Full || p.streaming() != nil:
	case l.mayRelease() && l.merge.verifies && l.merge.diskTested: // this nsqd has just read all of its messages
		l.last = l.send(requestRelease, nil)
	default:
		finishes = p.ledger.finishesFor(l.merge.remote.ledger, p.forwards.needed(p.ledger, l.merge.remote.ledger))
	}
	for _, r := range finishes {
		l.out.add(r)
	}
	if len(finishes) > 0 {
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

// finishesFor returns the records that finish the messages of a copy which are no longer needed. A
// topic's message is needed while one of its channels has not finished it, because the copy may have it
// only in the topic. The originals of moved messages, by queue, count as unfinished.
func (l ledger) finishesFor(remote ledger, originals map[string]*idset.Set) (records []record) {
	for _, queue := range remote.names() {
		keys := l.account(queue).finished.Intersect(&remote[queue].unfinished)
		for source, moved := range originals {
			if source == queue || topicOf(source) == queue {
				keys = keys.Without(moved)
			}
		}
		if isTopic(queue) && !keys.Empty() {
			for name, a := range l {
				if topicOf(name) == queue {
					keys = keys.Without(&a.unfinished, a.unknown(&a.lost))
				}
			}
		}
		records = slices.AppendSeq(records, keyRecords(recordFinish, queue, slices.Collect(keys.All())))
		if l[queue].deleted() && !remote[queue].deleted() {
			records = append(records, record{kind: recordQueue, queues: []string{queue}, flags: flagDeleted})
		}
	}
	return records
}
