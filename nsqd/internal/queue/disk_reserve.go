package queue

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/deferral"
)

// ErrReserved is returned for a write that would leave too little disk space for a shutdown.
var ErrReserved = fmt.Errorf("%w: the remaining space is reserved for writing in-memory messages at shutdown", syscall.ENOSPC)

const (
	// blockSize is the assumed allocation unit of the file system.
	blockSize = 4 << 10

	// queueOverhead covers the partly filled blocks of one queue's files.
	queueOverhead = 3 * blockSize

	// rewriteMargin stays free for nsqd.dat and temporary files. Publishers stop earlier, at
	// publishMargin, so that accepted messages can still move between queues.
	rewriteMargin = 32 << 10
	publishMargin = 128 << 10

	// listingSize exceeds the bytes that nsqd.dat needs for a queue, apart from its name.
	listingSize = 128

	// reserveName is the key of the reserve in the server's health. No queue has this name.
	reserveName = "disk reserve"
)

// A reserve keeps enough disk space to write all memory-only messages at shutdown: in a preallocated
// file, and as free space for what the file does not cover. It estimates the free space from the last
// measurement and the writes since, and measures again before it refuses a claim. A nil reserve grants
// every claim. It is safe for concurrent use.
//
// Invariant: claimed is not negative. reserved is the sum of the queues' reserveShares, less the messages
// that a flush in progress has written.
type reserve struct {
	free        func() (int64, error) // bytes available in the data path
	segmentSize int64                 // --max-bytes-per-file
	file        reserveFile
	rescue      rescue
	scarce      iolock.Mutex // held while a flush writes on a full disk; see backlog.writeReserved

	reserved atomic.Int64 // bytes for memory-only messages
	listed   atomic.Int64 // bytes for nsqd.dat
	claimed  atomic.Int64 // bytes for publishes and writes in progress
	written  atomic.Int64 // upper bound of all bytes written
	capacity atomic.Int64 // value of written at which the disk is full

	refused  atomic.Pointer[spaceRequest] // the last publish that lacked space; may be nil
	searched atomic.Bool                  // all queues were searched for space since the disk was last checked
}

// A spaceRequest describes a publish that needs size bytes for its queues together.
type spaceRequest struct {
	queues []*backlog
	size   int64

	backlogged *Topic // its topic if the error was errBacklogged, and otherwise nil
}

// keepsMessagesInMemory reports whether a durable queue may have memory-only messages.
func keepsMessagesInMemory(o *options.Options) bool {
	return memoryLimit(o) > 0
}

func reservePath(o *options.Options) string { return filepath.Join(o.DataPath, reserveFileName) }

// newReserve returns nil if the options turn the reserve off or keep no message in memory only.
func newReserve(fsys datadir.FS, o *options.Options) *reserve {
	if o.DiskReserve == 0 || !keepsMessagesInMemory(o) {
		return nil
	}
	return &reserve{
		free:        func() (int64, error) { return fsys.FreeSpace(filepath.Clean(o.DataPath)) },
		segmentSize: o.MaxBytesPerFile,
		file:        reserveFile{fs: fsys, wake: make(chan struct{}, 1)},
	}
}

// freeBytes returns the free space. Unknown free space counts as unlimited.
func (r *reserve) freeBytes() int64 {
	const unlimited = math.MaxInt64 / 2
	free, err := r.free()
	if err != nil || free > unlimited {
		return unlimited
	}
	return free
}

// measure updates the estimate of the free space.
func (r *reserve) measure() {
	written := r.written.Load() // first, so that a concurrent write is never missed
	free := r.freeBytes()
	if size := float64(r.segmentSize); size > 0 {
		// Segments are at least half full on average, and each wastes less than a block.
		free = int64(float64(free) * size / (size + 2*blockSize))
	}
	r.capacity.Store(written + free)
}

// needed returns the bytes that a shutdown would write.
func (r *reserve) needed() int64 { return r.reserved.Load() + r.listed.Load() }

// lacksFreeSpace reports whether a flush is in progress and depends on the file.
func (r *reserve) lacksFreeSpace() bool {
	return r != nil && r.file.spending.Load() > 0 && r.freeBytes() < r.needed()+writeSizeLimit
}

// spare estimates the bytes that remain after all claims: for writes, which cannot use the file, and for
// messages that stay in memory.
func (r *reserve) spare() (onDisk, inMemory int64) {
	claimed := r.claimed.Load() // first, because a claim ends after its messages count as needed
	covered := r.file.usable() - r.needed()
	free := r.capacity.Load() - r.written.Load() - claimed
	return free + min(0, covered), free + covered
}

// confirm reports whether enough returns true, for the estimate or else for a new measurement.
func (r *reserve) confirm(enough func() bool) bool {
	if enough() {
		return true
	}
	r.remeasure()
	return enough()
}

// remeasure is measure for a caller that does not hold r.file.resizing.
func (r *reserve) remeasure() {
	r.file.resizing.Lock() // space that is being allocated counts as neither free nor allocated
	defer r.file.resizing.Unlock()
	r.measure()
}

// claim reserves n bytes for a write if margin more bytes stay free. After success the caller calls
// release.
func (r *reserve) claim(n, margin int64) bool {
	if r == nil {
		return true
	}
	r.beginClaim(n)
	granted := r.confirm(func() bool {
		onDisk, _ := r.spare()
		return onDisk >= margin
	})
	if !granted {
		r.release(n)
	}
	return granted
}

// beginClaim reserves n bytes without checking for space, and returns the bytes of all claims. The caller
// calls release.
func (r *reserve) beginClaim(n int64) int64 { return r.claimed.Add(n) }

// release ends a claim of n bytes.
func (r *reserve) release(n int64) {
	if r != nil && n != 0 {
		r.claimed.Add(-n)
	}
}

// add changes the bytes for memory-only messages by n.
func (r *reserve) add(n int64) {
	if r != nil && n != 0 {
		r.reserved.Add(n)
	}
}

// list changes the bytes for nsqd.dat by the entry of a queue. sign is 1 or -1.
func (r *reserve) list(queue string, sign int64) {
	if r != nil {
		r.listed.Add(sign * int64(len(queue)+listingSize))
	}
}

// setSearched records whether all queues were searched for space, and returns the previous value.
func (r *reserve) setSearched(searched bool) bool { return r.searched.Swap(searched) }

// refuse records a publish that lacked space. It makes the server unhealthy until acceptsAgain, unless
// servesConsumers holds. No queue's mutex is held.
func (r *reserve) refuse(h *health, request spaceRequest, err error) {
	if r != nil && !r.servesConsumers(&request) {
		r.refused.Store(&request)
		h.failed(reserveName, err)
	}
}

// acceptsAgain reports whether a publish like the last refused one would fit in memory now, or
// servesConsumers holds. No queue's mutex is held.
func (r *reserve) acceptsAgain() bool {
	last := r.refused.Load()
	if last == nil {
		return false
	}
	if r.servesConsumers(last) {
		return true
	}
	least, _ := freeSlotsOf(last.queues, min(last.size, publishMargin))
	_, inMemory := r.spare()
	if last.backlogged != nil {
		inMemory -= r.maxBacklogMargin()
	}
	return least > 0 && inMemory >= min(last.size, r.file.headroom.Load()/2)+publishMargin+int64(len(last.queues))*queueOverhead
}

// freeSlotsOf returns the lowest and the highest number of free memory slots among the queues. A queue has
// none if its memory budget lacks size bytes. No queue's mutex is held.
func freeSlotsOf(queues []*backlog, size int64) (least, most int) {
	least = math.MaxInt
	for _, b := range queues {
		b.mu.Lock()
		n := b.freeSlotsLocked()
		if b.budget.free() < size {
			n = 0
		}
		b.mu.Unlock()
		least, most = min(least, n), max(most, n)
	}
	return least, most
}

// wrote records that the batch was appended to a disk queue.
func (r *reserve) wrote(batch []chunk) {
	if r != nil {
		r.wroteBytes(diskSize(batch))
	}
}

// wroteBytes is wrote for a write of size bytes to any file.
func (r *reserve) wroteBytes(size int64) {
	if r != nil {
		r.written.Add(size + queueOverhead)
	}
}

// admitWrite implements diskqueue.Options.Admit for queues that belong to no topic or channel.
func (r *reserve) admitWrite(size int64) (done func(), err error) {
	if r == nil {
		return func() {}, nil
	}
	if !r.claim(size, publishMargin) {
		return nil, ErrReserved
	}
	return func() {
		r.written.Add(size + queueOverhead)
		r.release(size)
	}, nil
}

// diskSize returns the bytes that the message needs on disk. It includes a deadline record,
// because a consumer can defer any message.
func (m *Message) diskSize() int64 { return int64(frameHeader + len(m.Body) + deferral.EntrySize) }

// diskSize returns the sum of Message.diskSize over the chunk.
func (p *chunk) diskSize() int64 { return int64(p.size() + p.count*deferral.EntrySize) }

// diskSize returns the sum of Message.diskSize over the batch.
func diskSize(batch []chunk) (n int64) {
	for i := range batch {
		n += batch[i].diskSize()
	}
	return n
}

// volatileSize is diskSize for the memory-only messages of the batch.
func volatileSize(batch []chunk) (n int64) {
	for i := range batch {
		if !batch[i].stored() {
			n += batch[i].diskSize()
		}
	}
	return n
}

// admit claims disk space for a published batch in each durable channel, or in the topic if
// channels is nil. The caller releases the claim when the batch is stored. mu is not held.
func (t *Topic) admit(channels []*Channel, batch []chunk) (claim int64, err error) {
	// With a reserve, publishMargin already keeps publishes from the space of a move.
	if m := t.env.moveReserve; m.isLacking() && t.env.reserve == nil && len(t.durableBacklogs(channels)) > 0 {
		if err := m.admitPublish(); err != nil {
			return 0, err
		}
	}
	size := diskSize(batch)
	if claim, err = t.claimSpace(channels, size, 0, publishMargin, countOf(batch)); err != nil {
		queues := t.durableBacklogs(channels)
		request := spaceRequest{queues: queues, size: size * int64(len(queues))}
		if errors.Is(err, errBacklogged) {
			request.backlogged = t
		}
		t.env.reserve.refuse(t.env.health, request, err)
	} else if r, h := t.env.reserve, t.env.health; claim > 0 && h.count.Load() > 0 {
		if onDisk, _ := r.spare(); onDisk >= publishMargin || r.acceptsAgain() {
			h.succeeded(reserveName)
		}
	}
	return claim, err
}

// admitQueued is admit for a batch that moves from the topic's backlog to its channels.
func (t *Topic) admitQueued(channels []*Channel, batch []chunk) (claim int64, err error) {
	size, volatile := diskSize(batch), volatileSize(batch)
	slots := countOf(batch)
	if volatile < size {
		slots = straightToDisk
	}
	if t.ephemeral {
		volatile = 0
	}
	return t.claimSpace(channels, size, volatile, rewriteMargin, slots)
}

// straightToDisk is the number of memory slots for a batch that must not stay in memory.
const straightToDisk = math.MaxInt

// claimSpace claims size bytes for each destination, less the bytes that are already reserved. The claim
// may use the reserve's file if each destination has the given number of free memory slots.
func (t *Topic) claimSpace(channels []*Channel, size, reserved, margin int64, slots int) (int64, error) {
	r := t.env.reserve
	var queues int64
	t.eachDestination(channels, func(*store) { queues++ })
	claim := queues*size - reserved
	if claim <= 0 || r == nil {
		return 0, nil
	}
	margin += queues * queueOverhead
	var err error
	try := func() bool {
		if !r.file.growing.Load() { // on a full disk, even a brief claim could make another one fail
			if err = t.checkSpace(channels, claim+margin, queues*size, slots); err != nil {
				return false
			}
		}
		pending := r.beginClaim(claim) + queues*queueOverhead
		if slots != straightToDisk {
			t.preallocate(channels, pending)
		}
		if err = t.checkSpace(channels, margin, queues*size, slots); err != nil {
			r.release(claim)
		}
		return err == nil
	}
	if r.confirm(try) {
		return claim, nil
	}
	// Consumed segments may occupy the space.
	if !r.setSearched(true) {
		t.table.reclaimSpace()
	} else {
		t.eachDestination(channels, func(st *store) { st.queue.GiveBack() })
		if channels != nil && !t.ephemeral {
			t.backlog.store.queue.GiveBack()
		}
	}
	if r.confirm(try) {
		return claim, nil
	}
	return 0, err
}

// checkSpace returns an error unless the destinations can use n bytes beyond all claims. size is that of
// the messages in all destinations. For slots, see claimSpace.
func (t *Topic) checkSpace(channels []*Channel, n, size int64, slots int) error {
	r := t.env.reserve
	onDisk, inMemory := r.spare()
	if inMemory < n {
		return ErrReserved
	}
	if onDisk < n {
		queues := t.durableBacklogs(channels)
		least, _ := freeSlotsOf(queues, size+int64(len(queues))*chunkOverhead)
		if least < slots && slots == straightToDisk {
			return ErrReserved
		}
		if least < slots {
			return errBacklogged
		}
	}
	left := inMemory - n
	if slots != straightToDisk && left < r.maxBacklogMargin() && left < r.backlogMargin(channels) {
		return errBacklogged
	}
	return nil
}

// preallocate makes the reserve's file cover pending more bytes, if the destinations may keep them in
// memory. The file normally grows in the background, ahead of the messages. mu is not held.
func (t *Topic) preallocate(channels []*Channel, pending int64) {
	f, needed := &t.env.reserve.file, t.env.reserve.needed()
	switch unused := f.usable() - needed; {
	case !f.growing.Load():
	case unused < pending && !f.filled.Load(): // filling is too slow to wait for
		if _, most := freeSlotsOf(t.durableBacklogs(channels), 0); most > 0 || unused < 0 {
			f.awaitGrowth(t.env.stopping, needed+pending)
		}
	case unused < f.headroom.Load()/2:
		f.requestGrowth()
	}
}

// durableBacklogs returns the backlogs of the stores that eachDestination visits.
func (t *Topic) durableBacklogs(channels []*Channel) (queues []*backlog) {
	if channels == nil && !t.ephemeral {
		return []*backlog{&t.backlog}
	}
	for _, c := range channels {
		if !c.ephemeral {
			queues = append(queues, &c.backlog)
		}
	}
	return queues
}

// eachDestination calls f with the store of each durable channel, or of the topic if channels is nil.
func (t *Topic) eachDestination(channels []*Channel, f func(*store)) {
	if channels == nil && !t.ephemeral {
		f(t.backlog.store)
	}
	for _, c := range channels {
		if !c.ephemeral {
			f(c.backlog.store)
		}
	}
}
