package queue

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"sync"
	"time"

	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// maxPackedFrame is the size in bytes of the largest frame for which a chunk with room for others is allocated.
// Larger ones would leave much of it empty.
const maxPackedFrame = protocol.BodyChunk / 8

// A Batch is the batch of one publish. Its bodies are packed as they arrive. The zero value is
// empty.
type Batch struct {
	chunks []chunk
	count  int
	size   int64     // total bytes of the bodies
	pooled []*[]byte // see newBuffer

	storedIn []*Channel // the channels that stored the messages in a failed first attempt
}

// Len returns the number of messages.
func (b *Batch) Len() int { return b.count }

// Size returns the total size of the bodies in bytes.
func (b *Batch) Size() int64 { return b.size }

// Reserve appends a message and returns the n bytes into which the caller copies its body. others is
// the number of similar messages expected to follow; space for them is allocated too, up to
// protocol.BodyChunk.
func (b *Batch) Reserve(n, others int) []byte {
	need := frameHeader + n
	last := len(b.chunks) - 1
	if last < 0 || cap(b.chunks[last].frames)-len(b.chunks[last].frames) < need {
		size := need
		if need <= maxPackedFrame {
			size = min(need*(1+others), protocol.BodyChunk)
		}
		b.chunks = append(b.chunks, chunk{frames: b.newBuffer(size)})
		last++
	}
	p := &b.chunks[last]
	at := len(p.frames)
	p.frames = p.frames[:at+need]
	clear(p.frames[at : at+frameHeader])
	binary.BigEndian.PutUint32(p.frames[at:], uint32(headerSize+n))
	p.count++
	b.count++
	b.size += int64(n)
	return p.frames[at+frameHeader:]
}

// Read appends a message with a body of n bytes from r. For others, see Reserve.
func (b *Batch) Read(r *bufio.Reader, n, others int) error {
	if frameHeader+n <= protocol.BodyChunk {
		_, err := io.ReadFull(r, b.Reserve(n, others))
		return err
	}
	frame, err := protocol.ReadWithHeader(r, frameHeader, n)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(frame, uint32(headerSize+n))
	b.chunks = append(b.chunks, chunk{count: 1, frames: frame})
	b.count++
	b.size += int64(n)
	return nil
}

// trim moves the chunks that leave much of their buffer empty to smaller ones. Reserve only estimates the size, and
// the budget of a message log does not count the unused capacity that it would retain.
func (b *Batch) trim() {
	for i, p := range b.chunks {
		if cap(p.frames)-len(p.frames) > len(p.frames)/4 {
			b.chunks[i].frames = bytes.Clone(p.frames)
		}
	}
}

// detach moves the messages to new buffers, so that they can get other IDs while a queue refers to the old ones.
func (b *Batch) detach() {
	b.chunks, b.pooled = slices.Clone(b.chunks), nil
	for i := range b.chunks {
		b.chunks[i].frames = bytes.Clone(b.chunks[i].frames)
	}
}

// assignIDs assigns the messages their publish time, and the IDs that g reserved from number on.
func (b *Batch) assignIDs(g *msgid.Generator, number uint64, now time.Time) {
	timestamp := uint64(now.UnixNano())
	for _, p := range b.chunks {
		for rest := p.frames; len(rest) > 0; rest = rest[frameSize(rest):] {
			binary.BigEndian.PutUint64(rest[4:], timestamp)
			id := g.ID(number)
			copy(rest[frameHeader-len(id):], id[:])
			number++
		}
	}
}

// deferred returns one chunk for each message, deferred until the given time in Unix nanoseconds.
func (b *Batch) deferred(until int64) []chunk {
	batch := make([]chunk, 0, b.count)
	for _, p := range b.chunks {
		for _, m := range p.unpacked() {
			m.notBefore = until
			m.ownsBody = p.count == 1 && len(p.frames) == cap(p.frames)
			m.detachBody() // before the fan-out, so that all channels share one copy
			batch = append(batch, chunk{count: 1, single: m})
		}
	}
	return batch
}

// maxIDBlock bounds the number of IDs that a topic reserves at a time.
const maxIDBlock = 1 << 16

// An idBlock holds the message IDs that a replicated topic has reserved. Its messages then have
// consecutive IDs, which replication stores and sends as ranges. The zero value is ready to use.
type idBlock struct {
	mu        sync.Mutex
	next, end uint64
	size      int // doubles with each block, so that an idle topic wastes few IDs
}

// takeIDs is msgid.Generator.Take for the topic's messages.
func (t *Topic) takeIDs(now time.Time, n int) uint64 {
	if t.backlog.replication.log == nil {
		return t.env.ids.Take(now, n)
	}
	b := &t.ids
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.end-b.next < uint64(n) {
		b.size = min(max(2*b.size, 16), maxIDBlock)
		b.next = t.env.ids.Take(now, max(b.size, n))
		b.end = b.next + uint64(max(b.size, n))
	}
	b.next += uint64(n)
	return b.next - uint64(n)
}
