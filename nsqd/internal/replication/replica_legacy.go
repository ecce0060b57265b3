package replication

import (
	"slices"
	"time"

	"nsqraft/nsqd/internal/idset"
)

// An Adoption is a part of a copy in format 1.
type Adoption struct {
	Primary       string // its ID
	Address       string // its HTTP address
	TakeoverAfter time.Duration

	Queues  []Queue
	Batches []Batch                  // unfinished messages
	Taken   map[string][]idset.Range // messages that this nsqd has taken over, by queue
}

// Adopt durably adds a part of a copy in format 1 to the same primary's copy in format 2. It ends the primary's
// session, so that the primary merges the additions. Adopting a part twice is harmless.
func (r *Replica) Adopt(a Adoption) error {
	c := r.acquire(a.Primary, true)
	defer c.mu.Unlock()
	defer c.publish()
	fresh := c.deleted // there is no copy in format 2 yet
	if c.store == nil && !fresh {
		return errNotLoaded
	}

	c.endSession(false)
	err := c.create(func(f *copyFacts) {
		// The registry permits the deletion of a copy for one session number. A new number voids an earlier
		// permission, which would delete the additions too.
		f.Session = r.o.Random()
		// With Taken, the primary also applies the finishes in a topic's own queue, as after a failover in format 2.
		f.Taken = f.Taken || len(a.Taken) > 0
		f.Imported = false // an earlier import has not covered the additions
		if fresh {         // an existing copy keeps its address and delay
			f.Address, f.TakeoverAfter = a.Address, a.TakeoverAfter
		}
	})
	if err != nil {
		return err
	}

	var records []record
	for _, q := range a.Queues {
		if c.store.ledger[q.Name] == nil { // for a known queue, this would erase a pause or a deletion
			records = append(records, record{kind: recordQueue, queues: []string{q.Name}})
		}
	}
	for _, b := range a.Batches {
		records = append(records, putRecord(b))
	}
	for queue, keys := range a.Taken {
		records = slices.AppendSeq(records, keyRecords(recordFinish, queue, keys))
	}

	if err := c.store.write(records...); err != nil {
		return err // the ledger lists only the written messages, so the store stays usable
	}
	// The part must be durable, because the caller deletes the copy in format 1 after a success.
	if err = c.sync(); err != nil {
		c.invalidate(err) // no later sync of this store could be trusted
	}
	return err
}
