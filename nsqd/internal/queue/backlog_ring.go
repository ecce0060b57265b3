package queue

import (
	"math/bits"
	"slices"
)

// A ring is an in-memory FIFO queue of messages. Its buffer grows and shrinks with the number of
// chunks that it holds. The zero value is empty.
//
// Invariant: count and bytes are the sums over the chunks.
type ring struct {
	buf    []chunk // its length is a power of two, or 0
	head   int     // index of the first chunk
	chunks int
	count  int   // of messages
	bytes  int64 // of the messages, in the disk queue format

	// Apart from the first chunk, at most this many chunks at each end are out of order; see sortByAge.
	unsortedHead, unsortedTail int
}

const minRing = 16

func (r *ring) len() int { return r.count }

// at returns the chunk that has i others before it.
func (r *ring) at(i int) *chunk { return &r.buf[(r.head+i)&(len(r.buf)-1)] }

// push appends a chunk, which must hold at least one message.
func (r *ring) push(ck chunk) {
	r.count += ck.count
	r.bytes += int64(ck.size())
	if r.chunks > 0 && r.buf[(r.head+r.chunks-1)&(len(r.buf)-1)].join(&ck) {
		return
	}
	if r.chunks == len(r.buf) {
		r.resize(max(minRing, 2*len(r.buf)))
	}
	r.buf[(r.head+r.chunks)&(len(r.buf)-1)] = ck
	r.chunks++
	r.unsortedTail++
}

func (r *ring) pushAll(batch []chunk) {
	for _, p := range batch {
		r.push(p)
	}
}

// insert queues messages after the first n.
func (r *ring) insert(n int, messages []*Message) {
	ahead := r.popSome(n)
	if need := r.chunks + len(ahead) + len(messages); need > len(r.buf) {
		r.resize(max(minRing, 1<<bits.Len(uint(need-1))))
	}
	if len(messages) > 0 || n > 0 {
		r.unsortedHead += len(ahead) + len(messages) + 1 // the former first chunk may be partly consumed
	}
	prepend := func(ck chunk) {
		r.head = (r.head - 1) & (len(r.buf) - 1)
		r.buf[r.head] = ck
		r.chunks++
		r.count += ck.count
		r.bytes += int64(ck.size())
	}
	for _, m := range slices.Backward(messages) {
		prepend(chunk{count: 1, single: m})
	}
	for _, p := range slices.Backward(ahead) {
		prepend(p)
	}
}

// popLast removes up to n messages from the tail and returns them in order.
func (r *ring) popLast(n int) (batch []chunk) {
	for n > 0 && r.count > 0 {
		last := &r.buf[(r.head+r.chunks-1)&(len(r.buf)-1)]
		p := *last
		if p.count > n {
			*last, p = p.cut(p.count - n)
		} else {
			*last = chunk{}
			r.chunks--
			r.shrink()
		}
		r.count -= p.count
		r.bytes -= int64(p.size())
		n -= p.count
		batch = append(batch, p)
	}
	slices.Reverse(batch)
	return batch
}

// pop removes and returns the first message, or nil if the ring is empty.
func (r *ring) pop() *Message {
	if r.count == 0 {
		return nil
	}
	p := &r.buf[r.head]
	m := p.single
	if m == nil {
		m = newMessage()
		p.frames = m.unpack(p.frames)
		m.ownsBody = m.frameSize() > maxPackedFrame
	}
	r.count--
	r.bytes -= m.frameSize()
	p.count--
	if p.count == 0 {
		r.drop()
	}
	return m
}

// countWithin returns how many of the first n messages fit in size bytes. The first message always fits.
func (r *ring) countWithin(n int, size int64) (count int) {
	n = min(n, r.count)
	if r.bytes <= size {
		return n
	}
	for i := 0; count < n; i++ {
		p := r.at(i)
		if whole := int64(p.size()); whole <= size {
			count, size = count+p.count, size-whole
			continue
		}
		for rest := p.frames; count < n && len(rest) > 0 && int64(frameSize(rest)) <= size; count++ {
			size -= int64(frameSize(rest))
			rest = rest[frameSize(rest):]
		}
		break
	}
	return min(n, max(count, 1))
}

// popSome removes and returns up to n messages from the head.
func (r *ring) popSome(n int) (batch []chunk) {
	for n > 0 && r.count > 0 {
		p := r.buf[r.head]
		if p.count > n {
			p, r.buf[r.head] = p.cut(n)
			r.count -= n
			r.bytes -= int64(p.size())
			return append(batch, p)
		}
		r.count -= p.count
		r.bytes -= int64(p.size())
		n -= p.count
		r.drop()
		batch = append(batch, p)
	}
	return batch
}

// drop removes the first chunk.
func (r *ring) drop() {
	r.buf[r.head] = chunk{}
	r.head = (r.head + 1) & (len(r.buf) - 1)
	r.chunks--
	r.shrink()
}

// shrink frees most of a buffer that is nearly empty.
func (r *ring) shrink() {
	if len(r.buf) > minRing && r.chunks <= len(r.buf)/8 {
		r.resize(len(r.buf) / 4)
	}
}

// take removes and returns all messages, in order.
func (r *ring) take() []chunk {
	batch := r.all()
	*r = ring{}
	return batch
}

// all returns all messages in order, without removing them.
func (r *ring) all() []chunk {
	batch := make([]chunk, r.chunks)
	n := copy(batch, r.buf[r.head:min(len(r.buf), r.head+r.chunks)])
	copy(batch[n:], r.buf)
	return batch
}

// first returns up to n messages from the head, without removing them.
func (r *ring) first(n int) []*Message {
	some, _ := split(r.all(), n)
	messages := make([]*Message, 0, min(n, r.count))
	for _, p := range some {
		messages = append(messages, p.unpacked()...)
	}
	return messages
}

func (r *ring) resize(size int) {
	buf := make([]chunk, size)
	copy(buf, r.all())
	r.buf, r.head = buf, 0
}

// clear empties the ring.
func (r *ring) clear() { *r = ring{} }
