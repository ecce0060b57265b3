package copies

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// An ID is that of a message.
type ID [16]byte

// idOffset is where an id stands in a frame: behind the size, the time and the attempts.
const idOffset = 4 + 8 + 2

// frameHeader is what stands before the body in a frame.
const frameHeader = idOffset + len(ID{})

// A Batch are messages that came into some queues together.
type Batch struct {
	Queues []string
	Frames [][]byte // as queues on disk hold them, each part with some in whole
	Count  int      // of messages
	Until  int64    // not to be delivered before, in ns since 1970; 0: at once
}

// The kinds of records. The numbers are on the wire: none gets another meaning.
const (
	recordPut      = 1 // messages came into queues
	recordFinished = 2 // messages of a queue are finished
	recordReturned = 3 // a message came back to a queue, with its attempts
	recordEmptied  = 4 // a queue has nothing any more
	recordDeleted  = 5 // a queue is gone
	recordBegin    = 6 // all that is unfinished follows
	recordEnd      = 7 // that was all of it
	recordLeft     = 8 // the owner ends in good order
)

// The kinds of extensions. Earlier replicas reject unknown records, so an extension is encoded
// as the deletion of the queue "", which they ignore. Unknown extensions are ignored too.
const (
	extensionPosition = 1 // the stream has reached a position, see package lineage
	extensionHistory  = 2 // the spans that this resend accounts for
	extensionCreated  = 3 // a channel exists
)

func appendExtension(b []byte, kind byte, body []byte) []byte {
	return appendNamed(b, recordDeleted, "", append([]byte{kind}, body...)...)
}

// beginRecord appends what stands before a record of n bytes.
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

// appendBegin also names the queues that there are: the keeper drops what it has of others. Older
// keepers do not look at that.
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

// errRecord is the end of a command that holds no whole records.
var errRecord = errors.New("a replication record is truncated or corrupt")

// A reader takes records apart. After the first that is too short all are empty, and bad.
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

// next returns the kind of the next record, and a reader of what is in it.
func (r *reader) next() (kind byte, in reader) {
	kind = byte(r.number(1))
	return kind, reader{rest: r.take(int(r.number(4)))}
}

// put reads a Batch of one part, and the ids of its messages.
func (r *reader) put() (put Batch, ids []ID) {
	for range r.number(2) {
		if r.bad {
			break
		}
		put.Queues = append(put.Queues, r.name())
	}
	put.Until, put.Count = int64(r.number(8)), int(r.number(4))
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
		ids, rest = append(ids, ID(rest[idOffset:])), rest[size:]
	}
	r.bad = r.bad || len(ids) != put.Count || len(ids) == 0
	return put, ids
}

// ids reads ids to the end.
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
