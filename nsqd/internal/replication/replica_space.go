package replication

import (
	"math"
	"time"

	"nsqraft/internal/api/wire"
)

const (
	// maxHeadroom bounds space.headroom, in bytes.
	maxHeadroom = 512 << 20
	// minSegmentSize bounds the segments of a copy on a small disk, in bytes.
	minSegmentSize = 16 << 10
	// crowdedFor is how long after its last publish a nearly full nsqd asks for the space of copies.
	crowdedFor = 10 * time.Second
)

var (
	errOptedOut = &wire.Error{Code: CodeFull, Text: "this nsqd stores no copies (--copies-disk-percent=0)"}
	errNoRoom   = &wire.Error{Code: CodeFull, Text: "this nsqd has no disk space for the copy (--copies-disk-percent)"}
	errCrowded  = &wire.Error{Code: CodeFull, Text: "this nsqd needs its disk space for its own messages"}
)

// space describes the file system of the data directory, in bytes.
type space struct{ free, total int64 }

// space measures the file system. If its size is unknown, the space counts as unlimited.
func (o *Options) space() space {
	const unlimited = math.MaxInt64 >> 8
	free, total, err := o.Disk.Space()
	if err != nil || total <= 0 {
		return space{unlimited, unlimited}
	}
	return space{min(free, unlimited), min(total, unlimited)}
}

// headroom is the free space below which copies yield to this nsqd's own publishes.
func (s space) headroom() int64 { return min(s.total/8, maxHeadroom) }

// spare returns the free space that other nsqds' messages may take, which can be negative. They leave
// twice the headroom, so that a copy does not have to yield as soon as it has stopped growing.
func (s space) spare() int64 { return s.free - 2*s.headroom() }

// budget returns the space that all copies together may take.
func (r *Replica) budget(s space) int64 { return s.total * int64(r.o.DiskPercent) / 100 }

// segmentSize returns the size of a copy's files. Space is freed in whole files, so they are a small
// part of the budget.
func (r *Replica) segmentSize() int64 {
	return min(r.o.SegmentSize, max(minSegmentSize, r.budget(r.o.space())/32))
}

// limit returns the size to which a copy of the given size may grow. An eighth of the remaining space is
// left to the other copies, so that one backlog does not stop the replication of every primary.
func (r *Replica) limit(s space, size int64) int64 {
	var used int64
	r.mu.Lock()
	for _, c := range r.copies {
		used += c.granted.Load() // first, because a write adds to size before it subtracts from granted
		used += c.size.Load()
	}
	r.mu.Unlock()
	return (size + min(r.budget(s)-used, s.spare())) / 8 * 7
}

// checkRoom returns an error unless a copy of the given size can hold that many bytes and grow a little
// further. The margin keeps a primary from returning to a holder that refuses its next message.
func (r *Replica) checkRoom(size, bytes int64) error {
	switch {
	case r.o.DiskPercent == 0:
		return errOptedOut
	case bytes >= r.limit(r.o.space(), size)/16*15:
		return errNoRoom
	}
	return nil
}

// reserve returns an error unless the copy has a grant of n bytes, for a write that consume follows.
// It measures the disk only when the last grant is used up. mu is held.
func (c *heldCopy) reserve(n int64) error {
	if n <= c.granted.Load() {
		return nil
	}
	s := c.r.o.space()
	size := c.size.Load()
	c.r.granting.Lock()
	defer c.r.granting.Unlock()
	c.granted.Store(0)
	room := c.r.limit(s, size) - size
	c.tight = room < size/3
	if c.tight && c.store.reclaimable() {
		signal(c.r.wakeDisk)
	}
	if n > room {
		return errNoRoom
	}
	c.granted.Store(max(n, min(room, s.headroom()/16)))
	return nil
}

// consume subtracts n written bytes from the grant. mu is held.
func (c *heldCopy) consume(n int64) { c.granted.Store(max(0, c.granted.Load()-n)) }

// checkCrowding notes whether this nsqd's own publishes are running out of disk space. An idle nsqd on
// a full disk gains nothing from the release of a copy.
func (r *Replica) checkCrowding() {
	published := r.o.Queues.Published()
	r.mu.Lock()
	idle := len(r.copies) == 0 && r.crowdedUntil.IsZero()
	r.mu.Unlock()
	if idle {
		return
	}
	s := r.o.space()
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case s.free >= s.headroom():
		r.crowdedUntil = time.Time{}
	case published:
		r.crowdedUntil, r.yieldFrom = r.o.Now().Add(crowdedFor), s.headroom()/8
	}
}

// yields reports whether this nsqd asks a primary for the space of its copy. A primary that requires a
// second copy keeps it, and a small copy is not worth its loss.
func (c *heldCopy) yields(h *hello) bool {
	r := c.r
	r.mu.Lock()
	defer r.mu.Unlock()
	return !h.Required && r.o.Now().Before(r.crowdedUntil) && c.size.Load() > r.yieldFrom
}
