package replication

import (
	"fmt"
	"maps"
	"slices"

	"nsqraft/nsqd/internal/idset"
)

// The index of a segment divides its entries into blocks, so that the messages of one queue can be read without
// most of the others. It is only in memory, and has one bit for each block and queue.
const (
	maxBlocks = 64
	blockSize = DefaultSegmentSize / maxBlocks // the least size of a block other than the last
)

// A segment is the index of one file of a store.
type segment struct {
	name   string
	size   int64
	blocks []int64 // the offset of each block
	queues map[string]*extent
	bytes  int64 // of its messages, counted per queue
}

// An extent describes one queue's messages in a segment, including the finished ones.
type extent struct {
	keys     idset.Set
	messages int64
	bytes    int64
	blocks   uint64 // has a bit for each block with such messages

	// Keys mostly ascend, so a read can usually skip the blocks that the previous ones have passed.
	passed    uint64 // a part of blocks
	passedKey uint64 // no key in those blocks is higher
}

// beginEntry precedes the calls of add for the entry at the offset.
func (seg *segment) beginEntry(offset int64) {
	if n := len(seg.blocks); n == 0 || (n < maxBlocks && offset-seg.blocks[n-1] >= blockSize) {
		seg.blocks = append(seg.blocks, offset)
	}
}

// add indexes a recordPut of the last entry.
func (seg *segment) add(r record) {
	block := uint64(1) << (len(seg.blocks) - 1)
	for _, queue := range r.queues {
		e := seg.queues[queue]
		if e == nil {
			e = new(extent)
			seg.queues[queue] = e
		}

		seg.bytes += int64(len(r.frames))
		e.bytes += int64(len(r.frames))
		e.blocks |= block
		e.passed &^= block
		for _, k := range r.keys {
			e.keys.Add(k)
			e.messages += int64(k.Last-k.First) + 1
		}
	}
}

// bounds returns the offsets at which a block starts and ends.
func (seg *segment) bounds(block int) (start, end int64) {
	if block == len(seg.blocks)-1 {
		return seg.blocks[block], seg.size
	}
	return seg.blocks[block], seg.blocks[block+1]
}

// lacks returns the error for messages that the segment's file should have.
func (seg *segment) lacks(missing map[string]*idset.Set) error {
	return fmt.Errorf("%w: %s lacks messages of %s", errDamaged, seg.name, slices.Min(slices.Collect(maps.Keys(missing))))
}

// bytesOf estimates the size of the messages with these keys, which are among the extent's.
func (e *extent) bytesOf(keys *idset.Set) int64 {
	return e.bytes * keys.Count() / max(e.messages, 1)
}

// seek returns the blocks that may have messages with these keys.
func (e *extent) seek(keys *idset.Set) uint64 {
	if keys.Overlaps(idset.Range{Last: e.passedKey}) {
		e.passed, e.passedKey = 0, 0
	}
	return e.blocks &^ e.passed
}

// pass records that a whole block was read, and the queue's highest key in it.
func (e *extent) pass(block int, highest uint64) {
	e.passed |= 1 << block
	e.passedKey = max(e.passedKey, highest)
}
