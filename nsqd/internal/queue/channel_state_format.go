package queue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"nsqraft/nsqd/diskqueue"
)

// NAME.state.dat, format 1, has a header with big-endian integers:
//
//	1 byte   the format number
//	4 bytes  the length of the content; the file can be longer
//	4 bytes  the CRC-32C of the content
//
// The content has the fields of channelState as unsigned varints, in the order of their declaration. A list
// starts with its length. A position is a segment and an offset.
const (
	stateFormat     = 1
	stateHeaderSize = 9
)

// A channelState has the changes of a channel's messages that its disk queue does not show.
type channelState struct {
	start  diskqueue.Position // of the first held record, if there are ranges
	tail   diskqueue.Position // the queue was synced up to here
	ranges []recordRange      // in queue order
	unread []unreadRecord
}

// empty reports whether the state has no change.
func (s *channelState) empty() bool { return len(s.ranges)+len(s.unread) == 0 }

// A recordKind states what has happened to a record's message. The values are stored.
type recordKind uint8

// The values of recordKind.
const (
	recordUnchanged recordKind = iota
	recordFinished
	recordReplaced // the message has another record
	recordRetried
)

// A recordState is the change of a record's message. Only recordRetried has and stores the other fields.
type recordState struct {
	kind     recordKind
	attempts uint16
	until    int64 // the deadline of a REQ in Unix nanoseconds, or 0
}

// A recordRange describes consecutive held records that have the same state.
type recordRange struct {
	at     diskqueue.Position
	count  int64
	digest uint64 // see extend
	recordState
}

// extend adds a record with the given recordSum. The digest is FNV-1a over these sums, starting at 0.
func (r *recordRange) extend(sum uint32) {
	r.count++
	r.digest = (r.digest ^ uint64(sum)) * 0x100000001b3
}

// A recordSpan has the records that start at or after from, and before to.
type recordSpan struct{ from, to diskqueue.Position }

// spanAt returns the span of one record.
func spanAt(at diskqueue.Position) recordSpan {
	return recordSpan{at, diskqueue.Position{Segment: at.Segment, Offset: at.Offset + 1}}
}

// An unreadRecord describes an unread rewrite, which is somewhere in its span.
type unreadRecord struct {
	recordSpan
	key     uint64 // see idset.Key
	bodySum uint32 // the CRC-32 (IEEE) of the body, or 0 if it is unknown
	recordState
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// recordSum returns the CRC-32C of a record without its size prefix.
func recordSum(record []byte) uint32 { return crc32.Checksum(record, castagnoli) }

func (s *channelState) encode() []byte {
	e := make(stateEncoder, stateHeaderSize)
	e.position(s.start)
	e.position(s.tail)
	e.number(uint64(len(s.ranges)))
	for _, r := range s.ranges {
		e.position(r.at)
		e.number(uint64(r.count))
		e.number(r.digest)
		e.state(r.recordState)
	}
	e.number(uint64(len(s.unread)))
	for _, u := range s.unread {
		e.position(u.from)
		e.position(u.to)
		e.number(u.key)
		e.number(uint64(u.bodySum))
		e.state(u.recordState)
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

func (e *stateEncoder) state(s recordState) {
	e.number(uint64(s.kind))
	if s.kind == recordRetried {
		e.number(uint64(s.attempts))
		e.number(uint64(s.until))
	}
}

var errStateDamaged = errors.New("the file is damaged")

// decodeState returns the content of a state file. The state is empty after an error.
func decodeState(file []byte) (channelState, error) {
	if len(file) < stateHeaderSize {
		return channelState{}, errStateDamaged
	}
	if file[0] != stateFormat {
		return channelState{}, fmt.Errorf("unknown format %d", file[0])
	}
	content, length := file[stateHeaderSize:], int64(binary.BigEndian.Uint32(file[1:]))
	if length > int64(len(content)) || crc32.Checksum(content[:length], castagnoli) != binary.BigEndian.Uint32(file[5:]) {
		return channelState{}, errStateDamaged
	}
	d := stateDecoder{rest: content[:length]}
	s := channelState{start: d.position(), tail: d.position()}
	for n := d.number(32); n > 0 && !d.failed; n-- {
		s.ranges = append(s.ranges, recordRange{d.position(), int64(d.number(32)), d.number(64), d.state()})
	}
	for n := d.number(32); n > 0 && !d.failed; n-- {
		s.unread = append(s.unread, unreadRecord{recordSpan{d.position(), d.position()}, d.number(64), uint32(d.number(32)), d.state()})
	}
	if d.failed || len(d.rest) > 0 {
		return channelState{}, errStateDamaged
	}
	return s, nil
}

type stateDecoder struct {
	rest   []byte
	failed bool
}

// number returns the next number, which must fit in the given number of bits.
func (d *stateDecoder) number(bits int) uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n>>bits != 0 {
		d.failed = true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *stateDecoder) position() diskqueue.Position {
	return diskqueue.Position{Segment: int64(d.number(62)), Offset: int64(d.number(62))}
}

func (d *stateDecoder) state() recordState {
	s := recordState{kind: recordKind(d.number(2))}
	if s.kind == recordRetried {
		s.attempts, s.until = uint16(d.number(16)), int64(d.number(64))
	}
	return s
}
