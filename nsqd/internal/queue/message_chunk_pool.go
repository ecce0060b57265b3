package queue

import (
	"sync"

	"nsqraft/nsqd/internal/protocol"
)

// A batch that goes straight to disk needs its buffers only until it is written. Reusing them
// matters most behind a full memory queue: the garbage would double that heap, and every batch would
// be copied into memory that is not in the CPU cache.

const (
	// chunkStep is the difference between the sizes of pooled buffers, in bytes. It is small, because
	// a buffer may stay in a memory queue.
	chunkStep = 1 << 10

	// minPooledChunk is the size in bytes below which a buffer is cheaper to allocate.
	minPooledChunk = 4 << 10

	// minPrefault is the size in bytes from which a new buffer is worth a call of prefault.
	minPrefault = 32 << 10
)

// chunkPools[i] holds unused buffers of i*chunkStep bytes.
var chunkPools [protocol.BodyChunk/chunkStep + 1]sync.Pool

// newBuffer returns an empty buffer for at least size bytes. Its capacity is not zeroed.
func (b *Batch) newBuffer(size int) []byte {
	if size < minPooledChunk || size > protocol.BodyChunk {
		return make([]byte, 0, size)
	}
	steps := (size + chunkStep - 1) / chunkStep
	buffer, ok := chunkPools[steps].Get().(*[]byte)
	if !ok {
		buffer = new(make([]byte, 0, steps*chunkStep))
		if size >= minPrefault {
			prefault((*buffer)[:size])
		}
	}
	b.pooled = append(b.pooled, buffer)
	return *buffer
}

// recycle makes the batch's buffers available for reuse. No reference to its messages may remain.
func (b *Batch) recycle() {
	for _, buffer := range b.pooled {
		chunkPools[cap(*buffer)/chunkStep].Put(buffer)
	}
	b.chunks, b.pooled = nil, nil
}
