package nsqd

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"
	"time"
)

// frameHeader is what stands before a body in a queue on disk, and in a parcel.
const frameHeader = 4 + headerSize

// A parcel holds messages that wait, or are on their way there. Those that nobody has had
// yet are packed, as a queue on disk holds them: that costs 30 bytes for each, and all
// channels share them. What is packed never changes.
type parcel struct {
	count  int      // of messages
	frames []byte   // packed
	single *Message // else the only one, which belongs to one topic or channel
}

// singles makes a parcel of each message.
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

// split takes the parcels apart behind n messages.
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

// cut takes the parcel apart behind n messages, fewer than it holds.
func (p parcel) cut(n int) (head, tail parcel) {
	at := 0
	for range n {
		at += frameSize(p.frames[at:])
	}
	return parcel{count: n, frames: p.frames[:at:at]}, parcel{count: p.count - n, frames: p.frames[at:]}
}

// frameSize returns the size of the first of the frames, its header included.
func frameSize(frames []byte) int { return 4 + int(binary.BigEndian.Uint32(frames)) }

// unpack makes m the first of the messages in frames, and returns the others.
func (m *Message) unpack(frames []byte) (rest []byte) {
	n := frameSize(frames)
	m.decode(frames[4:n]) // packed here
	return frames[n:]
}

// appendTo appends the parcel as a queue on disk holds it.
func (p *parcel) appendTo(b []byte) []byte {
	if p.single != nil {
		return p.single.appendFrame(b)
	}
	return append(b, p.frames...)
}

// stored reports whether the parcel's messages have a record on disk.
func (p *parcel) stored() bool { return p.single != nil && p.single.stored() }

// size returns how long what appendTo appends is.
func (p *parcel) size() int {
	if p.single != nil {
		return frameHeader + len(p.single.Body)
	}
	return len(p.frames)
}

// unpacked returns the messages of the parcel; those that were packed are new.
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

// holds reports whether any of the messages is wanted.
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

// copiesFor returns the parcels for one more channel, which shares what is packed.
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

// A shipment is what one publish brings: bodies that become messages, packed from the
// start. Its zero value is empty.
type shipment struct {
	parcels []parcel
	count   int
	size    int64 // of the bodies
}

// room returns where the next body goes, of n bytes. After it come others, of about the same
// size, for which memory is made too, up to bodyChunk.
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

// read reads the next body, of n bytes, from r; for others see room.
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

// stamp gives the messages their ids and the time of their publish.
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

// deferred returns the messages as parcels of their own, not to be delivered before until,
// in ns since 1970.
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
