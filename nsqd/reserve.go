package nsqd

import (
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"nsqraft/internal/diskspace"
)

// errReserved is returned for a write that would leave too little disk space for a shutdown.
var errReserved = fmt.Errorf("%w: the remaining space is reserved for writing in-memory messages at shutdown", syscall.ENOSPC)

const (
	// blockSize is the assumed allocation unit of the file system.
	blockSize = 4 << 10

	// queueOverhead covers the partly filled blocks of one queue's files.
	queueOverhead = 3 * blockSize

	// rewriteMargin stays free for nsqd.dat and temporary files. Publishers stop earlier, at
	// publishMargin, so that accepted messages can still move between queues.
	rewriteMargin = 32 << 10
	publishMargin = 128 << 10

	// reserveName is the key of the reserve in the server's health. No queue has this name.
	reserveName = "disk reserve"
)

// A reserve keeps enough disk space free to write all memory-only messages at shutdown. It
// estimates the free space from the last measurement and the writes since, and measures again
// before it refuses a claim. A nil reserve grants every claim. It is safe for concurrent use.
type reserve struct {
	free        func() (int64, error) // bytes available in the data path
	segmentSize int64                 // --max-bytes-per-file

	reserved atomic.Int64 // bytes for memory-only messages and for writes in progress
	written  atomic.Int64 // upper bound of all bytes written
	capacity atomic.Int64 // value of written at which the disk is full
}

// newReserve returns nil if the options keep no message in memory only.
func newReserve(o *Options) *reserve {
	if o.durability().inMemory(o.MemQueueSize) <= 0 {
		return nil
	}
	return &reserve{
		free:        func() (int64, error) { return diskspace.Free(filepath.Clean(o.DataPath)) },
		segmentSize: o.MaxBytesPerFile,
	}
}

// measure updates the estimate of the free space. Unknown free space counts as unlimited.
func (r *reserve) measure() {
	if r == nil {
		return
	}
	const unlimited = math.MaxInt64 / 2
	written := r.written.Load() // first, so that a concurrent write is never missed
	free, err := r.free()
	if err != nil || free > unlimited {
		free = unlimited
	}
	if size := float64(r.segmentSize); size > 0 {
		// Segments are at least half full on average, and each wastes less than a block.
		free = int64(float64(free) * size / (size + 2*blockSize))
	}
	r.capacity.Store(written + free)
}

// has reports whether an estimated n bytes are free and unreserved.
func (r *reserve) has(n int64) bool {
	return r == nil || r.reserved.Load()+r.written.Load()+n <= r.capacity.Load()
}

// claim reserves n bytes if margin more bytes stay free. After success the caller calls release.
func (r *reserve) claim(n, margin int64) bool {
	r.add(n)
	if r.has(margin) {
		return true
	}
	if r.measure(); r.has(margin) {
		return true
	}
	r.release(n)
	return false
}

// add reserves n bytes unconditionally.
func (r *reserve) add(n int64) {
	if r != nil && n != 0 {
		r.reserved.Add(n)
	}
}

// release returns n reserved bytes.
func (r *reserve) release(n int64) { r.add(-n) }

// wrote records that the batch was appended to a disk queue.
func (r *reserve) wrote(batch []chunk) {
	if r != nil {
		r.written.Add(diskSize(batch) + queueOverhead)
	}
}

// admitWrite implements diskqueue.Options.Admit for queues that belong to no topic or channel.
func (r *reserve) admitWrite(size int64) (done func(), err error) {
	if r == nil {
		return func() {}, nil
	}
	if !r.claim(size, publishMargin) {
		return nil, errReserved
	}
	return func() {
		r.written.Add(size + queueOverhead)
		r.release(size)
	}, nil
}

// diskSize returns the bytes that the message needs on disk. It includes a deadline record,
// because a consumer can defer any message.
func (m *Message) diskSize() int64 { return int64(frameHeader + len(m.Body) + deadlineSize) }

// diskSize returns the sum of Message.diskSize over the chunk.
func (p *chunk) diskSize() int64 { return int64(p.size() + p.count*deadlineSize) }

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

// account adds delta to the size of the memory-only messages and updates the reserve. mu is held.
func (b *backlog) account(delta int64) {
	// A topic can be emptied while its pump holds a batch, which is then subtracted twice.
	b.volatileBytes = max(0, b.volatileBytes+delta)
	if b.store == nil {
		return
	}
	need := b.volatileBytes
	if need > 0 {
		need += queueOverhead
	}
	b.store.reserve.add(need - b.reservedBytes)
	b.reservedBytes = need
}

// admit claims disk space for a published batch in each durable channel, or in the topic if
// channels is nil. The caller releases the claim when the batch is stored. mu is not held.
func (t *Topic) admit(channels []*Channel, batch []chunk) (claim int64, err error) {
	return t.claimSpace(channels, diskSize(batch), 0, publishMargin)
}

// admitQueued is admit for a batch that moves from the topic's backlog to its channels.
func (t *Topic) admitQueued(channels []*Channel, batch []chunk) (claim int64, err error) {
	var reserved int64
	if !t.ephemeral {
		reserved = volatileSize(batch)
	}
	return t.claimSpace(channels, diskSize(batch), reserved, rewriteMargin)
}

// claimSpace claims size bytes for each destination, less the bytes that are already reserved.
func (t *Topic) claimSpace(channels []*Channel, size, reserved, margin int64) (int64, error) {
	env := t.env
	var queues int64
	t.eachDestination(channels, func(*store) { queues++ })
	claim := queues*size - reserved
	if claim <= 0 || env.reserve == nil {
		return 0, nil
	}
	margin += queues * queueOverhead
	if !env.reserve.claim(claim, margin) {
		// Consumed segments may occupy the space. After the first refusal, watchHealth takes
		// over the search through all queues.
		if env.health.err() == nil {
			t.table.reclaimSpace()
		} else {
			t.eachDestination(channels, func(st *store) { st.queue.GiveBack() })
			if channels != nil && !t.ephemeral {
				t.backlog.store.queue.GiveBack()
			}
		}
		if !env.reserve.claim(claim, margin) {
			env.health.failed(reserveName, errReserved)
			return 0, errReserved
		}
	}
	env.health.succeeded(reserveName)
	return claim, nil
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
