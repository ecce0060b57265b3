package replication

import "nsqraft/nsqd/internal/idset"

// A moved message has a new ID, which a holder without disk space does not receive. That holder keeps the
// original instead, so that a dead letter does not lose its second copy.

// forwards records the moves since the replica last had all messages. It is not saved. The zero value is empty.
type forwards struct {
	announced map[string]bool       // the queues whose next finish is for moved messages
	originals map[string]*idset.Set // by source queue
	upTo      map[string]uint64     // by destination topic, a bound on the idset.Number of the moved messages
	position  int64                 // Primary.position at the last move
}

// announce records a move from a queue to a topic or its channels. No appended message has a higher number.
func (f *forwards) announce(queue, to string, number uint64, position int64) {
	if f.upTo == nil {
		f.announced, f.originals, f.upTo = make(map[string]bool), make(map[string]*idset.Set), make(map[string]uint64)
	}
	f.announced[queue], f.upTo[to], f.position = true, number, position
}

// finish records the originals of an announced move. Beyond the bound, it keeps the oldest, which a holder is
// most likely to have.
func (f *forwards) finish(queue string, keys []idset.Range) {
	if !f.announced[queue] {
		return
	}
	delete(f.announced, queue)
	if f.originals[queue] == nil {
		f.originals[queue] = new(idset.Set)
	}
	if all := f.originals[queue]; all.Ranges() < memoryDegraded {
		all.AddAll(idset.Of(keys...))
	}
}

// needed returns the originals by queue, or nil if the copy has all moved messages that may be unfinished.
func (f *forwards) needed(own, remote ledger) map[string]*idset.Set {
	for queue, a := range own {
		upTo, received := f.upTo[topicOf(queue)]
		if !received {
			continue
		}
		lacking := &a.unfinished
		if theirs := remote[queue]; theirs != nil {
			lacking = theirs.unknown(lacking)
		}
		for r := range lacking.All() {
			if idset.Number(r.First) <= upTo {
				return f.originals
			}
		}
	}
	return nil
}
