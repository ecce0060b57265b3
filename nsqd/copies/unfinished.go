package copies

import (
	"encoding/binary"
	"hash/crc32"
	"os"
)

// A file next to each closed queue lists its unfinished messages. It holds a checksum, and for each
// message the ID and the attempts and deadline from its state. The file is empty while the queue is
// open, which also records a channel that has no messages.
const (
	unfinishedSuffix = ".unfinished"
	unfinishedSize   = len(ID{}) + 2 + 8
)

// writeUnfinished writes the file that lists the unfinished messages.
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

// readUnfinished loads the list of unfinished messages. If the file is missing or corrupt, all
// messages count as unfinished.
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

// close writes the list of unfinished messages and closes the disk queue.
func (q *queue) close() error {
	if q.unfinished != nil && q.writeUnfinished() != nil {
		os.Truncate(q.path+unfinishedSuffix, 0) // the disk is full; some messages will be delivered again
	}
	return q.disk.Close()
}
