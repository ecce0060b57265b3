package redo

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"path/filepath"

	"nsqraft/nsqd/internal/varint"
)

const (
	// Format is the version of the log's files.
	Format = 2

	magic      = "RDO"
	headerSize = 36

	// firstFrame is the offset of a generation in its file. The end mark before it has its own page.
	firstFrame = 4096
)

// FileNames has the file of the even generations, and that of the odd ones.
var FileNames = [2]string{"nsqd.redo.0", "nsqd.redo.1"}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// A header identifies the place of a frame in a log.
type header struct {
	id, generation uint64
	previous       int64 // bytes of the previous generation that recovery needs
}

// parseHeader returns the unverified header at the start of b.
func parseHeader(b []byte) (h header, ok bool) {
	if len(b) < headerSize || !bytes.HasPrefix(b, []byte(magic)) {
		return header{}, false
	}
	if format := b[len(magic)]; format < 1 || format > Format {
		return header{}, false
	}
	return header{binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:]), int64(binary.BigEndian.Uint64(b[24:]))}, true
}

// parseFrame returns the frame at the start of b, or nil if there is no intact one.
func parseFrame(b []byte) (header, []byte) {
	h, ok := parseHeader(b)
	if !ok {
		return header{}, nil
	}
	end := headerSize + int64(binary.BigEndian.Uint32(b[32:]))
	if end > int64(len(b)) || checksum(b[8:end]) != binary.BigEndian.Uint32(b[4:]) {
		return header{}, nil
	}
	return h, b[:end]
}

type kind byte

const (
	kindSize kind = iota + 1
	kindData
	kindSame
	kindEnd
	kindContent
	kindRemoved
)

// A record is a decoded change of a file.
type record struct {
	kind   kind
	name   string
	offset int64  // of data, or the size of the file
	data   []byte // a part of the frame
}

// readRecord decodes the next record of a frame. d.Rest is not empty.
func readRecord(d *varint.Reader, frame []byte) (r record, ok bool) {
	r.kind = kind(d.Rest[0])
	d.Rest = d.Rest[1:]
	r.name = string(d.Bytes())
	switch r.kind {
	case kindSize:
		r.offset = d.Number()
	case kindData:
		r.offset = d.Number()
		r.data = d.Bytes()
	case kindSame:
		r.offset = d.Number()
		n, from := d.Number(), d.Number()
		if from+n > int64(len(frame)) {
			return r, false
		}
		r.data = frame[from : from+n]
	case kindContent:
		r.data = d.Bytes()
	case kindEnd, kindRemoved:
	default:
		return r, false
	}
	return r, !d.Invalid && filepath.IsLocal(r.name) && filepath.Base(r.name) == r.name
}
