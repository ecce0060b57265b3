package diskspace

import (
	"errors"
	"fmt"
	"math"
)

// This file admits new messages.
//
// All queues share the reserve's headroom. A topic with a backlog must leave a part of it unused, so that
// it cannot stop the topics whose consumers keep up.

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
	New      bool  // it is a publish, which must leave space for moving accepted messages
}

// StraightToDisk is Request.Slots for a batch that must not stay in memory.
const StraightToDisk = math.MaxInt

// Admit claims space for a batch. The caller releases the claim when the batch is stored. Admit is generic so that a
// publish allocates nothing.
func Admit[D Destinations](r *Reserve, to D, request Request) (claim int64, err error) {
	if r == nil {
		return 0, nil
	}
	queues := int64(to.Len())
	claim = queues*request.Size - request.Reserved
	if claim <= 0 {
		return 0, nil
	}
	margin := queues*QueueOverhead + rewriteMargin
	if request.New {
		margin = queues*QueueOverhead + publishMargin
	}

	try := func() bool {
		if !r.file.growing.Load() { // on a full disk, even a brief claim could make another one fail
			if err = checkSpace(r, to, claim+margin, request); err != nil {
				return false
			}
		}
		pending := r.beginClaim(claim) + queues*QueueOverhead
		if request.Slots != StraightToDisk {
			preallocate(r, to, pending, request.New)
		}
		if err = checkSpace(r, to, margin, request); err != nil {
			r.Release(claim)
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
	return 0, err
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

// preallocate makes the file cover pending more bytes, if the destinations may keep them in memory. The file
// normally grows in the background, ahead of the messages. If space has just returned to a full disk, only a
// publish waits for the growth, because other batches are admitted with less free space than the file needs to grow.
func preallocate[Q Queues](r *Reserve, to Q, pending int64, isPublish bool) {
	f, needed := &r.file, r.needed()
	growing := f.growing.Load()
	mayGrow := growing || isPublish && f.starved.Load()
	switch unused := f.usable() - needed; {
	case !mayGrow:
	case unused < pending && !f.filled.Load(): // filling is too slow to wait for
		if _, most := to.FreeSlots(0); most > 0 || unused < 0 {
			f.awaitGrowth(r.stopping, needed+pending)
		}
	case growing && unused < f.headroom.Load()/2:
		f.requestGrowth()
	}
}

// Serves reports whether the destinations can deliver, and could keep more than size new bytes in memory.
func (r *Reserve) Serves(to Destinations, size int64) bool {
	queues, backlog := int64(to.Len()), to.Backlog()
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
func (f *Refusal) spared() bool { return errors.Is(f.Err, errBacklogged) && f.ServesAny() }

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
