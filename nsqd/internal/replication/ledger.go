package replication

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"strings"

	"nsqraft/nsqd/internal/idset"
)

// A ledger records which messages of each queue are unfinished and which are finished. It holds no
// message bodies.
type ledger map[string]*account

// An account is the part of a ledger for one queue. Its two sets are disjoint.
type account struct {
	unfinished, finished idset.Set
	deliveries           map[uint64]delivery // of requeued messages that are not finished
	flags                byte

	// lost lists the messages that a primary's queue has lost. A holder may have a channel's in the
	// topic, where they count as finished. It may include messages that were restored since.
	lost idset.Set

	// deletedHere is set while the last change of this process was the queue's deletion, which then covers all
	// of a holder's messages. It is not stored: a restored backup may predate a new queue with the same name.
	deletedHere bool
}

// account returns the queue's account, and creates it if necessary.
func (l ledger) account(queue string) *account {
	a := l[queue]
	if a == nil {
		a = new(account)
		l[queue] = a
	}
	return a
}

func (l ledger) names() []string { return slices.Sorted(maps.Keys(l)) }

// count returns the number of unfinished messages in all queues.
func (l ledger) count() (n int64) {
	for _, a := range l {
		n += a.unfinished.Count()
	}
	return n
}

// apply applies a record. Applying it again has no effect.
func (l ledger) apply(r record) {
	for _, queue := range r.queues {
		a := l.account(queue)
		switch r.kind {
		case recordPut, recordUnfinished:
			a.add(r.keys)
		case recordFinish:
			a.finish(r.keys)
		case recordRequeue:
			a.requeue(r.keys[0].First, r.delivery)
		case recordQueue:
			a.flags = r.flags
		case recordLost:
			a.lost.AddAll(idset.Of(r.keys...))
		}
	}
}

// repeats reports whether r adds only messages that are unfinished already.
func (l ledger) repeats(r record) bool {
	if r.kind != recordPut || len(r.keys) == 0 {
		return false
	}
	return !slices.ContainsFunc(r.queues, func(queue string) bool {
		a := l[queue]
		return a == nil || !a.unfinished.Overlaps(r.keys[0]) || !idset.Of(r.keys...).Without(&a.unfinished).Empty()
	})
}

// add marks messages as unfinished, unless they are finished.
func (a *account) add(keys []idset.Range) {
	for _, r := range keys {
		if a.finished.Overlaps(r) {
			a.unfinished.AddAll(idset.Of(r).Without(&a.finished))
		} else {
			a.unfinished.Add(r)
		}
	}
}

func (a *account) finish(keys []idset.Range) {
	for _, r := range keys {
		a.unfinished.Remove(r)
		a.finished.Add(r)
		if r.Last-r.First >= uint64(len(a.deliveries)) {
			maps.DeleteFunc(a.deliveries, func(key uint64, _ delivery) bool { return r.First <= key && key <= r.Last })
			continue
		}
		for i := range r.Last - r.First + 1 {
			delete(a.deliveries, r.First+i)
		}
	}
	if len(a.deliveries) == 0 {
		a.deliveries = nil
	}
}

// requeue records a message's delivery state, also if its body has not arrived yet.
func (a *account) requeue(key uint64, d delivery) {
	if a.finished.Has(key) {
		return
	}
	if a.deliveries == nil {
		a.deliveries = make(map[uint64]delivery)
	}
	a.deliveries[key] = d
}

// noteAttempts records the delivery states of the batch's messages that were delivered before, unless
// newer ones are recorded. A primary does not save them, and a holder may get a body from another
// channel.
func (a *account) noteAttempts(b Batch) {
	for rest := b.Frames; len(rest) > 0; rest = rest[4+binary.BigEndian.Uint32(rest):] {
		if attempts := binary.BigEndian.Uint16(rest[attemptsOffset:]); attempts > 0 {
			if _, recorded := a.deliveries[frameKey(rest)]; !recorded {
				a.requeue(frameKey(rest), delivery{attempts, b.Until})
			}
		}
	}
}

// unknown returns the keys that are neither unfinished nor finished.
func (a *account) unknown(keys *idset.Set) *idset.Set {
	return keys.Without(&a.unfinished, &a.finished)
}

// lostIn returns the messages that each channel of the topic has lost and not restored.
func (l ledger) lostIn(topic string) map[string]*idset.Set {
	lost := make(map[string]*idset.Set)
	for queue, a := range l {
		if !a.lost.Empty() && !a.deleted() && topicOf(queue) == topic && !isTopic(queue) {
			lost[queue] = a.unknown(&a.lost)
		}
	}
	return lost
}

func (a *account) deleted() bool { return a.flags&flagDeleted != 0 }

func (a *account) queue(name string) Queue {
	return Queue{Name: name, Paused: a.flags&flagPaused != 0, Retention: a.flags&flagRetention != 0}
}

// recipients returns Batch.Served and Batch.Deleted for a queue. complete means that the copy has had all messages of
// its primary. Otherwise it may know of a finished backfill without having received those messages.
func (l ledger) recipients(queue string, complete bool) (served map[string]*idset.Set, deleted []string) {
	topic, isRetained := strings.CutSuffix(queue, ":"+RetainedChannel)
	if !isRetained {
		return nil, nil
	}
	retained := l[queue].unfinished.Clone()
	served = make(map[string]*idset.Set)
	for name, a := range l {
		switch channel, ok := strings.CutPrefix(name, topic+":"); {
		case !ok:
		case a.deleted():
			if !a.finished.Intersect(retained).Empty() { // otherwise it belonged to an earlier topic
				deleted = append(deleted, channel)
			}
		case complete && a.flags&flagRetention == 0: // the ledger may have forgotten some of its finishes
			served[channel] = retained
		default:
			served[channel] = retained.Without(a.unknown(retained))
		}
	}
	return served, deleted
}

// records yields records of the given kinds that reproduce the ledger, in a fixed order.
func (l ledger) records(kinds ...recordKind) iter.Seq[record] {
	return func(yield func(record) bool) {
		for _, queue := range l.names() {
			for _, kind := range kinds {
				for r := range l[queue].records(queue, kind) {
					if !yield(r) {
						return
					}
				}
			}
		}
	}
}

func (a *account) records(queue string, kind recordKind) iter.Seq[record] {
	switch kind {
	case recordFinish:
		return keyRecords(kind, queue, slices.Collect(a.finished.All()))
	case recordUnfinished:
		return keyRecords(kind, queue, slices.Collect(a.unfinished.All()))
	case recordLost:
		return keyRecords(kind, queue, slices.Collect(a.lost.All()))
	case recordQueue:
		return slices.Values([]record{{kind: kind, queues: []string{queue}, flags: a.flags}})
	}
	return func(yield func(record) bool) {
		for _, key := range slices.Sorted(maps.Keys(a.deliveries)) {
			if !yield(requeueRecord(queue, key, a.deliveries[key])) {
				return
			}
		}
	}
}

// appendTo appends the records of the given kinds to b.
func (l ledger) appendTo(b []byte, kinds ...recordKind) []byte {
	for r := range l.records(kinds...) {
		b = r.appendTo(b)
	}
	return b
}

// cloneSets returns a copy without the delivery states, in time proportional to the number of queues.
func (l ledger) cloneSets() ledger {
	clone := make(ledger, len(l))
	for queue, a := range l {
		clone[queue] = &account{unfinished: *a.unfinished.Clone(), finished: *a.finished.Clone(), lost: *a.lost.Clone(), flags: a.flags}
	}
	return clone
}

func decodeLedger(b []byte) (ledger, error) {
	records, err := decodeRecords(b)
	l := make(ledger)
	for _, r := range records {
		l.apply(r)
	}
	return l, err
}

// The number of finished ranges, and of deleted queues, that a ledger remembers. A holder that
// missed more finishes than that causes duplicates when it returns.
const (
	memoryInSync   = 1 << 10 // while every holder is up to date
	memoryDegraded = 1 << 18
)

// forget drops the oldest finished ranges and deleted queues once there are twice as many as limit.
func (l ledger) forget(limit int) {
	var deleted []string
	for queue, a := range l {
		if keep := limit + a.unfinished.Ranges(); a.finished.Ranges() > 2*keep {
			a.finished.KeepNewest(keep)
		}
		if a.deleted() && a.unfinished.Empty() {
			deleted = append(deleted, queue)
		}
	}
	if len(deleted) > 2*limit {
		slices.Sort(deleted)
		for _, queue := range deleted[limit:] {
			delete(l, queue)
		}
	}
}
