package origin

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"iter"
)

const (
	magic       = "NSQO"
	blockHeader = len(magic) + 4 + 4 + 1
	entryHeader = 8 + 8 + 1
	// maxBlock bounds the size of a block in bytes, and so the effect of one damaged byte.
	maxBlock = 16 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A Key identifies a dead letter. The timestamp tells apart two messages that have the same ID because the
// clock was set back.
type Key struct {
	ID        uint64 // see idset.Key
	Timestamp int64
}

// An Entry is the encoded origin of one dead letter.
type Entry struct {
	Key
	Origin []byte
}

// Size returns an upper bound of the bytes by which entries with these origins enlarge a Log.
func Size(origins [][]byte) (size int64) {
	for _, o := range origins {
		if len(o) > 0 {
			size += int64(entryHeader + len(o))
		}
	}
	if size == 0 {
		return 0
	}
	return size + (1+2*size/maxBlock)*int64(blockHeader)
}

// appendBlocks appends the encoding of entries to b.
func appendBlocks(b []byte, entries []Entry) []byte {
	for len(entries) > 0 {
		start := len(b)
		b = append(append(b, magic...), 0, 0, 0, 0, 0, 0, 0, 0, format)
		for ; len(entries) > 0 && len(b)-start+entryHeader+len(entries[0].Origin) <= maxBlock; entries = entries[1:] {
			e := entries[0]
			b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, e.ID), uint64(e.Timestamp))
			b = append(append(b, byte(len(e.Origin))), e.Origin...)
		}
		binary.BigEndian.PutUint32(b[start+8:], uint32(len(b)-start-blockHeader))
		binary.BigEndian.PutUint32(b[start+4:], crc32.Checksum(b[start+8:], castagnoli))
	}
	return b
}

// A block is an encoded block whose checksum is correct.
type block []byte

// blocksIn yields the blocks in b with their offsets, and skips everything else.
func blocksIn(b []byte) iter.Seq2[int, block] {
	return func(yield func(int, block) bool) {
		for at := 0; ; {
			skipped := bytes.Index(b[at:], []byte(magic))
			at += skipped
			if skipped < 0 || len(b)-at < blockHeader {
				return
			}
			size := blockHeader + int(min(binary.BigEndian.Uint32(b[at+8:]), maxBlock))
			if size > min(maxBlock, len(b)-at) || crc32.Checksum(b[at+8:at+size], castagnoli) != binary.BigEndian.Uint32(b[at+4:]) {
				at++
				continue
			}
			if !yield(at, b[at:at+size]) {
				return
			}
			at += size
		}
	}
}

func (b block) format() int { return int(b[blockHeader-1]) }

// entries yields the entries, whose origins alias b.
func (b block) entries(yield func(Entry) bool) {
	for rest := b[blockHeader:]; len(rest) >= entryHeader; {
		end := entryHeader + int(rest[entryHeader-1])
		key := Key{binary.BigEndian.Uint64(rest), int64(binary.BigEndian.Uint64(rest[8:]))}
		if end > len(rest) || !yield(Entry{key, rest[entryHeader:end:end]}) {
			return
		}
		rest = rest[end:]
	}
}
