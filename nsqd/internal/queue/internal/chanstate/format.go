package chanstate

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/varint"
)

// NAME.state.dat, format 1, has a header with big-endian integers:
//
//	1 byte   the format number
//	4 bytes  the length of the content; the file can be longer
//	4 bytes  the CRC-32C of the content
//
// The content has the fields of State as unsigned varints, in the order of their declaration. A list
// starts with its length. A position is a segment and an offset.
const (
	stateFormat     = 1
	stateHeaderSize = 9
)

// A State has the changes of a channel's messages that its disk queue does not show.
type State struct {
	Start  diskqueue.Position // of the first held record, if there are ranges
	Tail   diskqueue.Position // the queue was synced up to here
	Ranges []Range            // in queue order
	Unread []Unread
}

// Empty reports whether the state has no change.
func (s *State) Empty() bool { return len(s.Ranges)+len(s.Unread) == 0 }

// A Kind states what has happened to a record's message. The values are stored.
type Kind uint8

// The values of Kind.
const (
	Unchanged Kind = iota
	Finished
	Replaced // the message has another record
	Retried
)

// A Change is the change of a record's message. Only Retried has and stores the other fields.
type Change struct {
	Kind     Kind
	Attempts uint16
	Until    int64 // the deadline of a REQ in Unix nanoseconds, or 0
}

// A Range describes consecutive held records that have the same state.
type Range struct {
	At     diskqueue.Position
	count  int64
	digest uint64 // see extend
	Change
}

// Extend adds a record with the given Sum. The digest is FNV-1a over these sums, starting at 0.
func (r *Range) Extend(sum uint32) {
	r.count++
	r.digest = (r.digest ^ uint64(sum)) * 0x100000001b3
}

// A Span has the records that start at or after from, and before to.
type Span struct{ From, To diskqueue.Position }

// SpanAt returns the span of one record.
func SpanAt(at diskqueue.Position) Span {
	return Span{at, diskqueue.Position{Segment: at.Segment, Offset: at.Offset + 1}}
}

// An Unread describes an unread rewrite, which is somewhere in its span.
type Unread struct {
	Span
	Key     uint64 // see idset.Key
	BodySum uint32 // the CRC-32 (IEEE) of the body, or 0 if it is unknown
	Change
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum returns the CRC-32C of a record without its size prefix.
func Sum(record []byte) uint32 { return crc32.Checksum(record, castagnoli) }

func (s *State) encode() []byte {
	e := make(stateEncoder, stateHeaderSize)
	e.position(s.Start)
	e.position(s.Tail)
	e.number(uint64(len(s.Ranges)))
	for _, r := range s.Ranges {
		e.position(r.At)
		e.number(uint64(r.count))
		e.number(r.digest)
		e.state(r.Change)
	}
	e.number(uint64(len(s.Unread)))
	for _, u := range s.Unread {
		e.position(u.From)
		e.position(u.To)
		e.number(u.Key)
		e.number(uint64(u.BodySum))
		e.state(u.Change)
	}
	e[0] = stateFormat
	binary.BigEndian.PutUint32(e[1:], uint32(len(e)-stateHeaderSize))
	binary.BigEndian.PutUint32(e[5:], crc32.Checksum(e[stateHeaderSize:], castagnoli))
	return e
}

type stateEncoder []byte

func (e *stateEncoder) number(n uint64) { *e = binary.AppendUvarint(*e, n) }

func (e *stateEncoder) position(p diskqueue.Position) {
	e.number(uint64(p.Segment))
	e.number(uint64(p.Offset))
}

func (e *stateEncoder) state(s Change) {
	e.number(uint64(s.Kind))
	if s.Kind == Retried {
		e.number(uint64(s.Attempts))
		e.number(uint64(s.Until))
	}
}

var errStateDamaged = errors.New("the file is damaged")

// decodeState returns the content of a state file. The state is empty after an error.
func decodeState(file []byte) (State, error) {
	if len(file) < stateHeaderSize {
		return State{}, errStateDamaged
	}
	if file[0] != stateFormat {
		return State{}, fmt.Errorf("unknown format %d", file[0])
	}
	content := file[stateHeaderSize:]
	length := int64(binary.BigEndian.Uint32(file[1:]))
	if length > int64(len(content)) || crc32.Checksum(content[:length], castagnoli) != binary.BigEndian.Uint32(file[5:]) {
		return State{}, errStateDamaged
	}
	d := stateDecoder{varint.Reader{Rest: content[:length]}}
	s := State{Start: d.position(), Tail: d.position()}
	for n := d.number(32); n > 0 && !d.Invalid; n-- {
		s.Ranges = append(s.Ranges, Range{d.position(), int64(d.number(32)), d.number(64), d.state()})
	}
	for n := d.number(32); n > 0 && !d.Invalid; n-- {
		s.Unread = append(s.Unread, Unread{Span{d.position(), d.position()}, d.number(64), uint32(d.number(32)), d.state()})
	}
	if d.Invalid || len(d.Rest) > 0 {
		return State{}, errStateDamaged
	}
	return s, nil
}

type stateDecoder struct{ varint.Reader }

// number returns the next number, which must fit in the given number of bits.
func (d *stateDecoder) number(bits int) uint64 { return d.AtMost(1<<bits - 1) }

func (d *stateDecoder) position() diskqueue.Position {
	return diskqueue.Position{Segment: int64(d.number(62)), Offset: int64(d.number(62))}
}

func (d *stateDecoder) state() Change {
	s := Change{Kind: Kind(d.number(2))}
	if s.Kind == Retried {
		s.Attempts, s.Until = uint16(d.number(16)), int64(d.number(64))
	}
	return s
}
