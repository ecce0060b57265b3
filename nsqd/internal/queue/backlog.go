package queue

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/chanstate"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// A backlog holds the queued messages of a topic or channel: in memory up to a limit, and the rest
// on disk. A message on disk stays there until it is finished, even after it has been read, so it
// survives any exit of the process.
//
// A backlog is embedded in its topic or channel, the owner, and is guarded by the owner's mutex.
// The mutex is released while the disk queue is read or emptied; acquireDisk provides exclusive access
// during that time.
type backlog struct {
	// Read-only.
	mu               *queueMutex // the owner's
	store            *store      // nil if ephemeral: messages that do not fit in memory are dropped
	owner            *Channel    // nil in a topic
	pressure         *memoryPressure
	compactThreshold int // see held.needsCompaction
	parkThreshold    int // see backlog_parked.go

	// Guarded by mu.
	limit         int       // maximum of memory-only messages; 0 with a store: even deferred messages go to disk
	restoring     bool      // rescued messages are being queued in memory; see requeueRescued
	startingSlots int       // raises the limit of an ephemeral topic; see startingCapacity
	ready         readiness // raises the limit of an ephemeral channel; zero in a topic
	memory        ring
	browsers      int        // calls of eachInMemory in progress, which refer to messages without the mutex
	reserved      int        // memory slots reserved by calls of put in progress
	writing       int64      // messages that the pump, flush, spill or evictParked is writing; statistics count them, so that the queue does not look empty
	offered       int64      // the part of writing that channels may deliver already
	beforeRead    int64      // the records on disk when a channel's read in progress began, or 0
	diskInUse     bool       // see acquireDisk
	diskFree      *sync.Cond // broadcast when diskInUse becomes false
	held          held       // records that were read from disk and not yet released
	share         diskspace.Share
	budget        budgetShare

	parked     parkedSet // empty in a topic
	compacting int64     // messages with tickets up to this one are being copied, and must not be parked

	// known indexes a channel's unfinished messages that were delivered, borrowed or read from disk,
	// unless they are parked, and the messages that have an unread rewrite on disk (see cloneForDisk). It is
	// nil in a topic, which writes no such rewrites.
	known       map[MessageID]*Message
	knownPeak   int // see shrunk
	rewrites    unreadRewrites
	replication queueLog
	source      *store      // read-only; the store of a durable channel's durable topic, and otherwise nil
	unreported  []MessageID // see reportFinish

	borrowed borrowed // empty in a topic
	retries  retries  // empty in a topic

	discarded *idset.Set // unread messages that were finished elsewhere or before a crash; may be nil
	recovered recovered
	state     stateTracker

	// Policies and moves to other queues; see policy.go and move.go.
	enforcer    atomic.Pointer[enforcer] // nil until a policy applies; may be read without mu
	suspects    map[MessageID]uint16     // the attempts that doubtful timeouts have used; see policy_attempts.go
	moves       outgoingMoves
	emptied     int   // how often empty was called
	readRetryAt int64 // earliest retry of a failed readOldest, in Unix nanoseconds
}

func (b *backlog) init(mu *queueMutex, s *store, limit int64) {
	b.mu = mu
	b.store = s
	b.limit = int(limit)
	b.compactThreshold = compactThreshold
	b.parkThreshold = parkThreshold
	b.diskFree = sync.NewCond(mu)
	b.moves = outgoingMoves{ended: sync.NewCond(mu)}
	if s != nil {
		b.share = s.reserve.NewShare()
		if s.recoveredUpTo != 0 {
			b.recovered.raise(s.recoveredUpTo)
			if b.onDisk() > 0 {
				b.recovered.invalidate()
			}
		}
	}
}

// A placement says where a durable queue puts a batch. An ephemeral queue ignores it.
type placement int

const (
	memoryFirst placement = iota // in memory as far as the batch fits, and the rest on disk
	newOnDisk                    // on disk, because the disk reserve does not cover these new messages
	movedOnDisk                  // on disk; the messages come from another queue, which then releases them
)

// claimDeferred reserves memory for the deferred messages of a batch, which --mem-queue-size does not count. If it
// returns false, the whole batch must go to disk, or be dropped if there is no store. Otherwise the caller releases
// the claim. mu is not held.
func (b *backlog) claimDeferred(later []chunk, place placement) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.store == nil {
		return !b.dropsLocked()
	}
	return place == memoryFirst && b.limit > 0 && b.claimLocked(later)
}

// put queues a batch. It reserves memory for as many messages as fit and returns them; the caller
// must pass them to b.commitPut with mu held. The remaining messages are written to disk, or dropped
// if there is no store. After an error, none of the batch is queued. mu is not held.
func (b *backlog) put(batch []chunk, place placement) (inMemory []chunk, err error) {
	n := countOf(batch)
	b.mu.Lock()
	room := min(n, b.freeSlotsLocked())
	if place != memoryFirst && b.store != nil {
		room = 0
	}
	inMemory, rest := split(batch, room)
	if !b.claimLocked(inMemory) {
		inMemory, rest, room = nil, batch, 0
	}
	b.reserved += room
	b.mu.Unlock()
	if b.store == nil {
		return inMemory, nil
	}

	if err := b.putOnDisk(rest, place); err != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.endPutLocked(inMemory)
		return nil, err
	}
	return inMemory, nil
}

// putOnDisk is put for a batch of which nothing stays in memory. The backlog has a store.
func (b *backlog) putOnDisk(batch []chunk, place placement) error {
	if len(batch) == 0 {
		return nil
	}
	stored := place == movedOnDisk
	storing := &b.store.health.Storing
	defer storing.Forget(storing.Begin())

	put := b.putStored
	if !stored {
		put = b.store.accept
		b.expectDelivery(batch)
	}
	err := put(batch)
	if err == nil {
		return nil
	}
	if !stored && datadir.IsFull(err) {
		b.store.reserve.Refused(diskspace.Refusal{Queues: backlogs{b}, Size: diskSize(batch), Err: err})
	}
	return err
}

// endPutLocked ends the reservation for the messages returned by put.
func (b *backlog) endPutLocked(inMemory []chunk) {
	b.reserved -= countOf(inMemory)
	b.budget.release(inMemory)
}

// freeSlotsLocked returns how many more messages fit in memory.
func (b *backlog) freeSlotsLocked() int {
	if b.dropsLocked() {
		return 0
	}
	room := b.limit - b.memory.len() - b.reserved
	if b.store == nil {
		room += b.startingSlots + int(b.ready.slots)
	}
	return max(0, room)
}

// commitPutLocked adds the messages returned by put to the memory queue and ends their reservation.
func (b *backlog) commitPutLocked(inMemory []chunk) {
	b.endPutLocked(inMemory)
	b.memory.pushAll(inMemory)
	b.share.Add(diskSize(inMemory))
}

// pushBackLocked appends a message that was already read or delivered to the memory queue.
func (b *backlog) pushBackLocked(m *Message) {
	b.memory.push(chunk{count: 1, single: m})
}

// onDisk returns the number of unread records in the disk queue, including rewrites. mu need not be
// held.
func (b *backlog) onDisk() int64 {
	if b.store == nil {
		return 0
	}
	return b.store.Depth()
}

// backendDepthLocked returns the number of messages queued on disk, excluding rewrites.
func (b *backlog) backendDepthLocked() int64 {
	records := b.onDisk()
	if n := records - int64(b.rewrites.count); n > 0 {
		return n
	}
	if records > 0 && b.store.HasDamage() { // some of the counted rewrites may be lost
		return 1
	}
	return 0
}

// deferredOnDiskLocked returns how many messages queued on disk are deferred beyond now, in Unix
// nanoseconds. The result may be too low; see deferredRewrites.
func (b *backlog) deferredOnDiskLocked(now int64) int64 {
	if b.store == nil {
		return 0
	}
	return min(b.backendDepthLocked(), max(0, b.store.deadlines.UnreadAfter(now)-b.deferredRewritesLocked(now)))
}

// inTransitLocked returns the number of queued messages that depthLocked omits, because they are being read,
// written or moved.
func (b *backlog) inTransitLocked() int64 {
	n := b.writing + b.moves.queued.messages
	if b.store != nil {
		read := b.store.arriving.Load()
		if b.beforeRead > 0 { // the disk queue stops counting a message before the store starts
			read = max(read, b.beforeRead-b.onDisk())
		}
		n += read
	}
	return n
}

// depthLocked returns the number of queued messages, in memory and on disk.
func (b *backlog) depthLocked() int64 { return int64(b.memory.len()) + b.backendDepthLocked() }

// acquireDiskUnlocking acquires the disk lock: the exclusive right to read or empty the disk queue.
func (b *backlog) acquireDiskUnlocking() {
	for b.diskInUse {
		b.diskFree.Wait()
	}
	b.diskInUse = true
}

// releaseDiskLocked releases the lock acquired by acquireDisk.
func (b *backlog) releaseDiskLocked() {
	b.diskInUse = false
	b.diskFree.Broadcast()
}

// holdLocked records that messages were read from disk, and returns those that the backlog does not
// already have. A message can have two records on disk, because of cloneForDisk or after a crash.
func (b *backlog) holdLocked(messages []*Message) []*Message {
	fresh := messages[:0]
	for _, m := range messages {
		known := b.originalOfLocked(m)

		// A disk queue cannot remove a record, so a discarded message ends when it is read.
		if known == nil && b.discarded != nil && b.discarded.Has(idset.Key(m.ID)) {
			if !b.recovered.includes(m.ID) { // otherwise done subtracts it
				b.recovered.subtract(m)
			}
			m.ticket = b.held.add(m)
			b.doneLocked(m)
			continue
		}

		// If an earlier process wrote the duplicate, its fsync may have failed. The message then keeps its record, as
		// a parked message does. The queue releases records in order, so both stay on disk while the message needs one.
		hasRecord := known != nil && known.ticket != 0 && !known.unreadable
		if (hasRecord && b.nextRecordLocked().Before(b.store.tailAtOpen)) || (known == nil && b.isParkedLocked(m.ID)) {
			b.skipRecordLocked(m)
			b.recovered.remove(m)
			continue
		}

		if known == nil {
			m.ticket = b.held.add(m)
			if b.known != nil {
				b.known[m.ID] = m
			}
			fresh = append(fresh, m)
			continue
		}

		// The later record replaces the earlier one, because the queue can release only its oldest part. Replication
		// also restores a damaged record by appending it.
		b.finishRecordLocked(known)
		b.unreserveLocked(known)
		if known.finished {
			known.Body = m.Body // gives the record its weight
		}
		known.readAttempts, known.recordSum, known.holdsDeadline = m.readAttempts, m.recordSum, m.holdsDeadline
		known.ticket = b.held.add(known)
		known.unreadable = false
		clear(b.state.reads[:]) // the message's changes are older than this read
		b.noteStateChangeLocked()

		if known.hasUnreadRewrite {
			b.rewrites.read(known, m.frameSize())
			if known.finished {
				b.doneLocked(known)
			}
		} else {
			b.recovered.remove(m)
		}
	}

	// At the end of the queue, no record can match the remaining entries.
	if b.discarded != nil && b.onDisk() == 0 {
		b.discarded = nil
	}
	if b.rewrites.count > 0 && b.onDisk() == 0 {
		b.forgetLostRewritesLocked()
	}
	b.releaseFinishedLocked()
	return fresh
}

// cloneForDiskLocked returns rewrites of messages that stay in memory. The caller appends the rewrites to
// the disk queue and then calls markRewritten, which releases the earlier records, if there are any.
// hold recognizes a rewrite by its ID when it is read. until returns a message's deferral deadline, or 0.
func (b *backlog) cloneForDiskLocked(messages []*Message, until func(*Message) int64) []*Message {
	rewrites := make([]*Message, len(messages))
	for i, m := range messages {
		rewrites[i] = &Message{
			ID: m.ID, Timestamp: m.Timestamp, Body: m.Body, unloadedSize: m.unloadedSize,
			Attempts: b.storedAttemptsLocked(m), notBefore: until(m), ticket: m.ticket,
		}
	}
	return rewrites
}

// markRewrittenLocked records that rewrites[i], a rewrite of messages[i], was written to disk at or after
// from. The caller holds mu, and has held the disk lock since cloneForDisk.
func (b *backlog) markRewrittenLocked(messages, rewrites []*Message, from diskqueue.Position) {
	span := chanstate.Span{From: from, To: b.store.Tail()}
	for i, m := range messages[:len(rewrites)] {
		// During the write, the message was finished and then borrowed again. hold matches the record with that one.
		if known := b.known[m.ID]; m.finished && known != nil && known != m {
			continue
		}

		if until := rewrites[i].notBefore; until != 0 {
			m.notBefore = until                  // now recorded in the deadlines file
			if m.due == 0 || m.consumer != nil { // it may have been hurried during the write
				b.hurryLocked(m)
			}
		}
		if !m.finished { // it may have been finished during the write
			b.unreserveLocked(m)
			b.finishRecordLocked(m)
		}
		m.ticket = 0
		m.readAttempts = rewrites[i].Attempts
		b.rewrites.add(m, rewrites[i].frameSize(), span)
		b.known[m.ID] = m
	}
	b.releaseFinishedLocked()
}

// evictedLocked forgets messages that left memory for the tail of the disk queue, and releases their
// earlier records. The caller has held the disk lock since the write, and holds mu.
func (b *backlog) evictedLocked(batch []chunk) {
	b.share.Subtract(volatileSize(batch))
	for _, p := range batch {
		if m := p.single; m != nil {
			delete(b.known, m.ID)
			b.borrowed.repay(m)
			b.finishRecordLocked(m)
		}
	}
	b.releaseFinishedLocked()
}

// forgetKnownLocked prepares queued or deferred messages for being moved from memory to the tail of the
// disk queue. It removes them from the index, so that hold does not mistake them for rewrites. For until,
// see cloneForDisk.
func (b *backlog) forgetKnownLocked(batch []chunk, until func(*Message) int64) {
	for _, p := range batch {
		if m := p.single; m != nil {
			m.notBefore = until(m)
			delete(b.known, m.ID)
		}
	}
}

// takeVolatileLocked removes the memory-only messages from the memory queue and returns them. It also
// sets the memory limit to 0, so that all later messages go to disk.
func (b *backlog) takeVolatileLocked() (only []chunk) {
	b.limit = 0
	var stored ring
	for _, p := range b.memory.take() {
		if p.stored() {
			stored.push(p)
		} else {
			only = append(only, p)
		}
	}
	b.memory = stored
	return only
}

// unreserveLocked is called before a message is finished or marked as stored. It ends the message's loan
// or its share of the disk reserve; releaseFinished passes the latter on.
func (b *backlog) unreserveLocked(m *Message) {
	if !m.stored() {
		b.share.Subtract(m.diskSize())
	}
	b.borrowed.repay(m)
}

// doneLocked marks a message as finished or dropped. Its disk record is released by the next
// releaseFinished.
func (b *backlog) doneLocked(m *Message) {
	b.unreserveLocked(m)
	if !m.finished {
		b.recovered.comeBack(m)
		b.recovered.remove(m)
	}
	m.finished = true

	if b.suspects != nil {
		delete(b.suspects, m.ID)
		if len(b.suspects) == 0 {
			b.suspects = nil
		}
	}
	b.retries.remove(&m.ID)
	b.reportFinishLocked(m.ID)

	if m.hasUnreadRewrite {
		b.rewrites.finish()
		m.dropBody()
		return
	}
	delete(b.known, m.ID)
	if m.ticket != 0 {
		b.finishRecordLocked(m)
	}
}

// recycleLocked makes a finished message available for reuse, unless a rewrite of it is unread or may be
// being written, or a listing may refer to it.
func (b *backlog) recycleLocked(m *Message) {
	if !m.hasUnreadRewrite && !b.diskInUse && b.browsers == 0 {
		m.recycle()
	}
}

// finishedLocked calls done for every message of the batch, and then releaseFinished. The caller must
// not use the messages afterwards.
func (b *backlog) finishedLocked(batch []chunk) {
	for _, p := range batch {
		if p.single != nil {
			b.doneLocked(p.single)
			b.recycleLocked(p.single)
			continue
		}
		b.share.Subtract(p.diskSize())
		if b.recovered.size.messages > 0 {
			eachMessage([]chunk{p}, b.recovered.remove)
		}
		if b.replication.log != nil {
			for rest := p.frames; len(rest) > 0; rest = rest[frameSize(rest):] {
				b.replication.finished(MessageID(rest[frameHeader-len(MessageID{}):]))
			}
		}
	}
	b.releaseFinishedLocked()
}

// releaseFinishedLocked releases the disk records, the disk reserve and the index space of finished
// messages.
func (b *backlog) releaseFinishedLocked() {
	b.replication.flush()
	b.share.Settle()
	b.known = shrunk(b.known, &b.knownPeak)

	// A queue without messages has no recovered ones, whatever their count says.
	r := &b.recovered
	countsRecovered := r.stale || r.size != queueSize{}
	noneTaken := !b.diskInUse && b.held.count == 0 && len(b.known) == 0
	if countsRecovered && noneTaken && b.depthLocked() == 0 {
		r.setMeasured(queueSize{})
	}
	if b.held.releasable > 0 {
		b.store.Release(b.held.takeReleasable())
	}
	b.noteFinishesLocked()
	b.reportTornLocked()
}

// write moves messages that the caller took from memory to disk, using the space reserved for
// them. It returns the chunks that were not written. mu is not held.
func (b *backlog) write(batch []chunk) (left []chunk, err error) {
	return b.writeReserved(batch, func(part []chunk) {
		size := volatileSize(part)
		b.mu.Lock()
		defer b.mu.Unlock()
		b.share.Add(-size)
	})
}

// writeReserved writes a batch for which the reserve holds space. After each part, written must release
// its space, so that the next part can use more of the reserve's file. mu is not held.
func (b *backlog) writeReserved(batch []chunk, written func(part []chunk)) (left []chunk, err error) {
	put := func(part []chunk) error {
		err := b.store.put(part)
		if err == nil {
			written(part)
		}
		return err
	}
	if len(batch) == 0 {
		return nil, nil
	}
	end, scarce := b.store.reserve.BeginScarceFlush(writeSizeLimit)
	if !scarce {
		return writeInParts(put, batch)
	}
	defer end()

	// Only the file's slack can be freed in advance, so one chunk at a time is written.
	for i := range batch {
		if _, err := writeInParts(put, batch[i:i+1]); err != nil {
			return batch[i:], err
		}
	}
	return nil, nil
}

// empty drops all queued messages. mu is not held. If meanwhile is not nil, it is called with mu
// held, after any disk read in progress has finished and before the messages are dropped.
func (b *backlog) empty(meanwhile func()) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.acquireDiskUnlocking()
	defer b.releaseDiskLocked()

	b.replication.emptied()
	if meanwhile != nil {
		meanwhile()
	}

	b.memory.clear()
	b.emptied++
	b.held.forget() // emptying the disk queue drops its held records too
	b.parked.clear()
	clear(b.known)
	b.suspects = nil
	b.retries = retries{}
	b.borrowed.repayAll()
	b.share.Clear()
	b.releaseFinishedLocked()
	b.rewrites.clear()
	b.recovered.clear()

	if b.store == nil {
		return nil
	}
	b.mu.Unlock()
	err := b.store.empty()
	b.mu.Lock()
	return err
}

// close writes the remaining messages to disk and closes the store. The backlog must no longer be
// in use.
func (b *backlog) close(messages []chunk) error {
	if b.store == nil {
		return nil
	}

	var volatile, read []chunk
	var unmoved []*Message // only their deadlines are updated
	keepFrom, kept := b.held.unchangedTail()
	for _, p := range messages {
		switch {
		case !p.stored():
			volatile = append(volatile, p)
		case p.single.borrowed: // the topic keeps it
		case p.single.hasUnreadRewrite, p.single.ticket >= keepFrom:
			unmoved = append(unmoved, p.single)
		default:
			read = append(read, p)
		}
	}

	// Memory-only messages go first, because only they can be lost for lack of space.
	salvage := b.salvage
	if b.store.reserve != nil && len(volatile) > 0 {
		salvage = b.salvageOrRescue
	}
	lost := salvage(volatile)

	// Messages that were only read ahead keep their place in the queue. The earlier ones are written again, to
	// record their attempts and to release the finished records between them. On a full disk they stay too.
	left, err := read, error(nil)
	if b.parked.Len() == 0 { // otherwise evictAllParked has failed
		left, err = b.store.rewrite(b.store.put, read)
	}
	if err == nil && b.parked.Len() == 0 {
		b.mu.Lock() // the disk queue's timer still takes the mutex, and so checks the invariants
		release := b.held.forget() - kept
		b.mu.Unlock()
		if release > 0 {
			b.store.Release(release)
		}
	} else if errors.Is(err, syscall.ENOSPC) {
		err = nil
	}

	for _, p := range left {
		unmoved = append(unmoved, p.single)
	}
	err = errors.Join(err, b.store.close(unmoved...))
	if err == nil && b.held.count == 0 { // otherwise finished records remain, as after a crash
		b.store.mark.Reset(b.recovered.remaining())
	}
	return errors.Join(lost, err)
}
