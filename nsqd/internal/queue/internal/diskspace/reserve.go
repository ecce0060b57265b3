package diskspace

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/options"
)

// ErrReserved is returned for a write that would leave too little disk space for a shutdown.
var ErrReserved = fmt.Errorf("%w: the remaining space is reserved for writing in-memory messages at shutdown", syscall.ENOSPC)

const (
	// BlockSize is the assumed allocation unit of the file system.
	BlockSize = 4 << 10

	// QueueOverhead covers the partly filled blocks of one queue's files.
	QueueOverhead = 3 * BlockSize

	// rewriteMargin stays free for nsqd.dat and temporary files. Publishers stop earlier, at
	// publishMargin, so that accepted messages can still move between queues.
	rewriteMargin = 32 << 10
	publishMargin = 128 << 10

	// listingSize exceeds the bytes that nsqd.dat needs for a queue, apart from its name.
	listingSize = 128

	// reserveName is the key of the reserve in the server's health. No queue has this name.
	reserveName = "disk reserve"
)

// A Reserve keeps enough disk space to write all memory-only messages at shutdown: in a preallocated
// file, and as free space for the remainder. It estimates the free space from the last
// measurement and the writes since, and measures again before it refuses a claim. A nil reserve grants
// every claim. It is safe for concurrent use.
//
// Invariant: claimed and arriving are not negative. reserved is the sum of the queues' reserveShares, less the messages
// that a flush in progress has written.
type Reserve struct {
	free         func() (int64, error) // bytes available in the data path
	segmentSize  int64                 // --max-bytes-per-file
	health       *Health
	reclaimSpace func()
	stopping     context.Context
	file         reserveFile
	rescue       rescue
	scarce       iolock.Mutex // held while a flush writes on a full disk; see BeginScarceFlush

	reserved atomic.Int64 // bytes for memory-only messages
	listed   atomic.Int64 // bytes for nsqd.dat
	arriving atomic.Int64 // bytes for admitted batches that may stay in memory, until they are stored
	claimed  atomic.Int64 // bytes for other writes in progress
	written  atomic.Int64 // upper bound of all bytes written
	capacity atomic.Int64 // value of written at which the disk is full

	lastRefusal atomic.Pointer[Refusal] // the last publish that lacked space; may be nil
	searched    atomic.Bool             // all queues were searched for space since the disk was last checked
}

func reservePath(o *options.Options) string { return filepath.Join(o.DataPath, reserveFileName) }

// newReserve returns nil if the reserve is turned off, or if the options keep no message in memory only.
func newReserve(c Config, h *Health) *Reserve {
	fsys, o := c.FS, c.Options
	if c.NoReserve || o.DiskReserve == 0 || !options.KeepsMessagesInMemory(o) {
		return nil
	}
	return &Reserve{
		free:         func() (int64, error) { return fsys.FreeSpace(filepath.Clean(o.DataPath)) },
		health:       h,
		reclaimSpace: c.ReclaimSpace,
		stopping:     c.Stopping,
		segmentSize:  o.MaxBytesPerFile,
		file:         reserveFile{fs: fsys, wake: make(chan struct{}, 1)},
	}
}

// freeBytes returns the free space. Unknown free space counts as unlimited.
func (r *Reserve) freeBytes() int64 {
	const unlimited = math.MaxInt64 / 2
	free, err := r.free()
	if err != nil || free > unlimited {
		return unlimited
	}
	return free
}

// measure updates the estimate of the free space.
func (r *Reserve) measure() {
	written := r.written.Load() // first, so that a concurrent write is never missed
	free := r.freeBytes()
	if size := float64(r.segmentSize); size > 0 {
		// Segments are at least half full on average, and each wastes less than a block.
		free = int64(float64(free) * size / (size + 2*BlockSize))
	}
	r.capacity.Store(written + free)
}

// needed returns the bytes that a shutdown would write.
func (r *Reserve) needed() int64 { return r.reserved.Load() + r.listed.Load() }

// committed returns the bytes of the messages that are only in memory, or are about to be.
func (r *Reserve) committed() int64 {
	arriving := r.arriving.Load() // first, because an admission ends after its messages count as reserved
	return arriving + r.reserved.Load()
}

// claims returns the bytes of all admissions and claims.
func (r *Reserve) claims() int64 { return r.arriving.Load() + r.claimed.Load() }

// Reserved returns the bytes that are reserved for memory-only messages.
func (r *Reserve) Reserved() int64 { return r.reserved.Load() }

// BeginScarceFlush reports whether a flush is in progress, and depends on the file for writes of size bytes. The
// caller must then write small parts, and call end. Such callers take turns, because they share the file's slack.
func (r *Reserve) BeginScarceFlush(size int64) (end func(), scarce bool) {
	if r == nil || r.file.spending.Load() == 0 || r.freeBytes() >= r.needed()+size {
		return nil, false
	}
	r.scarce.Lock()
	return r.scarce.Unlock, true
}

// spare estimates the bytes that remain after all claims: for writes, which cannot use the file, and for
// messages that stay in memory.
func (r *Reserve) spare() (onDisk, inMemory int64) {
	claimed := r.claims() // first, because a claim ends after its messages count as needed
	covered := r.file.usable() - r.needed()
	free := r.capacity.Load() - r.written.Load() - claimed
	return free + min(0, covered), free + covered
}

// confirm reports whether enough returns true, for the estimate or else for a new measurement.
func (r *Reserve) confirm(enough func() bool) bool {
	if enough() {
		return true
	}
	r.remeasure()
	return enough()
}

// remeasure is measure for a caller that does not hold r.file.resizing.
func (r *Reserve) remeasure() {
	r.file.resizing.Lock() // space that is being allocated counts as neither free nor allocated
	defer r.file.resizing.Unlock()
	r.measure()
}

// Claim reserves n bytes for rewriting or moving accepted messages. After success the caller calls Release.
func (r *Reserve) Claim(n int64) bool { return r.claimWithin(n, rewriteMargin) }

// claimWithin is Claim if margin more bytes stay free.
func (r *Reserve) claimWithin(n, margin int64) bool {
	if r == nil {
		return true
	}
	r.claimed.Add(n)
	granted := r.confirm(func() bool {
		onDisk, _ := r.spare()
		return onDisk >= margin
	})
	if !granted {
		r.Release(n)
	}
	return granted
}

// Release ends a claim of n bytes.
func (r *Reserve) Release(n int64) {
	if r != nil && n != 0 {
		r.claimed.Add(-n)
	}
}

// Add changes the bytes for memory-only messages by n.
func (r *Reserve) Add(n int64) {
	if r != nil && n != 0 {
		r.reserved.Add(n)
	}
}

// List changes the bytes for nsqd.dat by the entry of a queue. sign is 1 or -1.
func (r *Reserve) List(queue string, sign int64) {
	if r != nil {
		r.listed.Add(sign * int64(len(queue)+listingSize))
	}
}

// setSearched records whether all queues were searched for space, and returns the previous value.
func (r *Reserve) setSearched(searched bool) bool { return r.searched.Swap(searched) }

// Wrote records a write of size bytes to any file.
func (r *Reserve) Wrote(size int64) {
	if r != nil {
		r.written.Add(size + QueueOverhead)
	}
}

// AdmitWrite claims size bytes for a write that belongs to no queue. After success, the caller calls done after the write.
func (r *Reserve) AdmitWrite(size int64) (done func(), err error) {
	if r == nil {
		return func() {}, nil
	}
	if !r.claimWithin(size, publishMargin) {
		return nil, ErrReserved
	}
	return func() {
		r.written.Add(size + QueueOverhead)
		r.Release(size)
	}, nil
}
