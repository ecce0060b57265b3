package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/idset"
)

// A recordKind is the type of a record. The numbers are part of the protocol and the file format.
type recordKind byte

const (
	recordPut        recordKind = 1 // messages were added to queues
	recordFinish     recordKind = 2 // messages of a queue are finished
	recordRequeue    recordKind = 3 // a message has new attempts and a new deadline
	recordQueue      recordKind = 4 // a queue exists, is paused or was deleted
	recordUnfinished recordKind = 5 // lists unfinished messages of a queue without their bodies
	recordLost       recordKind = 6 // lists lost messages of a queue; only in a primary's ledger

	// recordPutOrigins is the encoded kind of a recordPut with origins.
	recordPutOrigins recordKind = 7
)

const (
	flagPaused    = 1 << 0
	flagDeleted   = 1 << 1
	flagForwards  = 1 << 2 // see Log.Forward
	flagRetention = 1 << 3 // see Queue.Retention
)

// A record is one change of the queues. It is encoded as its kind, a 4-byte length, the names of its
// queues and the fields of its kind.
type record struct {
	kind    recordKind
	queues  []string      // one, except in a recordPut
	keys    []idset.Range // derived from frames in a recordPut
	frames  []byte
	flags   byte
	origins bool // see Batch.Origins
	delivery
}

// A delivery is the state of a message that supersedes the one in its frame.
type delivery struct {
	attempts uint16
	until    int64
}

const (
	attemptsOffset = 4 + 8 // in a frame, after the size and the timestamp
	idOffset       = attemptsOffset + 2
	frameHeader    = idOffset + 16

	// rangesPerRecord keeps a record with keys below 200 KB.
	rangesPerRecord = 8192
)

var errRecord = errors.New("a replication record is truncated or corrupt")

func (r record) appendTo(b []byte) []byte {
	kind := r.kind
	if r.origins {
		kind = recordPutOrigins
	}
	b = append(b, byte(kind), 0, 0, 0, 0)
	start := len(b)
	b = binary.AppendUvarint(b, uint64(len(r.queues)))
	for _, q := range r.queues {
		b = append(append(b, byte(len(q))), q...)
	}
	switch r.kind {
	case recordPut:
		b = append(binary.AppendVarint(b, r.until), r.frames...)
	case recordRequeue:
		b = idset.Encode(binary.AppendUvarint(binary.AppendVarint(b, r.until), uint64(r.attempts)), r.keys)
	case recordQueue:
		b = append(b, r.flags)
	default:
		b = idset.Encode(b, r.keys)
	}
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	return b
}

func putRecord(b Batch) record {
	return record{kind: recordPut, queues: b.Queues, frames: b.Frames, origins: b.Origins, delivery: delivery{until: b.Until}}
}

// batch returns a batch with some of the frames of a recordPut.
func (r record) batch(queues []string, frames []byte) Batch {
	return Batch{Queues: queues, Frames: frames, Until: r.until, Origins: r.origins}
}

// split yields records that together have the effect of r. Each has at most size bytes of messages, unless
// it has only one message, or the repeated queue names would exceed a sixteenth of that size.
func (r record) split(size int) iter.Seq[record] {
	names := 0
	for _, q := range r.queues {
		names += 1 + len(q)
	}
	size = max(size, 16*names)
	return func(yield func(record) bool) {
		if len(r.frames) <= size {
			yield(r)
			return
		}
		for rest := r.frames; len(rest) > 0; {
			part := putRecord(firstBytes([]Batch{r.batch(r.queues, rest)}, int64(size))[0])
			part.keys, _ = keysOf(nil, part.frames)
			rest = rest[len(part.frames):]
			if !yield(part) {
				return
			}
		}
	}
}

func requeueRecord(queue string, key uint64, d delivery) record {
	return record{kind: recordRequeue, queues: []string{queue}, keys: []idset.Range{{First: key, Last: key}}, delivery: d}
}

// keyRecords yields records of the given kind that together list keys.
func keyRecords(kind recordKind, queue string, keys []idset.Range) iter.Seq[record] {
	return func(yield func(record) bool) {
		for part := range slices.Chunk(keys, rangesPerRecord) {
			if !yield(record{kind: kind, queues: []string{queue}, keys: part}) {
				return
			}
		}
	}
}

func encodeRecords(records []record) (b []byte) {
	for _, r := range records {
		b = r.appendTo(b)
	}
	return b
}

// decodeRecords decodes and validates all records in b. Their frames alias b.
func decodeRecords(b []byte) ([]record, error) {
	var all []record
	for len(b) > 0 {
		if len(b) < 5 || uint64(binary.BigEndian.Uint32(b[1:])) > uint64(len(b)-5) {
			return nil, errRecord
		}
		end := 5 + int(binary.BigEndian.Uint32(b[1:]))
		r, err := decodeRecord(recordKind(b[0]), b[5:end:end])
		if err != nil {
			return nil, err
		}
		all = append(all, r)
		b = b[end:]
	}
	return all, nil
}

// decodeQueues decodes the queue names that begin a record of the given kind, and returns the bytes after them. The
// encoding is the number of names as a varint, and then each name after one byte with its length.
func decodeQueues(kind recordKind, b []byte) (queues []string, rest []byte, err error) {
	count, n := binary.Uvarint(b)
	validCount := count == 1 || (count > 1 && kind == recordPut) // only a recordPut can be for several queues
	if n <= 0 || !validCount {
		return nil, nil, errRecord
	}
	for b = b[n:]; count > 0; count-- {
		if len(b) == 0 || len(b) <= int(b[0]) {
			return nil, nil, errRecord
		}
		end := 1 + int(b[0])
		name := string(b[1:end])
		// The names come from another nsqd and must be valid, because a failover creates queues and files from them.
		if topic, channel, isChannel := strings.Cut(name, ":"); !wire.ValidTopic(topic) || (isChannel && !wire.ValidChannel(channel)) {
			return nil, nil, fmt.Errorf("%q is not a valid topic or channel name", name)
		}
		queues = append(queues, name)
		b = b[end:]
	}
	return queues, b, nil
}

// decodeRecord decodes the bytes that follow a record's kind and length. They may come from the network, so it
// checks the structure on which the users of a record rely. The queue names are followed by these fields:
//
//	recordPut        the deferral deadline, and the frames
//	recordRequeue    the deferral deadline, the attempts, and one range, whose first key is the message's
//	recordQueue      one byte of flags
//	the other kinds  ranges of keys
func decodeRecord(kind recordKind, b []byte) (r record, err error) {
	if kind == recordPutOrigins { // a recordPut of dead letters, each of which carries the queue that it came from
		kind, r.origins = recordPut, true
	}
	r.kind = kind
	if r.queues, b, err = decodeQueues(kind, b); err != nil {
		return r, err
	}

	if kind == recordPut || kind == recordRequeue {
		until, n := binary.Varint(b)
		if n <= 0 {
			return r, errRecord
		}
		r.until = until
		b = b[n:]
	}

	ok := false
	switch kind {
	case recordPut:
		r.frames = b
		r.keys, ok = keysOf(nil, b)
		ok = ok && (!r.origins || validOrigins(b)) // with origins, each message must carry a well-formed one
	case recordRequeue:
		if attempts, n := binary.Uvarint(b); n > 0 {
			r.attempts = uint16(attempts) // record.appendTo writes no larger value
			r.keys, ok = idset.Decode(b[n:])
			ok = ok && len(r.keys) == 1 // ledger.apply reads the first key of r.keys[0]
		}
	case recordQueue:
		ok = len(b) == 1
		if ok {
			r.flags = b[0]
		}
	case recordFinish, recordUnfinished, recordLost:
		r.keys, ok = idset.Decode(b)
	default:
		return r, fmt.Errorf("unknown replication record type %d: it was written by a later version", kind)
	}
	if !ok {
		return r, errRecord
	}
	return r, nil
}

// keysOf appends the keys of the messages in frames, and reports whether frames is well formed.
func keysOf(keys []idset.Range, frames []byte) ([]idset.Range, bool) {
	for len(frames) > 0 {
		if len(frames) < frameHeader {
			return keys, false
		}
		size := 4 + uint64(binary.BigEndian.Uint32(frames))
		if size < frameHeader || size > uint64(len(frames)) {
			return keys, false
		}
		keys = idset.Append(keys, frameKey(frames))
		frames = frames[size:]
	}
	return keys, true
}

func frameKey(frame []byte) uint64 { return idset.Key([16]byte(frame[idOffset:])) }

// eachFrame yields the key and the bytes of each message in well-formed frames.
func eachFrame(frames []byte) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		for rest := frames; len(rest) > 0; {
			size := 4 + int(binary.BigEndian.Uint32(rest))
			if !yield(frameKey(rest), rest[:size]) {
				return
			}
			rest = rest[size:]
		}
	}
}

// selectFrames returns the messages among frames whose keys are in wanted. all must be the keys of
// frames. The result may alias frames.
func selectFrames(frames []byte, all, wanted *idset.Set) (selected []byte) {
	switch all.Intersect(wanted).Count() {
	case 0:
		return nil
	case all.Count():
		return frames
	}
	for key, frame := range eachFrame(frames) {
		if wanted.Has(key) {
			selected = append(selected, frame...)
		}
	}
	return selected
}

// firstBytes returns the first messages of the batches: up to limit bytes, but at least one.
func firstBytes(batches []Batch, limit int64) []Batch {
	for i, b := range batches {
		limit -= int64(len(b.Frames))
		if limit >= 0 {
			continue
		}
		n := 0
		for _, frame := range eachFrame(b.Frames) {
			if int64(n+len(frame)) > limit+int64(len(b.Frames)) && (n > 0 || i > 0) {
				break
			}
			n += len(frame)
		}
		b.Frames = b.Frames[:n]
		if n == 0 {
			return batches[:i]
		}
		return append(batches[:i:i], b)
	}
	return batches
}

func topicOf(queue string) string {
	topic, _, _ := strings.Cut(queue, ":")
	return topic
}

func isTopic(queue string) bool { return !strings.Contains(queue, ":") }
