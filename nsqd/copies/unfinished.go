package copies

import (
	"encoding/binary"
	"hash/crc32"
	"os"
)

// The file beside a closed queue says which of its messages are unfinished: a checksum, and for
// each the id, the attempts and until when it is deferred, as state has them. The file is empty while
// the queue is open, and so records a channel that has no messages.
const (
	unfinishedSuffix = ".unfinished"
	unfinishedSize   = len(ID{}) + 2 + 8
)

// writeUnfinished writes that file.
func (q *queue) writeUnfinished() error {
	b := make([]byte, 4, 4+q.unfinished.size*unfinishedSize)
	for id := range q.unfinished.all() {
		now := q.returned[id]
		b = binary.BigEndian.AppendUint16(append(b, id[:]...), now.attempts)
		b = binary.BigEndian.AppendUint64(b, uint64(now.until))
	}
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))
	return os.WriteFile(q.path+unfinishedSuffix, b, 0o600)
}

// readUnfinished reads it. Without one, or if a crash has damaged it, all messages are unfinished.
func (q *queue) readUnfinished() {
	q.unfinished = nil
	b, err := os.ReadFile(q.path + unfinishedSuffix)
	if err != nil || len(b) < 4 || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[4:]) {
		return
	}
	q.unfinished = newIDSet()
	for r := (reader{rest: b[4:]}); len(r.rest) >= unfinishedSize; {
		id := ID(r.take(len(ID{})))
		q.unfinished.add(id)
		if now := (state{attempts: uint16(r.number(2)), until: int64(r.number(8))}); now != (state{}) {
			q.returned[id] = now
		}
	}
}

// close puts all on disk.
func (q *queue) close() error {
	if q.unfinished != nil && q.writeUnfinished() != nil {
		os.Truncate(q.path+unfinishedSuffix, 0) // the disk is full: then some come again
	}
	return q.disk.Close()
}
