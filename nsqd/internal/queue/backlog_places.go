package queue

import (
	"slices"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/parkindex"
)

// A place is where a queue can have an unfinished message. Each message is in exactly one; nsqd/DESIGN.md has
// the table. An operation on all messages ranges over Ref.places, so that it cannot forget one.
type place interface {
	// state returns how a listing describes the messages.
	state() string
	// countLocked returns their number.
	countLocked(q Ref) int64
	// loadedLocked returns those that are in memory, in a new slice. They stay in the place.
	loadedLocked(q Ref) []chunk
	// extractLocked removes and returns the selected messages that are in memory, unless a consumer or a write
	// is using them. The caller must finish or queue them.
	extractLocked(q Ref, selected func(MessageID) bool) []*Message
	// discardStoredLocked finishes the messages with these keys that are only on disk. The disk lock is free.
	discardStoredLocked(q Ref, keys *idset.Set)
}

var (
	topicPlaces   = []place{queuedPlace{}, unreadPlace{}, transitPlace{}}
	channelPlaces = slices.Concat(topicPlaces, []place{pendingPlace{}, flightPlace{}, deferredPlace{}, parkedPlace{}})
)

func (q Ref) places() []place {
	if q.channel == nil {
		return topicPlaces
	}
	return channelPlaces
}

// countAllLocked returns the number of unfinished messages. While the disk lock is taken, it may omit one read.
func (q Ref) countAllLocked() (n int64) {
	for _, p := range q.places() {
		n += p.countLocked(q)
	}
	return n
}

// loadedLocked returns the messages in memory, except those in transit.
func (q Ref) loadedLocked() (batch []chunk) {
	for _, p := range q.places() {
		batch = append(batch, p.loadedLocked(q)...)
	}
	return batch
}

// extractLocked is place.extract for all places.
func (q Ref) extractLocked(selected func(MessageID) bool) (found []*Message) {
	for _, p := range q.places() {
		found = append(found, p.extractLocked(q, selected)...)
	}
	return found
}

// discardKeysUnlocking finishes the messages with these keys, unless they are in flight or moving to another queue.
func (q Ref) discardKeysUnlocking(keys *idset.Set) {
	q.acquireDiskUnlocking() // waits for the messages that are being read or rewritten
	q.releaseDiskLocked()
	if q.closingLocked() {
		return
	}
	for _, p := range q.places() {
		p.discardStoredLocked(q, keys)
	}
	q.finishedLocked(singles(q.extractLocked(func(id MessageID) bool { return keys.Has(idset.Key(id)) })))
	if c := q.channel; c != nil {
		c.compactLaterLocked()
	}
}

// withoutLoaded is embedded by a place that has no message in memory for others to use.
type withoutLoaded struct{}

func (withoutLoaded) loadedLocked(Ref) []chunk                           { return nil }
func (withoutLoaded) extractLocked(Ref, func(MessageID) bool) []*Message { return nil }

// withoutStored is embedded by a place that has no message only on disk.
type withoutStored struct{}

func (withoutStored) discardStoredLocked(Ref, *idset.Set) {}

// queuedPlace is the memory queue.
type queuedPlace struct{ withoutStored }

func (queuedPlace) state() string              { return stateWaiting }
func (queuedPlace) countLocked(q Ref) int64    { return int64(q.memory.len()) }
func (queuedPlace) loadedLocked(q Ref) []chunk { return q.memory.all() }

func (queuedPlace) extractLocked(q Ref, selected func(MessageID) bool) []*Message {
	found, rest := partition(q.memory.take(), selected)
	q.memory.pushAll(rest)
	return found
}

// unreadPlace is the part of the disk queue that was not read yet, without the rewrites.
type unreadPlace struct{ withoutLoaded }

func (unreadPlace) state() string           { return stateWaiting }
func (unreadPlace) countLocked(q Ref) int64 { return q.backendDepthLocked() }

// discardStoredLocked leaves the records to hold, because a disk queue cannot remove them.
func (unreadPlace) discardStoredLocked(q Ref, keys *idset.Set) {
	if q.onDisk() == 0 {
		return
	}
	all := keys.Clone()
	if q.discarded != nil {
		all.AddAll(q.discarded)
	}
	q.discarded = all
	q.recovered.invalidate()
}

// transitPlace is the variables of the goroutines that read, write or move queued messages.
type transitPlace struct {
	withoutLoaded
	withoutStored
}

func (transitPlace) state() string           { return stateWaiting }
func (transitPlace) countLocked(q Ref) int64 { return q.inTransitLocked() }

// pendingPlace has the dead letters that wait for their topic. Its count includes those that are being moved.
type pendingPlace struct{ withoutStored }

func (pendingPlace) state() string { return stateWaiting }

func (pendingPlace) countLocked(q Ref) int64 {
	if e := q.enforcer.Load(); e != nil {
		return int64(e.pending.len() + e.sending)
	}
	return 0
}

func (pendingPlace) loadedLocked(q Ref) []chunk {
	if e := q.enforcer.Load(); e != nil {
		return e.pending.all()
	}
	return nil
}

func (pendingPlace) extractLocked(q Ref, selected func(MessageID) bool) []*Message {
	e := q.enforcer.Load()
	if e == nil {
		return nil
	}
	q.channel.wakeForBacklogLocked() // delivery waits while the channel is saturated
	found, rest := partition(e.pending.take(), selected)
	e.pending.pushAll(rest)
	for _, m := range found {
		q.recovered.comeBack(m)
	}
	return found
}

// flightPlace has the messages that await their consumers' responses.
type flightPlace struct{ withoutStored }

func (flightPlace) state() string                                      { return stateInFlight }
func (flightPlace) countLocked(q Ref) int64                            { return int64(q.channel.flights.count) }
func (flightPlace) loadedLocked(q Ref) []chunk                         { return singles(q.channel.flights.all()) }
func (flightPlace) extractLocked(Ref, func(MessageID) bool) []*Message { return nil }

// deferredPlace has the deferred messages in memory.
type deferredPlace struct{ withoutStored }

func (deferredPlace) state() string              { return stateDeferred }
func (deferredPlace) countLocked(q Ref) int64    { return int64(len(q.channel.deferred.heap)) }
func (deferredPlace) loadedLocked(q Ref) []chunk { return singles(q.channel.deferred.heap) }

func (deferredPlace) extractLocked(q Ref, selected func(MessageID) bool) []*Message {
	found, rest := partition(singles(q.channel.deferred.takeAll()), selected)
	for _, p := range rest {
		q.channel.deferred.push(p.single)
	}
	return found
}

// parkedPlace has the deferred messages whose bodies are only in their held records.
type parkedPlace struct{ withoutLoaded }

func (parkedPlace) state() string           { return stateDeferred }
func (parkedPlace) countLocked(q Ref) int64 { return int64(q.parked.Len()) }

func (parkedPlace) discardStoredLocked(q Ref, keys *idset.Set) {
	var found []parkindex.Entry
	for p := range q.parked.All() {
		if keys.Has(p.Key) {
			found = append(found, p)
		}
	}
	for _, p := range found {
		if m := (&Message{ID: idset.ID(p.Key)}); q.restoreLocked(p, m) {
			q.doneLocked(m)
		}
		q.recovered.invalidate() // done has not subtracted the body
	}
}
