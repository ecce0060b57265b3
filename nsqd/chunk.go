package nsqd

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"
	"time"
)

// frameHeader is the number of bytes before a body in a disk queue or a chunk.
const frameHeader = 4 + headerSize

// A chunk holds messages that are queued or about to be queued. Messages that were never delivered
// are packed in the disk queue format, which costs 30 bytes each and lets all channels share them.
// Packed bytes are immutable.
type chunk struct {
	count  int      // number of messages
	frames []byte   // the packed messages
	single *Message // set instead of frames: one message, which belongs to one topic or channel
}

// singles returns one chunk for each message.
func singles(messages []*Message) []chunk {
	batch := make([]chunk, len(messages))
	for i, m := range messages {
		batch[i] = chunk{count: 1, single: m}
	}
	return batch
}

// countOf returns how many messages the chunks hold.
func countOf(batch []chunk) (n int) {
	for i := range batch {
		n += batch[i].count
	}
	return n
}

// split divides the batch after its first n messages.
func split(batch []chunk, n int) (first, rest []chunk) {
	for i, p := range batch {
		if n < p.count {
			head, tail := p.cut(n)
			first, rest = batch[:i:i], batch[i:]
			if n > 0 {
				first, rest = append(first, head), slices.Concat([]chunk{tail}, batch[i+1:])
			}
			return first, rest
		}
		n -= p.count
	}
	return batch, nil
}

// cut divides the chunk after its first n messages. n must be less than p.count.
func (p chunk) cut(n int) (head, tail chunk) {
	at := 0
	for range n {
		at += frameSize(p.frames[at:])
	}
	return chunk{count: n, frames: p.frames[:at:at]}, chunk{count: p.count - n, frames: p.frames[at:]}
}

// frameSize returns the size of the first frame, including its header.
func frameSize(frames []byte) int { return 4 + int(binary.BigEndian.Uint32(frames)) }

// unpack decodes the first frame into m and returns the remaining frames.
func (m *Message) unpack(frames []byte) (rest []byte) {
	n := frameSize(frames)
	m.decode(frames[4:n]) // cannot fail, because this process packed the frame
	return frames[n:]
}

// appendTo appends the chunk to b in the disk queue format.
func (p *chunk) appendTo(b []byte) []byte {
	if p.single != nil {
		return p.single.appendFrame(b)
	}
	return append(b, p.frames...)
}

// stored reports whether the chunk's messages have a record on disk.
func (p *chunk) stored() bool { return p.single != nil && p.single.stored() }

// size returns the number of bytes that appendTo appends.
func (p *chunk) size() int {
	if p.single != nil {
		return frameHeader + len(p.single.Body)
	}
	return len(p.frames)
}

// unpacked returns the chunk's messages. It creates a new Message for each packed one.
func (p chunk) unpacked() []*Message {
	if p.single != nil {
		return []*Message{p.single}
	}
	messages, rest := make([]*Message, p.count), p.frames
	for i := range messages {
		messages[i] = newMessage()
		rest = messages[i].unpack(rest)
	}
	return messages
}

// holds reports whether the chunk contains any of the IDs in w.
func (p chunk) holds(w idSelection) bool {
	if p.single != nil {
		_, ok := w[p.single.ID]
		return ok
	}
	for rest := p.frames; len(rest) > 0; rest = rest[frameSize(rest):] {
		if _, ok := w[MessageID(rest[frameHeader-len(MessageID{}):])]; ok {
			return true
		}
	}
	return false
}

// cloneForChannel returns the batch for one more channel. Packed messages are shared, and the
// others are copied.
func cloneForChannel(batch []chunk) []chunk {
	if !slices.ContainsFunc(batch, func(p chunk) bool { return p.single != nil }) {
		return batch
	}
	batch = slices.Clone(batch)
	for i := range batch {
		if m := batch[i].single; m != nil {
			one := *m
			batch[i].single = &one
		}
	}
	return batch
}

// A publishBatch is the batch of one publish. Its bodies are packed as they arrive. The zero value is
// empty.
type publishBatch struct {
	chunks []chunk
	count  int
	size   int64     // total bytes of the bodies
	pooled []*[]byte // see newBuffer
}

// reserve appends a message and returns the n bytes into which the caller copies its body. others is
// the number of similar messages expected to follow; space for them is allocated too, up to
// bodyChunk.
func (s *publishBatch) reserve(n, others int) []byte {
	need := frameHeader + n
	last := len(s.chunks) - 1
	if last < 0 || cap(s.chunks[last].frames)-len(s.chunks[last].frames) < need {
		size := need
		if need <= bodyChunk/8 { // larger ones would leave much of a chunk empty
			size = min(need*(1+others), bodyChunk)
		}
		s.chunks = append(s.chunks, chunk{frames: s.newBuffer(size)})
		last++
	}
	p := &s.chunks[last]
	at := len(p.frames)
	p.frames = p.frames[:at+need]
	clear(p.frames[at : at+frameHeader])
	binary.BigEndian.PutUint32(p.frames[at:], uint32(headerSize+n))
	p.count++
	s.count++
	s.size += int64(n)
	return p.frames[at+frameHeader:]
}

// read appends a message with a body of n bytes from r. For others, see reserve.
func (s *publishBatch) read(r *bufio.Reader, n, others int) error {
	if frameHeader+n <= bodyChunk {
		_, err := io.ReadFull(r, s.reserve(n, others))
		return err
	}
	frame, err := readWithHeader(r, frameHeader, n)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(frame, uint32(headerSize+n))
	s.chunks = append(s.chunks, chunk{count: 1, frames: frame})
	s.count++
	s.size += int64(n)
	return nil
}

// assignIDs assigns the messages their publish time, and the IDs that g reserved from number on.
func (s *publishBatch) assignIDs(g *idGenerator, number uint64, now time.Time) {
	timestamp := uint64(now.UnixNano())
	for _, p := range s.chunks {
		for rest := p.frames; len(rest) > 0; rest = rest[frameSize(rest):] {
			binary.BigEndian.PutUint64(rest[4:], timestamp)
			id := g.id(number)
			copy(rest[frameHeader-len(id):], id[:])
			number++
		}
	}
}

// deferred returns one chunk for each message, deferred until the given time in Unix nanoseconds.
func (s *publishBatch) deferred(until int64) []chunk {
	batch := make([]chunk, 0, s.count)
	for _, p := range s.chunks {
		for _, m := range p.unpacked() {
			m.notBefore = until
			m.ownsBody = p.count == 1 && len(p.frames) == cap(p.frames)
			m.detachBody() // before the fan-out, so that all channels share one copy
			batch = append(batch, chunk{count: 1, single: m})
		}
	}
	return batch
}
