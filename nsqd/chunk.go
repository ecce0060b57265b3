package nsqd

import (
	"sync/atomic"
	"weak"
)

// packAfter is the number of parcels in a channel's memory queue above which singly published
// messages are packed into chunks too.
const packAfter = 64

// A chunk is a buffer shared by singly published messages.
type chunk struct {
	used  int
	bytes [16<<10 - 8]byte
}

// A packer stores singly published messages contiguously while a channel has a backlog. Otherwise
// each message needs its own parcel in every channel, which is larger than the message header. The
// zero value is ready to use.
type packer struct {
	crowded atomic.Bool // a channel has more than packAfter parcels

	// Guarded by the topic's mutex. The pointer is weak, so that only its messages keep a chunk
	// alive.
	chunk weak.Pointer[chunk]
}

// gather copies a single small message into the current chunk, directly after the previous one. It
// does nothing unless a channel is crowded. The topic's mutex is held.
func (k *packer) gather(s *shipment) {
	if s.count != 1 || !k.crowded.Load() || len(s.parcels[0].frames) > len(chunk{}.bytes)/8 {
		return
	}
	frame := s.parcels[0].frames
	c := k.chunk.Value()
	if c == nil || len(c.bytes)-c.used < len(frame) {
		k.crowded.Store(false) // a channel that is still crowded sets it again
		c = new(chunk)
		k.chunk = weak.Make(c)
	}
	from := c.used
	c.used += copy(c.bytes[from:], frame)
	s.parcels[0].frames = c.bytes[from:c.used]
}

// join extends p by next if their messages are adjacent in memory, and reports whether it did.
func (p *parcel) join(next *parcel) bool {
	n := len(p.frames)
	if n == 0 || len(next.frames) == 0 || cap(p.frames) == n || &p.frames[:n+1][n] != &next.frames[0] {
		return false
	}
	p.frames = p.frames[:n+len(next.frames)]
	p.count += next.count
	return true
}
