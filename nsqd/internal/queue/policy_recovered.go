package queue

import (
	"sync/atomic"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// A crash brings back records that a size limit did not count before: finished, dropped and in-flight
// messages, and duplicates. They cannot be told from the queued messages between them. The limit therefore
// counts no message up to the queue's msgid.ReadMark. These recovered messages are the oldest, so drop-oldest
// discards them only when the newer messages alone exceed the limit.

// recovered tracks the messages of a backlog that its size limit does not count. It is guarded by the
// backlog's mutex.
//
// Invariant: no size is negative, and away is the size of the messages that have Message.away set.
type recovered struct {
	upTo     atomic.Uint64  // their highest msgid.Number; may be read without the mutex
	topic    *atomic.Uint64 // upTo of a channel's topic, which passes such messages on; read-only
	size     queueSize      // includes the unread ones in backlog.discarded
	away     queueSize      // the part of size that is in flight or waits for the dead-letter topic
	arriving queueSize      // those that are being written
	stale    bool           // size may be too low; see recount
}

func (r *recovered) includes(id MessageID) bool { return msgid.Number(id) <= r.upTo.Load() }

// inheritFrom makes inherit use the recovered messages of the channel's topic. r is not in use yet.
func (r *recovered) inheritFrom(topic *recovered) { r.topic = &topic.upTo }

// raise includes all messages up to the msgid.Number. The caller must update or invalidate the size.
func (r *recovered) raise(number uint64) { r.upTo.Store(max(r.upTo.Load(), number)) }

// invalidate records that the size may be too low.
func (r *recovered) invalidate() { r.stale = true }

// setEstimated replaces the size. A stale size stays stale.
func (r *recovered) setEstimated(size queueSize) { r.size = size }

// setMeasured replaces the size, which is then no longer stale.
func (r *recovered) setMeasured(size queueSize) { r.size, r.stale = size, false }

// clear forgets the sizes, because the queue is being emptied.
func (r *recovered) clear() { r.size, r.away = queueSize{}, queueSize{} }

// add is called when recovered messages join the backlog.
func (r *recovered) add(size queueSize) { r.size = r.size.plus(size) }

// beginWrite precedes the write of recovered messages. The caller must call endWrite with the same size.
func (r *recovered) beginWrite(size queueSize) { r.arriving = r.arriving.plus(size) }

func (r *recovered) endWrite(size queueSize, written bool) {
	r.arriving = r.arriving.minus(size)
	if written {
		r.add(size)
	}
}

// remove is called when a message or a duplicate record leaves the backlog.
func (r *recovered) remove(m *Message) {
	if r.size.messages > 0 && r.includes(m.ID) {
		r.subtract(m)
	}
}

func (r *recovered) subtract(m *Message) { r.size = r.size.minus(queueSize{1, m.frameSize()}).orZero() }

// leave is called when a message goes to a consumer or starts to wait for the dead-letter topic. The
// queue's size then omits it until comeBack.
func (r *recovered) leave(m *Message) {
	if !m.away && r.upTo.Load() != 0 && r.includes(m.ID) {
		m.away = true
		r.away = r.away.plus(queueSize{1, m.frameSize()})
	}
}

// comeBack undoes leave, if that has applied to the message.
func (r *recovered) comeBack(m *Message) {
	if m.away {
		m.away = false
		r.away = r.away.minus(queueSize{1, m.frameSize()}).orZero()
	}
}

// inherit includes the recovered messages of the channel's topic, if the message is one of them.
func (r *recovered) inherit(id MessageID) {
	if r.topic == nil {
		return
	}
	if upTo := r.topic.Load(); upTo > r.upTo.Load() && msgid.Number(id) <= upTo {
		r.upTo.Store(upTo)
		r.stale = true
	}
}

// remaining returns upTo, or 0 if no recovered message is left.
func (r *recovered) remaining() uint64 {
	if r.stale || r.size.messages > 0 {
		return r.upTo.Load()
	}
	return 0
}

// countedLocked returns the part of the queue's size that its limit counts. Only exactSize is sure not
// to exceed that.
func (q Ref) countedLocked() queueSize {
	r := &q.recovered
	return q.sizeLocked().minus(r.size.minus(r.away).orZero()).minus(r.arriving).orZero()
}

// putStored is store.put for a batch from another queue, which may have recovered messages. mu is not held.
func (b *backlog) putStored(batch []chunk) error {
	r := &b.recovered
	if r.upTo.Load() == 0 && (r.topic == nil || r.topic.Load() == 0) {
		return b.store.put(batch)
	}
	var size queueSize
	b.mu.Lock()
	eachMessage(batch, func(m *Message) {
		r.inherit(m.ID)
		if r.includes(m.ID) {
			size = size.plus(queueSize{1, m.frameSize()})
		}
	})
	r.beginWrite(size)
	b.mu.Unlock()
	b.store.mark.Cover(r.upTo.Load())
	err := b.store.put(batch)
	b.mu.Lock()
	defer b.mu.Unlock()
	r.endWrite(size, err == nil)
	return err
}

// recoverUpTo precedes the put of messages that a crash sends to this queue with new IDs, of which
// number is the highest. Under a drop-oldest limit, they and all older messages become recovered ones. mu
// is not held.
func (q Ref) recoverUpTo(number uint64) {
	if q.enforcer.Load().currentPolicy().Overflow == policy.DropOldest {
		q.exemptUpTo(number)
	}
}

// exemptUpTo is recoverUpTo for either kind of size limit.
func (q Ref) exemptUpTo(number uint64) {
	if !q.enforcer.Load().currentPolicy().Limited() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.acquireDiskUnlocking()
	q.releaseDiskLocked()
	q.recovered.raise(number)
	q.recovered.setEstimated(q.loadedRecoveredLocked().plus(q.unreadSizeLocked()))
}

// loadedRecoveredLocked returns the size of the recovered messages that are in memory or parked.
func (q Ref) loadedRecoveredLocked() (size queueSize) {
	copies, packed := q.inMemoryLocked()
	eachMessage(append(packed, singles(copies)...), func(m *Message) {
		if q.recovered.includes(m.ID) {
			size = size.plus(queueSize{1, m.frameSize()})
		}
	})
	for p := range q.parked.All() {
		if q.recovered.includes(idset.ID(p.Key)) {
			size = size.plus(queueSize{1, int64(frameHeader - headerSize + q.recordOfLocked(p.Ticket).Length)})
		}
	}
	return size
}

// recountUnlocking measures the recovered messages and the unread rewrites. It reads the whole disk queue,
// so it runs only when a limit would otherwise act.
func (q Ref) recountUnlocking() {
	r := &q.recovered
	q.acquireDiskUnlocking()
	defer q.putBackLocked(nil) // a consumer may have found the disk locked
	defer q.releaseDiskLocked()
	if !r.stale {
		return
	}

	// The scan runs without the mutex, and so needs copies of the indexes.
	r.setMeasured(q.loadedRecoveredLocked())
	rewrites := make(idSet)
	discarded := new(idset.Set)
	for id, m := range q.known {
		if m.hasUnreadRewrite {
			rewrites[id] = true
		}
	}
	if q.discarded != nil {
		discarded = q.discarded.Clone()
	}

	var found queueSize
	var rewriteBytes int64
	q.mu.Unlock()
	_, err := q.store.peek(diskqueue.Position{}, func(_ diskqueue.Position, m *Message) bool {
		switch {
		case rewrites[m.ID]:
			delete(rewrites, m.ID)
			rewriteBytes += m.frameSize()
		case r.includes(m.ID) || discarded.Has(idset.Key(m.ID)):
			found = found.plus(queueSize{1, m.frameSize()})
		}
		return true
	})
	q.mu.Lock()

	if err == nil {
		q.rewrites.setBytes(rewriteBytes)
	} else { // any unread message may be a recovered one
		found = q.unreadSizeLocked()
	}
	r.add(found)
}

// expectDelivery moves the read mark past a published batch that consumers are ready to receive, so that its
// delivery needs no commit of its own. The backlog has a store. mu is not held.
func (b *backlog) expectDelivery(batch []chunk) {
	if b.enforcer.Load() == nil {
		return
	}
	n := countOf(batch)
	last := msgid.Number(batch[0].firstID()) + uint64(n-1) // a publish has consecutive IDs
	b.store.mark.Expect(last, func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return b.depthLocked()+int64(n) <= b.ready.slots
	})
}
