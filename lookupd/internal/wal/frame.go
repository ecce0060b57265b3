package wal

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// sector is the unit that a disk writes atomically, in bytes. Frames are aligned to it.
	sector = 512
	// headerSize is the size of a frame header, and entrySize the size of an entry without its
	// data and extensions.
	headerSize, entrySize = 24, 33
)

// The kinds of frames.
const (
	storeEntries    = 1
	truncateEntries = 2 // the entries from this index on are deleted
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A header starts a frame. The checksums of the header and of the content are seeded with the
// segment's salt, so that client data inside an entry is never mistaken for a header.
type header struct {
	kind   uint32
	number uint64
	size   uint32 // of the content, in bytes
	sum    uint32 // checksum of the content
}

// paddedSize returns the size of the frame in the file, including padding.
func (h header) paddedSize() int { return roundUp(headerSize+int(h.size), sector) }

func roundUp(n, to int) int { return (n + to - 1) / to * to }

// fillHeader fills in the header of the frame whose content starts at b[headerSize], and returns b
// padded with zeros to a sector boundary.
func fillHeader(b []byte, kind uint32, number uint64, salt uint32) []byte {
	content := b[headerSize:]
	binary.BigEndian.PutUint32(b[4:], kind)
	binary.BigEndian.PutUint64(b[8:], number)
	binary.BigEndian.PutUint32(b[16:], uint32(len(content)))
	binary.BigEndian.PutUint32(b[20:], crc32.Update(salt, castagnoli, content))
	binary.BigEndian.PutUint32(b[0:], crc32.Update(salt, castagnoli, b[4:headerSize]))
	return append(b, make([]byte, roundUp(len(b), sector)-len(b))...)
}

// headerAt returns the header at the beginning of b, if there is one.
func headerAt(b []byte, salt uint32) (h header, ok bool) {
	if len(b) < headerSize || binary.BigEndian.Uint32(b) != crc32.Update(salt, castagnoli, b[4:headerSize]) {
		return header{}, false
	}
	return header{
		kind: binary.BigEndian.Uint32(b[4:]), number: binary.BigEndian.Uint64(b[8:]),
		size: binary.BigEndian.Uint32(b[16:]), sum: binary.BigEndian.Uint32(b[20:]),
	}, true
}

// contentOf returns the content of the frame at the start of b. ok is false if it is truncated or
// fails its checksum.
func (h header) contentOf(b []byte, salt uint32) (content []byte, ok bool) {
	if h.paddedSize() > len(b) {
		return nil, false
	}
	content = b[headerSize : headerSize+int(h.size)]
	return content, crc32.Update(salt, castagnoli, content) == h.sum
}

func appendEntry(b []byte, l *raft.Log) []byte {
	var appended int64
	if !l.AppendedAt.IsZero() {
		appended = l.AppendedAt.UnixNano()
	}
	b = binary.BigEndian.AppendUint64(b, l.Index)
	b = binary.BigEndian.AppendUint64(b, l.Term)
	b = append(b, byte(l.Type))
	b = binary.BigEndian.AppendUint64(b, uint64(appended))
	b = binary.BigEndian.AppendUint32(b, uint32(len(l.Data)))
	b = binary.BigEndian.AppendUint32(b, uint32(len(l.Extensions)))
	return append(append(b, l.Data...), l.Extensions...)
}

// decodeEntry decodes the entry at the start of b into l and returns its encoded size. l refers
// to the memory of b.
func decodeEntry(b []byte, l *raft.Log) (size int, err error) {
	if len(b) < entrySize {
		return 0, errors.New("an entry is truncated")
	}
	dataSize := int64(binary.BigEndian.Uint32(b[25:]))
	extensionsSize := int64(binary.BigEndian.Uint32(b[29:]))
	if entrySize+dataSize+extensionsSize > int64(len(b)) {
		return 0, errors.New("an entry is truncated")
	}
	size = int(entrySize + dataSize + extensionsSize)
	*l = raft.Log{Index: binary.BigEndian.Uint64(b), Term: binary.BigEndian.Uint64(b[8:]), Type: raft.LogType(b[16])}
	if appended := int64(binary.BigEndian.Uint64(b[17:])); appended != 0 {
		l.AppendedAt = time.Unix(0, appended)
	}
	content := b[entrySize:size:size]
	l.Data = content[:dataSize:dataSize]
	l.Extensions = content[dataSize:]
	return size, nil
}
