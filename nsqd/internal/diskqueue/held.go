package diskqueue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sort"
)

// A held is a run of adjacent messages that Next has returned and that are not released.
type held struct {
	at      Position // start of the first message
	end     int64    // offset after the last message
	number  int64    // of the first message; consecutive across the runs of a queue
	lengths []int32
}

// maxRun is the number of messages up to which holdLocked extends a run. A reader that keeps up with
// the writer would otherwise need one run for each message.
const maxRun = 256

// holdLocked records that Next returns messages of the given lengths, which lie between at and the
// offset end.
func (q *Queue) holdLocked(at Position, end int64, lengths []int32) {
	q.holding += int64(len(lengths))
	var number int64
	if len(q.held) > 0 {
		last := &q.held[len(q.held)-1]
		if at == (Position{last.at.Segment, last.end}) && len(last.lengths)+len(lengths) <= maxRun {
			last.lengths = append(last.lengths, lengths...)
			last.end = end
			return
		}
		number = last.number + int64(len(last.lengths))
	}
	q.held = append(q.held, held{at: at, end: end, number: number, lengths: slices.Clone(lengths)})
}

// A Record is the location of a message.
type Record struct {
	Position
	Length int // of the message, in bytes
}

// Held returns the location of the held message that has i held messages before it. That message must
// exist. Held does no I/O.
func (q *Queue) Held(i int64) Record {
	q.mu.Lock()
	defer q.mu.Unlock()
	number := q.held[0].number + i
	run := &q.held[sort.Search(len(q.held), func(i int) bool { return q.held[i].number > number })-1]
	offset := run.at.Offset
	before := number - run.number
	for _, length := range run.lengths[:before] {
		offset += prefix + int64(length)
	}
	return Record{Position{run.at.Segment, offset}, int(run.lengths[before])}
}

// HeldBefore returns the number of held messages that start before limit. It does no I/O.
func (q *Queue) HeldBefore(limit Position) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	runs := sort.Search(len(q.held), func(i int) bool { return !q.held[i].at.Before(limit) })
	if runs == 0 {
		return 0
	}
	run := &q.held[runs-1]
	at := run.at
	n := 0
	for ; n < len(run.lengths) && at.Before(limit); n++ {
		at.Offset += prefix + int64(run.lengths[n])
	}
	return run.number + int64(n) - q.held[0].number
}

// Reread returns the messages at the given records, each in an allocation of its own. A message is nil
// if it is corrupt or its file is gone; unless it was released meanwhile, that is reported as in Next.
// After an error, Reread may be called again. It blocks no other operation.
func (q *Queue) Reread(records []Record) ([][]byte, error) {
	r := rereader{q: q}
	defer r.close()
	messages := make([][]byte, len(records))
	reported := make(map[int64]bool)
	for i, record := range records {
		message, reason, err := r.read(record)
		if q.badSector(err) && q.strikeHeld(record.Segment) {
			reason = err.Error()
			err = nil
		}
		if err != nil {
			return nil, fmt.Errorf("read from disk queue %s: %w", q.name, err)
		}
		messages[i] = message
		if reason == "" {
			continue
		}
		if d := q.noteHeldGap(record, message == nil, reason); d != nil && !reported[record.Segment] {
			reported[record.Segment] = true
			q.report(d)
		}
	}
	return messages, nil
}

// A rereader reads records, and keeps the last segment open.
type rereader struct {
	q      *Queue
	file   file // nil: closed
	number int64
	end    int64 // size of the segment
}

// read returns the message at the record, or nil if the message is lost. reason describes any damage. It is also set
// for a returned message whose header was corrected. An error proves no loss, so the caller may try again.
func (r *rereader) read(record Record) (message []byte, reason string, err error) {
	if r.file == nil || r.number != record.Segment { // the record's segment is not open
		r.close()
		r.number = record.Segment
		r.file, r.end, err = r.q.openNumber(record.Segment)
	}

	// The switch below handles the errors of the open and of the read alike.
	frame := make([]byte, prefix+record.Length)
	if err == nil {
		var got int
		if got, err = r.file.ReadAt(frame, record.Offset); got == len(frame) {
			err = nil // ReadAt may return io.EOF with the last bytes of a file
		}
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, io.EOF):
		return nil, "the file was truncated or deleted", nil
	case err != nil:
		return nil, "", err
	}

	// The frame was valid and had record.Length when the record was made. An invalid header or another length
	// therefore means corruption.
	if n, ok := r.q.format.length(frame); !ok || n != int64(record.Length) {
		found := binary.BigEndian.Uint32(frame)
		return nil, fmt.Sprintf("invalid message header: the length field is %d, and was %d", found, record.Length), nil
	}

	m, err := verify(r.file, frame[prefix:], record.Offset, r.end) // m is nil unless the checksum file shows damage
	switch {
	case err != nil:
		return nil, "", err
	case m == nil:
		return frame[prefix:], "", nil
	case m.repair(frame[prefix:]): // only the header was damaged
		return frame[prefix:], m.reason, nil
	}
	return nil, m.reason, nil
}

// openNumber is openRestored for the segment with the number, whose size it also returns.
func (q *Queue) openNumber(number int64) (f file, size int64, err error) {
	q.mu.Lock()
	i := q.indexLocked(number)
	if i == len(q.segments) || q.segments[i].number != number {
		q.mu.Unlock()
		return nil, 0, fs.ErrNotExist
	}
	s := q.segments[i]
	size = s.size
	q.mu.Unlock()
	f, err = q.openRestored(s)
	return f, size, err
}

func (r *rereader) close() {
	if r.file != nil {
		r.file.Close()
		r.file = nil
	}
}

// strikeHeld counts an I/O error of Reread in a segment, and reports whether the message must be given
// up. See maxStrikes.
func (q *Queue) strikeHeld(number int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := q.indexLocked(number)
	if i == len(q.segments) || q.segments[i].number != number {
		return true // released meanwhile
	}
	s := q.segments[i]
	s.strikes++
	if s.strikes < maxStrikes {
		return false
	}
	s.strikes = 0
	return true
}

// noteHeldGap is noteGap for a record whose message is lost or was corrected. It returns nil if the record was released.
func (q *Queue) noteHeldGap(record Record, lost bool, reason string) *Damage {
	q.mu.Lock()
	if len(q.held) == 0 || record.Before(q.held[0].at) {
		q.mu.Unlock()
		return nil
	}
	s := q.segments[q.indexLocked(record.Segment)]
	q.mu.Unlock()

	var messages int64
	if lost {
		messages = 1
	}
	return q.noteGap(s, span{record.Offset, record.Offset + prefix + int64(record.Length)}, messages, reason)
}
