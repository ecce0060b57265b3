package replication

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// This file orders the work of an import, a repair and a scan, so that a large queue does not delay a small one.

const (
	// smallestClass is the size of the smallest class of queues, in bytes. Each further one is classFactor
	// times as large.
	smallestClass = 256 << 10
	classFactor   = 16
)

// sizeClasses has the size of each queue, rounded up to that of its class. The messages of a copy's queues are
// interleaved, so reading one queue after another could take a pass over the copy for each. Reading one class
// after another takes at most five passes for queues of 16 GiB.
type sizeClasses map[string]int64

// classify estimates the size of the unfinished messages in wanted, without reading them.
func (s *store) classify(wanted ledger) sizeClasses {
	sizes := make(sizeClasses)
	for _, seg := range s.segments {
		for queue, e := range seg.queues {
			if w := wanted[queue]; w != nil {
				sizes[queue] += e.bytesOf(e.keys.Intersect(&w.unfinished))
			}
		}
	}

	for queue, bytes := range sizes {
		class := int64(smallestClass)
		for class < bytes {
			class *= classFactor
		}
		sizes[queue] = class
	}
	return sizes
}

// smallest returns the queues in the smallest class that has any. Unclassified queues come first.
func (c sizeClasses) smallest(queues ledger) ledger {
	least := int64(math.MaxInt64)
	for queue := range queues {
		least = min(least, c[queue])
	}
	return queues.only(func(queue string) bool { return c[queue] == least })
}

// only returns the selected queues, which share their accounts with l.
func (l ledger) only(selected func(queue string) bool) ledger {
	part := make(ledger)
	for queue, a := range l {
		if selected(queue) {
			part[queue] = a
		}
	}
	return part
}

// An importOrder selects the queues for each batch of an import. The queues with waiting consumers take turns
// in every second batch. The other batches go to the smallest class, whose consumers may not have discovered
// this nsqd yet. These batches also keep the import linear, however little the others yield.
type importOrder struct {
	classes      sizeClasses
	served       map[string]bool // the awaited queues that have had their turn
	forConsumers bool            // the last batch was for awaited queues
}

func newImportOrder(s *store) *importOrder {
	return &importOrder{classes: s.classify(s.ledger), served: make(map[string]bool)}
}

// next returns some of the queues, and at least one if there is any. A call of record must follow.
func (o *importOrder) next(queues ledger, isAwaited func(queue string) bool) ledger {
	var awaited ledger
	if !o.forConsumers {
		awaited = queues.only(isAwaited)
	}
	o.forConsumers = len(awaited) > 0
	if !o.forConsumers {
		return o.classes.smallest(queues)
	}

	due := awaited.only(func(queue string) bool { return !o.served[queue] })
	if len(due) == 0 {
		clear(o.served)
		due = awaited
	}
	return o.classes.smallest(due)
}

// record notes the messages that were read for the last result of next.
func (o *importOrder) record(batches []Batch) {
	if o.forConsumers {
		for _, b := range batches {
			o.served[b.Queues[0]] = true
		}
	}
}

// scanOrder sorts queues by the number of messages to scan. The queues of a topic stay together, because its
// channels share their bodies, and the topic's own queue comes first.
func scanOrder(messages map[string]int64) []string {
	totals := make(map[string]int64)
	for queue, n := range messages {
		totals[topicOf(queue)] += n
	}

	return slices.SortedFunc(maps.Keys(messages), func(a, b string) int {
		switch topicA, topicB := topicOf(a), topicOf(b); {
		case topicA != topicB:
			return cmp.Or(cmp.Compare(totals[topicA], totals[topicB]), cmp.Compare(topicA, topicB))
		case isTopic(a), isTopic(b):
			return cmp.Compare(a, b)
		}
		return cmp.Or(cmp.Compare(messages[a], messages[b]), cmp.Compare(a, b))
	})
}
