package diskqueue

import (
	"bytes"
	"slices"
)

// Distrust makes reads treat an unverified message as corrupt if replaceable returns true for it. The
// caller must be able to obtain a good copy of such a message, or no longer need it. replaceable must be
// safe for concurrent use, and must not call the queue.
//
// The queue asks replaceable until the next Distrust, or until a later Snapshot was read to its end,
// because its answers become outdated. A message that it has selected stays corrupt until Close.
// Distrust does no I/O.
func (q *Queue) Distrust(replaceable func(message []byte) bool) { q.replaceable.Store(&replaceable) }

// The reasons for skipping an unverified message.
const (
	reasonReplaceable = "messages have no valid checksum, and have another copy"
	reasonTorn        = "messages have no valid checksum, and have a zeroed sector"
)

// distrusts reports whether Distrust applies to the unverified message whose frame starts at offset in s.
func (q *Queue) distrusts(s *segment, offset int64, message []byte) bool {
	selected := false
	if replaceable := q.replaceable.Load(); replaceable != nil {
		// A log keeps a message until its checksum is synced too, so a missing one is then no sign of an incomplete write.
		mayBeTorn := !q.Logged() || hasZeroedSector(message, offset+prefix)
		selected = mayBeTorn && (*replaceable)(message)
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	if selected {
		s.distrusted.add(offset, offset+prefix+int64(len(message)))
	}
	return s.distrusted.contains(offset)
}

// sectorSize is the smallest unit that a disk writes, in bytes.
const sectorSize = 512

// hasZeroedSector reports whether a message at the given offset is zero from the start of a sector to the
// end of that sector or of the message. An appended sector that a power failure has lost reads as zeros.
func hasZeroedSector(message []byte, offset int64) bool {
	var zeros [sectorSize]byte
	for sector := range slices.Chunk(message[min(int(-offset&(sectorSize-1)), len(message)):], sectorSize) {
		if bytes.Equal(sector, zeros[:len(sector)]) {
			return true
		}
	}
	return false
}
