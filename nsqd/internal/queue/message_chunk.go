package queue

import (
	"encoding/binary"
	"slices"

	"nsqraft/nsqd/internal/queue/internal/deferral"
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

// firstID returns the ID of the chunk's first message.
func (ck *chunk) firstID() MessageID {
	if ck.single != nil {
		return ck.single.ID
	}
	return MessageID(ck.frames[frameHeader-len(MessageID{}):])
}

// cut divides the chunk after its first n messages. n must be less than ck.count.
func (ck chunk) cut(n int) (head, tail chunk) {
	at := 0
	for range n {
		at += frameSize(ck.frames[at:])
	}
	return chunk{count: n, frames: ck.frames[:at:at]}, chunk{count: ck.count - n, frames: ck.frames[at:]}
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
func (ck *chunk) appendTo(b []byte) []byte {
	if ck.single != nil {
		return ck.single.appendFrame(b)
	}
	return append(b, ck.frames...)
}

// stored reports whether the chunk's messages have a record on disk.
func (ck *chunk) stored() bool { return ck.single != nil && ck.single.stored() }

// size returns the number of bytes that appendTo appends.
func (ck *chunk) size() int {
	if ck.single != nil {
		return frameHeader + len(ck.single.Body)
	}
	return len(ck.frames)
}

// unpacked returns the chunk's messages. It creates a new Message for each packed one.
func (ck chunk) unpacked() []*Message {
	if ck.single != nil {
		return []*Message{ck.single}
	}
	messages := make([]*Message, ck.count)
	rest := ck.frames
	for i := range messages {
		messages[i] = newMessage()
		rest = messages[i].unpack(rest)
	}
	return messages
}

// holds reports whether the chunk contains a selected message.
func (ck chunk) holds(selected func(MessageID) bool) bool {
	if ck.single != nil {
		return selected(ck.single.ID)
	}
	for rest := ck.frames; len(rest) > 0; rest = rest[frameSize(rest):] {
		if selected(MessageID(rest[frameHeader-len(MessageID{}):])) {
			return true
		}
	}
	return false
}

// partition divides a batch into the selected messages and the others.
func partition(batch []chunk, selected func(MessageID) bool) (found []*Message, rest []chunk) {
	for _, p := range batch {
		if !p.holds(selected) {
			rest = append(rest, p)
			continue
		}
		for _, m := range p.unpacked() {
			if selected(m.ID) {
				found = append(found, m)
			} else {
				rest = append(rest, chunk{count: 1, single: m})
			}
		}
	}
	return found, rest
}

// cloneForChannel returns the batch for one more channel. Packed messages are shared, and the
// others are copied.
func cloneForChannel(batch []chunk) []chunk {
	if !slices.ContainsFunc(batch, func(ck chunk) bool { return ck.single != nil }) {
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

// diskSize returns the bytes that the message needs on disk. It includes a deadline record,
// because a consumer can defer any message.
func (m *Message) diskSize() int64 { return int64(frameHeader + len(m.Body) + deferral.EntrySize) }

// diskSize returns the sum of Message.diskSize over the chunk.
func (ck *chunk) diskSize() int64 { return int64(ck.size() + ck.count*deferral.EntrySize) }

// diskSize returns the sum of Message.diskSize over the batch.
func diskSize(batch []chunk) (n int64) {
	for i := range batch {
		n += batch[i].diskSize()
	}
	return n
}

// volatileSize is diskSize for the memory-only messages of the batch.
func volatileSize(batch []chunk) (n int64) {
	for i := range batch {
		if !batch[i].stored() {
			n += batch[i].diskSize()
		}
	}
	return n
}

// eachMessage calls visit with each message of the batch. The message is valid during the call.
func eachMessage(batch []chunk, visit func(*Message)) {
	var packed Message
	for _, p := range batch {
		if p.single != nil {
			visit(p.single)
		}
		for rest := p.frames; len(rest) > 0; {
			rest = packed.unpack(rest)
			visit(&packed)
		}
	}
}
