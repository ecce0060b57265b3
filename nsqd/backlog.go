package nsqd

import (
	"errors"
	"fmt"
	"sync"
)

// A backlog holds what waits in a topic or a channel: messages in memory up to a
// limit, and the others on disk. What is on disk stays there until it is finished,
// whoever has read it: whatever ends nsqd, it comes back.
//
// A backlog is a part of its owner and guarded by the owner's mutex. Who has locked it
// gives it up for as long as he reads or drops what is on disk, and has the disk to
// himself meanwhile: see lockDisk.
type backlog struct {
	// Read-only.
	mu    *sync.Mutex // the owner's
	store *store      // nil: ephemeral, what finds no room in memory is dropped
	pins  int         // see held.wasteful

	// Guarded by mu.
	limit      int   // messages in memory that are not on disk; 0 with a store: none, not even deferred ones
	wanted     int64 // messages that somebody is ready for: more room, where there is no disk
	memory     ring
	reserved   int        // room in memory for messages on their way, see put
	diskInUse  bool       // see lockDisk
	diskFree   *sync.Cond // diskInUse has become false
	held       held       // what was read from disk and is not finished
	releasable int64      // messages that the disk can let go of, see letGo

	volatileBytes int64 // diskSize of the memory-only messages, including deferred and in-flight ones
	reservedBytes int64 // share of the disk reserve; see account

	// known are a channel's messages that were delivered, or read from disk, and are
	// not finished, and those whose copies are still to be read: see copiesOf. It is
	// nil in a topic, which has no copies.
	known     map[MessageID]*Message
	knownPeak int // see shrunk
	told      copied
	copies    int // on disk, still to be read
	useless   int // of those: of finished messages

	aside map[MessageID]struct{} // that another nsqd delivers: see Server.learn
}

func (b *backlog) init(mu *sync.Mutex, s *store, limit int64) {
	b.mu, b.store, b.limit, b.pins = mu, s, int(limit), pinned
	b.diskFree = sync.NewCond(mu)
}

// bypassed says whether put has no message stay in memory only. mu is not held.
func (b *backlog) bypassed(stored bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.store != nil && (stored || b.limit == 0)
}

// put takes a batch: as many as there is room for are returned, and the caller
// gives them to b.arrived under the mutex. The others are on disk, or
// all is undone and the error says why not. With stored, they come from a disk and go
// to one, if there is any. mu is not held.
func (b *backlog) put(batch []parcel, stored bool) (inMemory []parcel, err error) {
	n := countOf(batch)
	b.mu.Lock()
	room := min(n, b.room())
	if stored && b.store != nil {
		room = 0
	}
	b.reserved += room
	b.mu.Unlock()
	inMemory, rest := split(batch, room)
	if room < n && b.store != nil {
		put := b.store.put
		if !stored {
			put = b.store.accept
		}
		if err := put(rest); err != nil {
			b.store.forget(rest)
			b.mu.Lock()
			b.reserved -= room
			b.mu.Unlock()
			return nil, err
		}
	}
	return inMemory, nil
}

// room returns how many more messages memory takes. mu is held.
func (b *backlog) room() int {
	room := b.limit - b.memory.len() - b.reserved
	if b.store == nil {
		room += int(b.wanted)
	}
	return max(0, room)
}

// arrived keeps in memory what put has returned, instead of its reservation. mu is held.
func (b *backlog) arrived(inMemory []parcel) {
	b.reserved -= countOf(inMemory)
	b.memory.pushAll(inMemory)
	b.account(diskSize(inMemory))
}

// wait keeps in memory one more message, that was read or delivered. mu is held.
func (b *backlog) wait(m *Message) { b.memory.push(parcel{count: 1, single: m}) }

// onDisk returns how many messages are to be read from disk. mu need not be held.
func (b *backlog) onDisk() int64 {
	if b.store == nil {
		return 0
	}
	return b.store.queue.Depth()
}

// backendDepth returns how many messages wait on disk. mu is held.
func (b *backlog) backendDepth() int64 { return max(0, b.onDisk()-int64(b.copies)) }

// later returns how many of those that wait on disk are deferred beyond now, in ns since 1970. Of
// copies that is not known, and none is counted in their place. mu is held.
func (b *backlog) later(now int64) int64 {
	if b.store == nil {
		return 0
	}
	return min(b.backendDepth(), max(0, b.store.until.later(now)-int64(b.copies)))
}

// depth returns how many messages wait. mu is held.
func (b *backlog) depth() int64 { return int64(b.memory.len()) + b.backendDepth() }

// lockDisk waits until nobody else reads or drops what is on disk. mu is held
// before and after, but not in between.
func (b *backlog) lockDisk() {
	for b.diskInUse {
		b.diskFree.Wait()
	}
	b.diskInUse = true
}

// unlockDisk ends lockDisk. mu is held.
func (b *backlog) unlockDisk() {
	b.diskInUse = false
	b.diskFree.Broadcast()
}

// hold notes that the messages were read, and returns those that are not here
// already: of some there are two on disk, see copiesOf, also after a crash. mu is held.
func (b *backlog) hold(messages []*Message) []*Message {
	fresh := messages[:0]
	for _, m := range messages {
		if _, aside := b.aside[m.ID]; aside {
			delete(b.aside, m.ID)
			m.ticket = b.held.add(m)
			b.done(m)
			continue
		}
		known := b.known[m.ID]
		if known == nil {
			m.ticket = b.held.add(m)
			if b.known != nil {
				b.known[m.ID] = m
			}
			fresh = append(fresh, m)
			continue
		}
		b.releasable += b.held.finish(known.ticket)
		b.unreserve(known)
		if known.over {
			known.Body = m.Body // gives the record its weight
		}
		known.ticket = b.held.add(known)
		if known.copied {
			known.copied = false
			b.copies--
			if known.over {
				b.useless--
				b.done(known)
			}
		}
	}
	b.letGo()
	return fresh
}

// copiesOf returns copies of messages that stay in memory, to be written to the end of the
// disk queue, which then lets go of where they were, if they were there: see copied. When
// they are read they are recognised. until returns until when a message is deferred, or 0.
// mu is held.
func copiesOf(messages []*Message, until func(*Message) int64) []*Message {
	copies := make([]*Message, len(messages))
	for i, m := range messages {
		copies[i] = &Message{ID: m.ID, Timestamp: m.Timestamp, Body: m.Body, Attempts: m.Attempts, notBefore: until(m), ticket: m.ticket}
	}
	return copies
}

// copied notes that the copies are on disk, each of the message in its place. mu is held,
// and the disk has been the caller's since copiesOf.
func (b *backlog) copied(messages, copies []*Message) {
	for i, m := range messages[:len(copies)] {
		if until := copies[i].notBefore; until != 0 {
			m.notBefore = until // which is in the file of deadlines now
		}
		if m.over { // in the meantime
			b.useless++
		} else {
			b.unreserve(m)
			b.releasable += b.held.finish(m.ticket)
		}
		m.ticket, m.copied = 0, true
		b.copies++
		b.known[m.ID] = m
	}
	b.letGo()
}

// evicted forgets messages that left memory for the tail of the disk queue, and releases their
// earlier records. The caller has held the disk lock since the write, and holds mu.
func (b *backlog) evicted(batch []parcel) {
	b.volatileBytes -= volatileSize(batch)
	for _, p := range batch {
		if m := p.single; m != nil {
			delete(b.known, m.ID)
			b.releasable += b.held.finish(m.ticket)
		}
	}
	b.letGo()
}

// forgetKnown prepares messages that nobody has for being written to the end of the disk
// queue, and only there: they are not taken for copies then. For until see copiesOf. mu is
// held.
func (b *backlog) forgetKnown(batch []parcel, until func(*Message) int64) {
	for _, p := range batch {
		if m := p.single; m != nil {
			m.notBefore = until(m)
			delete(b.known, m.ID)
		}
	}
}

// volatile removes from memory the messages that are only there, and returns them. From
// now on none are. mu is held.
func (b *backlog) volatile() (only []parcel) {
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

// unreserve is called before a message is finished or marked as stored. letGo passes the change
// on to the disk reserve. mu is held.
func (b *backlog) unreserve(m *Message) {
	if !m.stored() {
		b.volatileBytes -= m.diskSize()
	}
}

// done notes that the message is finished, or dropped. The disk hears of it from letGo.
// mu is held.
func (b *backlog) done(m *Message) {
	b.unreserve(m)
	m.over = true
	b.told.finished(m.ID)
	if m.copied {
		b.useless++
		m.Body = nil // the ID suffices to recognize the copy
		return
	}
	delete(b.known, m.ID)
	if m.ticket == 0 {
		return
	}
	b.releasable += b.held.finish(m.ticket)
	if m.notBefore != 0 {
		b.store.until.take(m.ID)
	}
}

// recycle makes a finished message available for reuse, unless a copy of it is unread or may be
// being written. mu is held.
func (b *backlog) recycle(m *Message) {
	if !m.copied && !b.diskInUse {
		m.recycle()
	}
}

// finished is done for all of the batch, and letGo. The caller must not use the messages
// afterwards. mu is held.
func (b *backlog) finished(batch []parcel) {
	for _, p := range batch {
		if p.single != nil {
			b.done(p.single)
			b.recycle(p.single)
			continue
		}
		b.volatileBytes -= p.diskSize()
		if b.told.sender != nil {
			for rest := p.frames; len(rest) > 0; rest = rest[frameSize(rest):] {
				b.told.finished(MessageID(rest[frameHeader-len(MessageID{}):]))
			}
		}
	}
	b.letGo()
}

// letGo releases the disk records, the disk reserve and the index space of finished messages. mu
// is held.
func (b *backlog) letGo() {
	b.account(0)
	b.known = shrunk(b.known, &b.knownPeak)
	if b.releasable > 0 {
		b.store.queue.Release(b.releasable)
		b.releasable = 0
	}
}

// writeSizeLimit bounds the parts that write makes of many messages, each of which may
// cost an fsync.
const writeSizeLimit = 4 << 20

// write moves messages that the caller took from memory to disk, using the space reserved for
// them. It returns the parcels that were not written. mu is not held.
func (b *backlog) write(batch []parcel) (left []parcel, err error) {
	left, err = b.writeWith(b.store.put, batch)
	written := volatileSize(batch[:len(batch)-len(left)])
	b.mu.Lock()
	defer b.mu.Unlock()
	b.account(-written)
	return left, err
}

// writeUnreserved is writeWith for optional writes, which must leave the disk reserve intact.
func (b *backlog) writeUnreserved(put func([]parcel) error, batch []parcel) (left []parcel, err error) {
	size := diskSize(batch)
	if size > 0 && !b.store.reserve.claim(size, rewriteMargin) {
		return batch, errReserved
	}
	defer b.store.reserve.release(size)
	return b.writeWith(put, batch)
}

// writeWith passes the batch to put in parts and returns the parcels that were not written. mu is
// not held.
func (b *backlog) writeWith(put func([]parcel) error, batch []parcel) (left []parcel, err error) {
	for len(batch) > 0 {
		n, size := 0, 0
		for n < len(batch) && size < writeSizeLimit {
			size += batch[n].size()
			n++
		}
		if err := put(batch[:n]); err != nil {
			b.store.forget(batch[:n])
			return batch, err
		}
		batch = batch[n:]
	}
	return nil, nil
}

// empty drops what waits. mu is not held; meanwhile is called with it held, once
// nothing comes from the disk any more.
func (b *backlog) empty(meanwhile func()) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lockDisk()
	defer b.unlockDisk()
	b.memory.clear()
	b.told.emptied()
	if meanwhile != nil {
		meanwhile()
	}
	b.held.forget() // the queue forgets too
	clear(b.known)
	b.volatileBytes = 0
	b.letGo()
	b.copies, b.useless = 0, 0
	if b.store == nil {
		return nil
	}
	b.mu.Unlock()
	err := b.store.empty()
	b.mu.Lock()
	return err
}

// close puts on disk all messages that are left, and closes it. Nobody else uses the
// backlog any more.
func (b *backlog) close(messages []parcel) error {
	if b.store == nil {
		return nil
	}
	var volatile, read []parcel
	var unmoved []*Message // only their deadlines are updated
	for _, p := range messages {
		switch {
		case !p.stored():
			volatile = append(volatile, p)
		case p.single.copied:
			unmoved = append(unmoved, p.single)
		default:
			read = append(read, p)
		}
	}
	lost := b.salvage(volatile)
	// Messages that were read are written again to record their attempts. On a full disk they
	// stay where they are.
	left, err := b.writeUnreserved(b.store.put, read)
	if err == nil {
		if release := b.held.forget(); release > 0 {
			b.store.queue.Release(release)
		}
	} else if errors.Is(err, errReserved) {
		err = nil
	}
	for _, p := range left {
		unmoved = append(unmoved, p.single)
	}
	return errors.Join(lost, err, b.store.until.replace(unmoved), b.store.close())
}

// salvage is the last attempt to write memory-only messages. If they do not all fit, it writes as
// many as possible, without their deadlines. The error reports the number lost. mu is not held.
func (b *backlog) salvage(batch []parcel) error {
	left, _ := b.write(batch) // a lasting error recurs below
	for i, p := range left {
		if p.single != nil {
			p.single.notBefore = 0
		}
		if _, err := b.write(left[i : i+1]); err != nil {
			return fmt.Errorf("lost %d in-memory messages that could not be written to disk: %w", countOf(left[i:]), err)
		}
	}
	return nil
}
