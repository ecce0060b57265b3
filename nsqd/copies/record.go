package copies

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// An ID is a message ID.
type ID [16]byte

// idOffset is the offset of the ID in a frame, after the size, the timestamp and the attempts.
const idOffset = 4 + 8 + 2

// frameHeader is the number of bytes before the body in a frame.
const frameHeader = idOffset + len(ID{})

// A Batch holds messages that were added to one or more queues together.
type Batch struct {
	Queues []string
	Frames [][]byte // in the disk queue format; each element holds whole frames
	Count  int      // number of messages
	Until  int64    // deferral deadline, in Unix nanoseconds; 0 if not deferred
}

// The record types. Their numbers are part of the protocol and must never be reused.
const (
	recordPut      = 1 // messages were added to queues
	recordFinished = 2 // messages of a queue are finished
	recordReturned = 3 // a message was requeued; carries its attempts
	recordEmptied  = 4 // a queue was emptied
	recordDeleted  = 5 // a queue was deleted
	recordBegin    = 6 // start of a resend
	recordEnd      = 7 // end of a resend
	recordLeft     = 8 // the primary is shutting down gracefully
)

// extensionCreated is the kind of extension that announces a channel. Earlier replicas reject
// unknown records, so an extension is encoded as the deletion of the queue "", which they ignore.
// Other extensions are ignored too. The kinds 1 and 2 must not be reused.
const extensionCreated = 3

// beginRecord appends the header of a record whose content has n bytes.
func beginRecord(b []byte, kind byte, n int) []byte {
	return binary.BigEndian.AppendUint32(append(b, kind), uint32(n))
}

func appendName(b []byte, name string) []byte { return append(append(b, byte(len(name))), name...) }

func appendPut(b []byte, put Batch) []byte {
	size := 2 + 8 + 4
	for _, q := range put.Queues {
		size += 1 + len(q)
	}
	for _, f := range put.Frames {
		size += len(f)
	}
	b = beginRecord(b, recordPut, size)
	b = binary.BigEndian.AppendUint16(b, uint16(len(put.Queues)))
	for _, q := range put.Queues {
		b = appendName(b, q)
	}
	b = binary.BigEndian.AppendUint64(b, uint64(put.Until))
	b = binary.BigEndian.AppendUint32(b, uint32(put.Count))
	for _, f := range put.Frames {
		b = append(b, f...)
	}
	return b
}

func appendNamed(b []byte, kind byte, queue string, rest ...byte) []byte {
	b = beginRecord(b, kind, 1+len(queue)+len(rest))
	return append(appendName(b, queue), rest...)
}

// appendBegin appends a recordBegin. It lists the existing queues, so that the replica can drop its
// copies of other queues. Older replicas ignore the list.
func appendBegin(b []byte, owner string, takeoverAfter time.Duration, queues []string) []byte {
	rest := binary.BigEndian.AppendUint64(nil, uint64(takeoverAfter))
	for _, q := range queues {
		rest = appendName(rest, q)
	}
	return appendNamed(b, recordBegin, owner, rest...)
}

func appendReturned(b []byte, queue string, id ID, attempts uint16, until int64) []byte {
	rest := binary.BigEndian.AppendUint16(id[:], attempts)
	return appendNamed(b, recordReturned, queue, binary.BigEndian.AppendUint64(rest, uint64(until))...)
}

// errRecord is returned for a command that does not consist of complete records.
var errRecord = errors.New("a replication record is truncated or corrupt")

// A reader decodes records. After a read past the end, bad is set and all further reads return
// nothing.
type reader struct {
	rest []byte
	bad  bool
}

func (r *reader) take(n int) []byte {
	if r.bad || n < 0 || n > len(r.rest) {
		r.bad = true
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) number(bytes int) (n uint64) {
	for _, b := range r.take(bytes) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (r *reader) name() string { return string(r.take(int(r.number(1)))) }

// next returns the type of the next record and a reader for its content.
func (r *reader) next() (kind byte, in reader) {
	kind = byte(r.number(1))
	return kind, reader{rest: r.take(int(r.number(4)))}
}

// put decodes a recordPut into a Batch with one element in Frames, and returns the IDs of its
// messages.
func (r *reader) put() (put Batch, ids []ID) {
	for range r.number(2) {
		if r.bad {
			break
		}
		put.Queues = append(put.Queues, r.name())
	}
	put.Until = int64(r.number(8))
	put.Count = int(r.number(4))
	put.Frames = [][]byte{r.rest}

	ids = make([]ID, 0, min(put.Count, len(r.rest)/frameHeader))
	for rest := r.rest; len(rest) > 0; {
		if len(rest) <= frameHeader {
			r.bad = true
			break
		}
		size := 4 + int(binary.BigEndian.Uint32(rest))
		if size <= frameHeader || size > len(rest) {
			r.bad = true
			break
		}
		ids = append(ids, ID(rest[idOffset:]))
		rest = rest[size:]
	}
	r.bad = r.bad || len(ids) != put.Count || len(ids) == 0
	return put, ids
}

// ids decodes the remaining bytes as IDs.
func (r *reader) ids() (ids []ID) {
	for !r.bad && len(r.rest) > 0 {
		if b := r.take(len(ID{})); b != nil {
			ids = append(ids, ID(b))
		}
	}
	return ids
}

func unknownRecord(kind byte) error {
	return fmt.Errorf("unknown replication record type %d: the primary runs a later version", kind)
}
