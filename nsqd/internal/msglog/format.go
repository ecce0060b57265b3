package msglog

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"nsqraft/nsqd/internal/varint"
)

const (
	// Format is the version of the log's files.
	Format = 1

	headerSize = 37
	// firstBlock is the offset of a generation in its file. The end mark before it has its own page.
	firstBlock = 4096
)

// FileNames are the names of the log's files.
var FileNames = [2]string{"nsqd.messages.0", "nsqd.messages.1"}

var (
	magic      = []byte{'N', 'M', 'L', Format}
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// A header identifies the place of a block in a log.
type header struct {
	id, generation uint64
	commit         int64 // the position of the commit's first block
	last           bool  // the block ends its commit
}

// seal fills in the first headerSize bytes of a block.
func (h header) seal(block []byte) {
	copy(block, magic)
	binary.BigEndian.PutUint64(block[8:], h.id)
	binary.BigEndian.PutUint64(block[16:], h.generation)
	binary.BigEndian.PutUint64(block[24:], uint64(h.commit))
	block[32] = 0
	if h.last {
		block[32] = 1
	}
	binary.BigEndian.PutUint32(block[33:], uint32(len(block)-headerSize))
	binary.BigEndian.PutUint32(block[4:], crc32.Checksum(block[8:], castagnoli))
}

// parseBlock returns the block at the start of b, or nil if there is no intact one of the log with the ID. The ID 0
// accepts any log.
func parseBlock(b []byte, id uint64) (header, []byte) {
	if len(b) < headerSize || !bytes.HasPrefix(b, magic) {
		return header{}, nil
	}
	h := header{binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:]), int64(binary.BigEndian.Uint64(b[24:])), b[32] == 1}
	end := headerSize + int64(binary.BigEndian.Uint32(b[33:]))
	if (id != 0 && h.id != id) || end > int64(len(b)) || crc32.Checksum(b[8:end], castagnoli) != binary.BigEndian.Uint32(b[4:]) {
		return header{}, nil
	}
	return h, b[:end]
}

// The kinds of records.
const (
	kindBody = iota + 1
	kindStream
	kindEnd
	kindContent
	kindRemoved
)

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

func appendBytes[T string | []byte](b []byte, content T) []byte {
	return append(appendNumbers(b, int64(len(content))), content...)
}

func readPosition(d *varint.Reader) Position { return Position{d.Number(), d.Number()} }
