package nsqd

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"
	"time"
)

// frameHeader is the number of bytes before a body in a disk queue or a parcel.
const frameHeader = 4 + headerSize

// A parcel holds messages that are queued or about to be queued. Messages that were never delivered
// are packed in the disk queue format, which costs 30 bytes each and lets all channels share them.
// Packed bytes are immutable.
type parcel struct {
	count  int      // number of messages
	frames []byte   // the packed messages
	single *Message // set instead of frames: one message, which belongs to one topic or channel
}

// singles returns one parcel for each message.
func singles(messages []*Message) []parcel {
	batch := make([]parcel, len(messages))
	for i, m := range messages {
		batch[i] = parcel{count: 1, single: m}
	}
	return batch
}

// countOf returns how many messages the parcels hold.
func countOf(batch []parcel) (n int) {
	for i := range batch {
		n += batch[i].count
	}
	return n
}

// split divides the batch after its first n messages.
func split(batch []parcel, n int) (first, rest []parcel) {
	for i, p := range batch {
		if n < p.count {
			head, tail := p.cut(n)
			first, rest = batch[:i:i], batch[i:]
			if n > 0 {
				first, rest = append(first, head), slices.Concat([]parcel{tail}, batch[i+1:])
			}
			return first, rest
		}
		n -= p.count
	}
	return batch, nil
}

// cut divides the parcel after its first n messages. n must be less than p.count.
func (p parcel) cut(n int) (head, tail parcel) {
	at := 0
	for range n {
		at += frameSize(p.frames[at:])
	}
	return parcel{count: n, frames: p.frames[:at:at]}, parcel{count: p.count - n, frames: p.frames[at:]}
}

// frameSize returns the size of the first frame, including its header.
func frameSize(frames []byte) int { return 4 + int(binary.BigEndian.Uint32(frames)) }

// unpack decodes the first frame into m and returns the remaining frames.
func (m *Message) unpack(frames []byte) (rest []byte) {
	n := frameSize(frames)
	m.decode(frames[4:n]) // cannot fail, because this process packed the frame
	return frames[n:]
}

// appendTo appends the parcel to b in the disk queue format.
func (p *parcel) appendTo(b []byte) []byte {
	if p.single != nil {
		return p.single.appendFrame(b)
	}
	return append(b, p.frames...)
}

// stored reports whether the parcel's messages have a record on disk.
func (p *parcel) stored() bool { return p.single != nil && p.single.stored() }

// size returns the number of bytes that appendTo appends.
func (p *parcel) size() int {
	if p.single != nil {
		return frameHeader + len(p.single.Body)
	}
	return len(p.frames)
}

// unpacked returns the parcel's messages. It creates a new Message for each packed one.
func (p parcel) unpacked() []*Message {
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

// holds reports whether the parcel contains any of the IDs in w.
func (p parcel) holds(w wanted) bool {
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

// copiesFor returns the batch for one more channel. Packed messages are shared, and the others are
// copied.
func copiesFor(batch []parcel) []parcel {
	if !slices.ContainsFunc(batch, func(p parcel) bool { return p.single != nil }) {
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

// A shipment is the batch of one publish. Its bodies are packed as they arrive. The zero value is
// empty.
type shipment struct {
	parcels []parcel
	count   int
	size    int64 // total bytes of the bodies
}

// room appends a message and returns the n bytes into which the caller copies its body. others is
// the number of similar messages expected to follow; space for them is allocated too, up to
// bodyChunk.
func (s *shipment) room(n, others int) []byte {
	need := frameHeader + n
	last := len(s.parcels) - 1
	if last < 0 || cap(s.parcels[last].frames)-len(s.parcels[last].frames) < need {
		size := need
		if need <= bodyChunk/8 { // larger ones would leave much of a chunk empty
			size = min(need*(1+others), bodyChunk)
		}
		s.parcels = append(s.parcels, parcel{frames: make([]byte, 0, size)})
		last++
	}
	p := &s.parcels[last]
	at := len(p.frames)
	p.frames = p.frames[:at+need]
	binary.BigEndian.PutUint32(p.frames[at:], uint32(headerSize+n))
	p.count++
	s.count++
	s.size += int64(n)
	return p.frames[at+frameHeader:]
}

// read appends a message with a body of n bytes from r. For others, see room.
func (s *shipment) read(r *bufio.Reader, n, others int) error {
	if frameHeader+n <= bodyChunk {
		_, err := io.ReadFull(r, s.room(n, others))
		return err
	}
	frame, err := readBehind(r, frameHeader, n)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(frame, uint32(headerSize+n))
	s.parcels = append(s.parcels, parcel{count: 1, frames: frame})
	s.count++
	s.size += int64(n)
	return nil
}

// stamp assigns the messages their IDs and their publish time.
func (s *shipment) stamp(g *ids, now time.Time) {
	number, timestamp := g.take(now, s.count), uint64(now.UnixNano())
	for _, p := range s.parcels {
		for rest := p.frames; len(rest) > 0; rest = rest[frameSize(rest):] {
			binary.BigEndian.PutUint64(rest[4:], timestamp)
			id := g.id(number)
			copy(rest[frameHeader-len(id):], id[:])
			number++
		}
	}
}

// deferred returns one parcel for each message, deferred until the given time in Unix nanoseconds.
func (s *shipment) deferred(until int64) []parcel {
	batch := make([]parcel, 0, s.count)
	for _, p := range s.parcels {
		for _, m := range p.unpacked() {
			m.notBefore = until
			m.ownsBody = p.count == 1 && len(p.frames) == cap(p.frames)
			m.moveOut() // before the fan-out, so that all channels share one copy
			batch = append(batch, parcel{count: 1, single: m})
		}
	}
	return batch
}
