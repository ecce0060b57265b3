package diskspace

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
)

// This file admits new messages.
//
// All queues share the reserve's headroom. A topic with a backlog must leave a part of it unused, so that
// it cannot stop the topics whose consumers keep up.
//
// Another program can take the free space at any time, so the reserve's file must cover a batch before that stays in
// memory. Free space counts instead only if the file cannot grow for a reason other than a full disk, or grows too
// slowly to wait for.

var errBacklogged = fmt.Errorf("%w, and for topics without a backlog", ErrReserved)

// maxBacklogMargin returns the bytes that a topic without consumers must leave unused.
func (r *Reserve) maxBacklogMargin() int64 {
	return min(r.file.size.Load(), r.file.headroom.Load()) / 4
}

// Queues are the durable queues that are to receive a batch. Their methods may take the queues' mutexes, so a
// caller that passes them must hold none.
type Queues interface {
	// Len returns their number.
	Len() int
	// FreeSlots returns the lowest and the highest number of free memory slots among them. A queue has none if its
	// memory budget lacks size bytes.
	FreeSlots(size int64) (least, most int)
}

// Destinations are the Queues of one topic.
type Destinations interface {
	Queues
	// Backlog returns the bytes of their memory-only messages, or math.MaxInt64 if one of them cannot deliver.
	Backlog() int64
	// Reclaim removes their consumed segments.
	Reclaim()
}

// A Request describes the space that a batch needs.
type Request struct {
	Size     int64 // bytes in each destination
	Overhead int64 // further bytes of the memory budget in each destination
	Reserved int64 // the part of the total that the reserve already covers
	Slots    int   // memory slots that each destination needs to keep the batch in memory, or StraightToDisk
	Deferred bool  // it has deferred messages, which can stay in memory without a slot
	New      bool  // it is a publish, which must leave space for moving accepted messages
}

// StraightToDisk is Request.Slots for a batch that must not stay in memory.
const StraightToDisk = math.MaxInt

// An Admission is the space that Admit has claimed for a batch. The zero value claims none.
type Admission struct {
	Bytes int64
	// DiskOnly means that the reserve's file does not cover the batch, because its destinations had no memory for it.
	// The batch must then go to disk even if memory has become available since.
	DiskOnly bool

	counter *atomic.Int64 // Reserve.claimed or Reserve.arriving
}

// Release ends the claim. It must be called once, when the batch is stored or has failed.
func (a Admission) Release() {
	if a.counter != nil {
		a.counter.Add(-a.Bytes)
	}
}

// Admit claims space for a batch. It returns the zero Admission with an error. Admit is generic so that a publish
// allocates nothing.
func Admit[D Destinations](r *Reserve, to D, request Request) (_ Admission, err error) {
	if r == nil {
		return Admission{}, nil
	}
	queues := int64(to.Len())
	claim := Admission{Bytes: queues*request.Size - request.Reserved, counter: &r.arriving}
	if claim.Bytes <= 0 {
		return Admission{}, nil
	}
	if request.Slots == StraightToDisk {
		claim.counter = &r.claimed
	}
	margin := queues*QueueOverhead + rewriteMargin
	if request.New {
		margin = queues*QueueOverhead + publishMargin
	}

	try := func() bool {
		if r.file.growth() != growing { // on a full disk, even a brief claim could make another one fail
			if err = checkSpace(r, to, claim.Bytes+margin, request); err != nil {
				return false
			}
		}
		pending := claim.counter.Add(claim.Bytes) + queues*QueueOverhead
		result := covered // a batch that goes straight to disk needs nothing of the file
		if request.Slots != StraightToDisk {
			result = preallocate(r, to, pending, request)
		}
		claim.DiskOnly = result == notAttempted
		if err = checkSpace(r, to, margin, request); err == nil && result == lacksSpace {
			err = ErrReserved
		}
		if err != nil {
			claim.Release()
		}
		return err == nil
	}
	if r.confirm(try) {
		return claim, nil
	}

	// Consumed segments may occupy the space. A search of all queues is too slow to repeat for each refusal.
	if !r.setSearched(true) {
		r.reclaimSpace()
	} else {
		to.Reclaim()
	}
	if r.confirm(try) {
		return claim, nil
	}
	return Admission{}, err
}

// checkSpace returns an error unless the destinations can use n bytes beyond all claims.
func checkSpace[D Destinations](r *Reserve, to D, n int64, request Request) error {
	onDisk, inMemory := r.spare()
	if inMemory < n {
		return ErrReserved
	}

	if onDisk < n { // only messages that stay in memory can use the file
		if request.Slots == StraightToDisk {
			return ErrReserved
		}
		if least, _ := to.FreeSlots(int64(to.Len()) * (request.Size + request.Overhead)); least < request.Slots {
			return errBacklogged
		}
	}

	left := inMemory - n
	if request.Slots != StraightToDisk && left < r.maxBacklogMargin() && left < to.Backlog() {
		return errBacklogged
	}
	return nil
}

// A coverage says whether a batch may stay in memory.
type coverage int

const (
	covered      coverage = iota // it may: the file covers it, or the free space counts instead
	lacksSpace                   // the file could not grow for it, because the disk is full
	notAttempted                 // the file has not grown for it, because it did not fit in memory
)

// preallocate makes the file cover pending more bytes, if the destinations may keep the batch in memory. The file
// normally grows in the background, ahead of the messages.
func preallocate[Q Queues](r *Reserve, to Q, pending int64, request Request) coverage {
	result := covered
	f := &r.file
	needed := r.needed()
	unused := f.usable() - needed
	growth := f.growth()
	if unused < pending && !f.filled.Load() { // filling is too slow to wait for
		_, slots := to.FreeSlots(0)
		mayStay := slots > 0 || request.Deferred

		// If space has just returned to a full disk, only a publish waits for the growth, because other batches are
		// admitted with less free space than the file needs to grow.
		mayGrow := growth == growing || (growth == starved && request.New)
		if mayGrow && (mayStay || unused < 0) {
			r.awaitGrowth(needed + pending)
		}
		switch {
		case !mayStay:
			result = notAttempted
		case f.growth() == starved && f.usable() < r.committed():
			return lacksSpace
		default:
			return covered
		}
	}
	if growth == growing && unused < f.headroom.Load()/2 {
		f.requestGrowth()
	}
	return result
}

// Serves reports whether the destinations can deliver, and could keep more than size new bytes in memory.
func (r *Reserve) Serves(to Destinations, size int64) bool {
	queues := int64(to.Len())
	backlog := to.Backlog()
	if queues == 0 || backlog >= r.maxBacklogMargin() {
		return false
	}
	slots, _ := to.FreeSlots(0)
	_, inMemory := r.spare()
	return slots > 0 && inMemory >= backlog+size+publishMargin+queues*QueueOverhead
}

// A Refusal describes a publish that lacked space.
type Refusal struct {
	Queues Queues
	Size   int64 // bytes for all queues together
	Err    error

	// ServesAny reports whether Reserve.Serves holds for any topic. It is required if Err comes from Admit.
	ServesAny func() bool
}

// spared reports whether the refusal concerns only a backlog, while other consumers still receive new messages.
// The server then stays healthy, so that publishers still reach their topics.
func (r *Refusal) spared() bool { return errors.Is(r.Err, errBacklogged) && r.ServesAny() }

// Refused makes the server unhealthy until such a publish would succeed, unless it still serves other topics.
func (r *Reserve) Refused(refusal Refusal) {
	if r != nil && !refusal.spared() {
		r.lastRefusal.Store(&refusal)
		r.health.Failed(reserveName, refusal.Err)
	}
}

// Accepted follows the admission of a publish, which may end the failure of an earlier refusal.
func (r *Reserve) Accepted() {
	if r == nil || !r.health.Failing() {
		return
	}
	if onDisk, _ := r.spare(); onDisk >= publishMargin || r.acceptsAgain() {
		r.health.Succeeded(reserveName)
	}
}

// acceptsAgain reports whether a publish like the last refused one would fit in memory now, or is spared.
func (r *Reserve) acceptsAgain() bool {
	last := r.lastRefusal.Load()
	if last == nil {
		return false
	}
	if last.spared() {
		return true
	}

	least, _ := last.Queues.FreeSlots(min(last.Size, publishMargin))
	_, inMemory := r.spare()
	if errors.Is(last.Err, errBacklogged) {
		inMemory -= r.maxBacklogMargin()
	}
	return least > 0 && inMemory >= min(last.Size, r.file.headroom.Load()/2)+publishMargin+int64(last.Queues.Len())*QueueOverhead
}
