package replication

import "nsqraft/nsqd/internal/idset"

// A moved message has a new ID, which a holder without disk space does not receive. That holder keeps the
// original instead, so that a dead letter does not lose its second copy.

// forwards records the moves since the replica last had all messages. The zero value is empty.
type forwards struct {
	announced map[string]bool       // the queues whose next finish is for moved messages
	originals map[string]*idset.Set // by source queue
	upTo      map[string]uint64     // by destination topic, a bound on the idset.Number of the moved messages
	position  int64                 // Primary.position at the last move
}

// assumeForwards returns the moves that may have preceded a saved ledger, which records only their sources:
// each finished message of such a queue may have become any message up to the highest number.
func assumeForwards(saved ledger, highest uint64) forwards {
	f := forwards{announced: make(map[string]bool), originals: make(map[string]*idset.Set), upTo: make(map[string]uint64)}
	for queue, a := range saved {
		f.upTo[topicOf(queue)] = highest
		if a.flags&flagForwards != 0 {
			f.originals[queue] = a.finished.Clone()
		}
	}
	if len(f.originals) == 0 {
		return forwards{}
	}
	return f
}

// announce records a move from a queue to a topic or its channels. No appended message has a higher number.
func (f *forwards) announce(queue, to string, number uint64, position int64) {
	if f.upTo == nil {
		f.announced = make(map[string]bool)
		f.originals = make(map[string]*idset.Set)
		f.upTo = make(map[string]uint64)
	}
	f.announced[queue] = true
	f.upTo[to] = number
	f.position = position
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
