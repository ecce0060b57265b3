// Package lineage decides, without clocks, whether one copy of a primary's messages may
// replace another.
//
// A primary numbers its replication stream with positions. Each process starts at a random
// position, so a data path that was restored from a backup does not reuse the positions it
// has forgotten. A replica stores the Span of positions that each copy received. The primary
// stores its History: the spans whose messages it still has or has finished. A resend
// replaces only the copies whose spans lie within that history.
package lineage

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"slices"
)

// A Span is an inclusive range of positions. The zero Span is unknown, and nothing covers it.
type Span struct {
	First uint64 `json:"first,string"`
	Last  uint64 `json:"last,string"`
	// Crashed is set in a history if the primary has crashed since. Its files could not be
	// verified then.
	Crashed bool `json:"crashed,omitempty"`
}

// Spans is a list of spans, the oldest first.
type Spans []Span

// Find returns the span that contains inner.
func (all Spans) Find(inner Span) (Span, bool) {
	for _, s := range all {
		if inner.First != 0 && s.First <= inner.First && inner.Last <= s.Last {
			return s, true
		}
	}
	return Span{}, false
}

// Covers reports whether Find succeeds for each span of inner.
func (all Spans) Covers(inner Spans) bool {
	return !slices.ContainsFunc(inner, func(s Span) bool { _, ok := all.Find(s); return !ok })
}

// A Report is an nsqd's answer to LINEAGE for one primary.
type Report struct {
	// Replaced covers the copies that a complete, synced resend has made redundant.
	Replaced Spans `json:"replaced"`
	// Primary is set if the nsqd is that primary. Only then is History meaningful.
	Primary bool  `json:"primary"`
	History Spans `json:"history"`
}

const (
	// maxSpans bounds a history. A copy from more restarts ago is delivered instead of deleted.
	maxSpans = 128
	spanSize = 8 + 8 + 1

	// A file holds a CRC-32 of the rest, the format number, a seal of 8 bytes and the spans.
	format     = 1
	headerSize = 4 + 1 + 8
)

// Append appends the number of spans, which must be below 256, and the spans.
func (all Spans) Append(b []byte) []byte {
	b = append(b, byte(len(all)))
	for _, s := range all {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s.First), s.Last)
		if b = append(b, 0); s.Crashed {
			b[len(b)-1] = 1
		}
	}
	return b
}

// Decode reads what Append wrote and ignores any bytes after it. ok is false if b is too short.
func Decode(b []byte) (all Spans, ok bool) {
	if len(b) == 0 || len(b) < 1+int(b[0])*spanSize {
		return nil, false
	}
	for s := range slices.Chunk(b[1:1+int(b[0])*spanSize], spanSize) {
		all = append(all, Span{binary.BigEndian.Uint64(s), binary.BigEndian.Uint64(s[8:]), s[16] != 0})
	}
	return all, true
}

// Load returns the spans stored at path. A missing, damaged or unknown file has none, which
// can cause duplicates but never permits a deletion.
func Load(path string) Spans {
	all, _ := load(path)
	return all
}

func load(path string) (all Spans, seal uint64) {
	b, err := os.ReadFile(path)
	if err != nil || len(b) < headerSize || b[4] != format {
		return nil, 0
	}
	all, ok := Decode(b[headerSize:])
	if !ok || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[4:headerSize+1+len(all)*spanSize]) {
		return nil, 0
	}
	return all, binary.BigEndian.Uint64(b[5:])
}

// Store writes the spans to path, and with sync waits for the disk. It overwrites the file in
// place, which is cheap and works on a full disk.
func Store(path string, all Spans, sync bool) error { return store(path, all, 0, sync) }

func store(path string, all Spans, seal uint64, sync bool) error {
	b := all.Append(binary.BigEndian.AppendUint64([]byte{4: format}, seal))
	binary.BigEndian.PutUint32(b, crc32.ChecksumIEEE(b[4:]))
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(b); err == nil && sync {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
