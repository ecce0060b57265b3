package queue

import (
	"sync/atomic"
	"weak"
)

// packAfter is the number of chunks in a channel's memory queue above which singly published
// messages are packed into shared buffers too.
const packAfter = 64

// A packBuffer is a buffer shared by singly published messages.
type packBuffer struct {
	used  int
	bytes [16<<10 - 8]byte
}

// A packer stores singly published messages contiguously while a channel has a backlog. Otherwise
// each message needs its own chunk in every channel, which is larger than the message header. The
// zero value is ready to use.
type packer struct {
	backlogged atomic.Bool // a channel has more than packAfter chunks

	// Guarded by the topic's mutex. The pointer is weak, so that only its messages keep a buffer
	// alive.
	buffer weak.Pointer[packBuffer]
}

// packLocked copies a single small message into the current buffer, directly after the previous one. It
// does nothing unless a channel is backlogged. The topic's mutex is held.
func (p *packer) packLocked(b *Batch) {
	if b.count != 1 || !p.backlogged.Load() || len(b.chunks[0].frames) > len(packBuffer{}.bytes)/8 {
		return
	}
	frame := b.chunks[0].frames
	c := p.buffer.Value()
	if c == nil || len(c.bytes)-c.used < len(frame) {
		p.backlogged.Store(false) // a channel that is still backlogged sets it again
		c = new(packBuffer)
		p.buffer = weak.Make(c)
	}
	from := c.used
	c.used += copy(c.bytes[from:], frame)
	b.chunks[0].frames = c.bytes[from:c.used]
}

// join extends ck by next if their messages are adjacent in memory, and reports whether it did.
func (ck *chunk) join(next *chunk) bool {
	n := len(ck.frames)
	if n == 0 || len(next.frames) == 0 || cap(ck.frames) == n || &ck.frames[:n+1][n] != &next.frames[0] {
		return false
	}
	ck.frames = ck.frames[:n+len(next.frames)]
	ck.count += next.count
	return true
}
