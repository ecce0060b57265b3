package queue

import (
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/parkindex"
)

// This file keeps a backlog consistent when its disk queue skips damaged records.

// dropDamagedParkedUnlocking drops a message whose record is damaged, and reports whether it was still
// parked. Otherwise each listing would report the damage again. The caller does not hold the disk lock.
func (c *Channel) dropDamagedParkedUnlocking(p parkindex.Entry) bool {
	b := &c.backlog
	b.acquireDiskUnlocking()
	defer b.releaseDiskLocked()
	_, parked := b.parked.Get(p.Ticket)
	if parked && !c.closing {
		b.dropParkedLocked(p)
		b.retries.remove(new(MessageID(idset.ID(p.Key))))
		b.releaseFinishedLocked()
	}
	return parked
}

// dropParkedLocked finishes the record of a parked message, but not the message, which replication can
// restore. It returns the deadline. The disk lock is free or the caller's.
func (b *backlog) dropParkedLocked(p parkindex.Entry) (until int64) {
	b.parked.remove(p.Ticket, int64(frameHeader-headerSize+b.recordOfLocked(p.Ticket).Length))
	m := &Message{ID: idset.ID(p.Key), ticket: p.Ticket, holdsDeadline: true}
	until = b.store.deadlines.Unpark(m.ID)
	b.finishRecordLocked(m)
	return until
}

// forgetLostRewritesLocked is called when the disk queue has no unread records, although messages still have
// unread rewrites. Those records were damaged, so the unfinished messages are in memory only. The caller
// holds the disk lock.
func (b *backlog) forgetLostRewritesLocked() {
	for id, m := range b.known {
		if !m.hasUnreadRewrite {
			continue
		}
		b.rewrites.read(m, 0)
		if m.finished {
			delete(b.known, id)
		} else if !m.stored() {
			b.share.Add(m.diskSize())
		}
	}
	b.rewrites.setBytes(0)
}
