package diskqueue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"nsqraft/internal/fsutil"
)

// This file has the format of the checksum files, which the package comment describes, and the
// lookup of their entries.

const checksumFormat = 1

// The fields of nsqd's message header, as offsets in a message.
const (
	attemptsAt = 8 // after the timestamp
	idAt       = 10
	headerSize = 26
)

// The fields of an entry, as offsets in it. The first 8 bytes hold the format and the frame's offset.
const (
	entryLengthAt   = 8
	entryAttemptsAt = 12
	entryIDAt       = 14
	entryContentAt  = 30
	entryChecksumAt = 34
	entrySize       = 38

	offsetBits = 56
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksumFile returns the name of the checksum file of a segment.
func (q *Queue) checksumFile(number int64) string {
	return fmt.Sprintf("%s.diskqueue.%06d.crc", q.name, number)
}

// contentChecksum returns the checksum of a message's timestamp and body.
func contentChecksum(message []byte) uint32 {
	return crc32.Update(crc32.Checksum(message[:attemptsAt], castagnoli), castagnoli, message[headerSize:])
}

// appendEntries appends to b the entries for frames, which start at offset in their segment.
func appendEntries(b, frames []byte, offset int64) []byte {
	for len(frames) > 0 {
		length := binary.BigEndian.Uint32(frames)
		message := frames[prefix:][:length]
		start := len(b)
		b = binary.BigEndian.AppendUint64(b, checksumFormat<<offsetBits|uint64(offset))
		b = binary.BigEndian.AppendUint32(b, length)
		b = append(b, message[attemptsAt:headerSize]...)
		b = binary.BigEndian.AppendUint32(b, contentChecksum(message))
		b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
		frames, offset = frames[prefix+len(message):], offset+prefix+int64(length)
	}
	return b
}

// An entry describes one frame. It has entrySize bytes.
type entry []byte

// valid reports whether the entry is intact and has the known format.
func (e entry) valid() bool {
	return e[0] == checksumFormat && binary.BigEndian.Uint32(e[entryChecksumAt:]) == crc32.Checksum(e[:entryChecksumAt], castagnoli)
}

func (e entry) offset() int64   { return int64(binary.BigEndian.Uint64(e) & (1<<offsetBits - 1)) }
func (e entry) length() int64   { return int64(binary.BigEndian.Uint32(e[entryLengthAt:])) }
func (e entry) id() []byte      { return e[entryIDAt:entryContentAt] }
func (e entry) content() uint32 { return binary.BigEndian.Uint32(e[entryContentAt:]) }

// attemptsAndID returns the bytes that the message had from attemptsAt to headerSize.
func (e entry) attemptsAndID() []byte { return e[entryAttemptsAt:entryContentAt] }

// entriesPerRead is the number of entries that an entryReader buffers.
const entriesPerRead = 256

// An entryReader finds entries in a checksum file. Consecutive frames need no search. Invalid,
// unreadable and misplaced entries count as absent. An entry that it returns is valid until its next call.
type entryReader struct {
	q     *Queue
	file  io.ReaderAt // nil if it is missing or has a bad sector
	first int64       // index of the first entry in buf
	buf   []byte      // whole entries

	// The entries of the frames before limit were complete when buf was read. A later entry may belong
	// to a Put that has failed since.
	limit int64

	expected int64 // offset of the frame that follows the previous lookup
	cursor   int64 // index from which the entry of that frame is sought
	missed   bool  // the last lookup found nothing, so the cursor may have passed an incomplete entry
}

// at returns the entry with the index, which may be invalid, or nil at the end of the file.
func (r *entryReader) at(index int64) (entry, error) {
	if index < r.first || (index-r.first)*entrySize >= int64(len(r.buf)) {
		if err := r.load(index); err != nil || len(r.buf) == 0 {
			return nil, err
		}
	}
	return r.buf[(index-r.first)*entrySize:][:entrySize], nil
}

// load reads the entries from index on. With a bad sector, the file reads as empty, because that
// must neither block the messages nor delay each of them.
func (r *entryReader) load(index int64) error {
	if r.file == nil {
		r.buf = nil
		return nil
	}
	if r.buf == nil {
		r.buf = make([]byte, entriesPerRead*entrySize)
	}
	buf := r.buf[:cap(r.buf)]
	r.first = index
	r.buf = buf[:0]
	err := r.q.retryRead(func() error {
		n, err := fsutil.ZeroLost(r.file).ReadAt(buf, index*entrySize) // a failed fsync can leave such blocks
		if err == nil || errors.Is(err, io.EOF) {
			r.buf = buf[:n-n%entrySize]
			err = nil
		}
		return err
	})
	if errors.Is(err, errBadSector) {
		r.file = nil
		err = nil
	}
	return err
}

// firstValid returns the first valid entry with an index in [from, to), and that index. The entry is
// nil if there is none.
func (r *entryReader) firstValid(from, to int64) (entry, int64, error) {
	for ; from < to; from++ {
		if e, err := r.at(from); e == nil || e.valid() {
			return e, from, err
		}
	}
	return nil, from, nil
}

// search returns the index after the last valid entry of a frame before offset. frameSize estimates the
// size of the frames in bytes. Estimates alternate with bisection, so that similar frames need few reads.
func (r *entryReader) search(offset, frameSize int64) (int64, error) {
	low, high := int64(0), offset/(prefix+headerSize)+1 // no frame is smaller than its prefix and header
	estimate := offset / frameSize
	for step := 0; low < high; step++ {
		probe := low + (high-low)/2
		if step%3 != 2 && low <= estimate && estimate < high {
			probe = estimate
		}
		e, index, err := r.firstValid(probe, high)
		switch {
		case err != nil:
			return 0, err
		case e == nil:
			high = probe
		case e.offset() == offset:
			return index, nil
		case e.offset() < offset:
			low = index + 1
			estimate = index + max(1, (offset-e.offset())/frameSize)
		default:
			high = probe
			estimate = index - max(1, (e.offset()-offset)/frameSize)
		}
	}
	return low, nil
}

// find returns the valid entry of the frame that starts at offset and has size bytes, or nil if there is no such
// entry. end is a segment offset after that frame. Every Put of the frames before end must have returned.
//
// If the frame directly follows the frame of the previous call, find continues at the cursor. Otherwise it searches
// the file.
func (r *entryReader) find(offset, size, end int64) (entry, error) {
	consecutive := offset == r.expected
	if offset >= r.limit {
		// The buffer was read before this frame's Put had returned, so it may have entries that were incomplete or
		// have been undone since. It is discarded. If the previous call found nothing, the cursor may have passed
		// such an entry, and so is unusable too.
		r.buf = r.buf[:0]
		r.limit = end
		consecutive = consecutive && !r.missed
	}

	// These two values remain if an error ends this call. No offset equals -1, so the next call then searches.
	r.expected = -1
	r.missed = true

	if !consecutive {
		var err error
		if r.cursor, err = r.search(offset, size); err != nil {
			return nil, err
		}
	}

	for ; ; r.cursor++ {
		e, err := r.at(r.cursor)
		switch {
		case err != nil:
			return nil, err
		case e != nil && (!e.valid() || e.offset() < offset):
			// The entry is damaged or belongs to an earlier frame. The wanted one may still follow.
		case e == nil || e.offset() > offset:
			// The file has ended, or the entry belongs to a later frame. The entries are in order, so this frame has
			// none. The cursor stays for the next frame.
			r.expected = offset + size
			return nil, nil
		default:
			r.expected = offset + size
			r.missed = false
			r.cursor++
			return e, nil
		}
	}
}
