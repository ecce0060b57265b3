package wal

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// A history is a closed log that was written according to a fuzz input.
type history struct {
	dir           string
	segments      []string
	before, after string // the content without and with the last write
	at, end       int    // the extent of the last write in the last segment
	oldMark       []byte // the mark before the last write
}

// writeHistory runs one write for each byte of script. The low two bits select an append, an
// append to a new segment, a truncation or a batch; the others select its size.
func writeHistory(t *testing.T, script []byte) *history {
	l, dir := newLog(t)
	h := &history{dir: dir}
	must(t, l.StoreLog(entry(1, "first")))
	if len(script) == 0 {
		script = []byte{0}
	}
	for step, op := range script[:min(len(script), 12)] {
		last, size := l.entries.last(), int(op>>2)
		if op&3 == 1 {
			s, err := newSegment(dir, "me", l.next)
			must(t, err)
			l.segments = append(l.segments, s)
		}
		tail := l.segments[len(l.segments)-1]
		h.before, h.at, h.oldMark = contentOf(t, l), int(tail.end), readFile(t, filepath.Join(dir, MarkFile))
		data := fmt.Sprint(step, strings.Repeat("x", 30*size))
		switch {
		case op&3 == 2 && last > 1:
			must(t, l.DeleteRange(2+uint64(size)%(last-1), last))
		case op&3 == 3: // sectors of zeros look like sectors that were never written
			must(t, l.StoreLogs([]*raft.Log{entry(last+1, string(make([]byte, 30*size))), entry(last+2, data)}))
		default:
			must(t, l.StoreLog(entry(last+1, data)))
		}
		h.end = int(tail.end)
	}
	h.after = contentOf(t, l)
	for _, s := range l.segments {
		must(t, s.file.Truncate(s.end+2*sector)) // so that most offsets hit data
		h.segments = append(h.segments, s.file.Name())
	}
	must(t, l.Close())
	return h
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return b
}

// wantWritable checks that a recovered log accepts an entry and keeps everything over a restart.
func wantWritable(t *testing.T, l *Log) {
	t.Helper()
	want := contentOf(t, l) + " more"
	must(t, l.StoreLog(entry(l.entries.last()+1, "more")))
	must(t, l.Close())
	if got := contentOf(t, open(t, l.dir)); got != want {
		t.Errorf("after an append and a restart: %q, want %q", got, want)
	}
}

// FuzzDamagedLog overwrites or truncates a segment. Open must return exactly the
// acknowledged entries, or fail and leave the segment unchanged.
func FuzzDamagedLog(f *testing.F) {
	f.Add([]byte{0, 0x81, 2, 0xff}, uint8(0), uint16(530), []byte{1}, false)
	f.Add([]byte{0xfc}, uint8(0), uint16(3*sector), make([]byte, sector), false)
	f.Add([]byte{0xfc, 1, 0xff}, uint8(1), uint16(1500), []byte{}, true)
	f.Add([]byte{0}, uint8(0), uint16(4*sector), []byte("after the end"), false)
	f.Fuzz(func(t *testing.T, script []byte, segment uint8, offset uint16, patch []byte, truncate bool) {
		h := writeHistory(t, script)
		path := h.segments[int(segment)%len(h.segments)]
		b := readFile(t, path)
		at := int(offset) % len(b)
		if n := copy(b[at:], patch); truncate {
			b = b[:at+n]
		}
		must(t, os.WriteFile(path, b, 0o600))
		l, err := Open(h.dir, "me", accept)
		if err != nil {
			if !bytes.Equal(readFile(t, path), b) {
				t.Errorf("Open modified the log that it rejected with %q", err)
			}
			return
		}
		if got := contentOf(t, l); got != h.after {
			t.Errorf("recovered %q, want %q", got, h.after)
		}
		wantWritable(t, l)
	})
}

// FuzzTornWrite loses sectors of the last write, as a power failure does. Open must succeed, with
// that write applied completely or not at all.
func FuzzTornWrite(f *testing.F) {
	f.Add([]byte{0xfc}, uint16(0b0101), uint8(0))
	f.Add([]byte{0, 0, 2}, uint16(1), uint8(0))
	f.Add([]byte{0x41, 0xff}, uint16(0b10), uint8(3))
	f.Add([]byte{0xfd}, uint16(0), uint8(200))
	f.Fuzz(func(t *testing.T, script []byte, lost uint16, cut uint8) {
		h := writeHistory(t, script)
		path := h.segments[len(h.segments)-1]
		b := readFile(t, path)
		for at := h.at; at < h.end; at, lost = at+sector, lost>>1 {
			if lost&1 == 1 {
				clear(b[at : at+sector])
			}
		}
		must(t, os.WriteFile(path, b[:max(h.at, len(b)-int(cut)*sector)], 0o600))
		must(t, os.WriteFile(filepath.Join(h.dir, MarkFile), h.oldMark, 0o600))
		l := open(t, h.dir)
		if got := contentOf(t, l); got != h.before && got != h.after {
			t.Errorf("recovered %q, want %q or %q", got, h.before, h.after)
		}
		wantWritable(t, l)
	})
}

// FuzzFrameContent tests the decoder with frames that have valid checksums. Open must fail, or
// every entry of the log must be readable.
func FuzzFrameContent(f *testing.F) {
	f.Add(uint32(storeEntries), appendEntry(appendEntry(nil, entry(4, "a")), entry(9, "b")))
	f.Add(uint32(storeEntries), appendEntry(nil, entry(2, "overlap")))
	f.Add(uint32(truncateEntries), []byte{0, 0, 0, 0, 0, 0, 0, 2})
	f.Add(uint32(truncateEntries), []byte{1})
	f.Fuzz(func(t *testing.T, kind uint32, content []byte) {
		l, dir := newLog(t)
		must(t, l.StoreLogs(entriesFrom(1, 3)))
		_, _, err := l.write(append(l.frameBuffer(), content...), kind)
		must(t, err)
		must(t, l.Close())
		if l, err = Open(dir, "me", accept); err != nil {
			return
		}
		defer l.Close()
		if kind == truncateEntries && len(content) != 8 {
			t.Errorf("a deletion with an index of %d bytes was applied", len(content))
		}
		for i := range l.entries.locations {
			var e raft.Log
			index := l.entries.first + uint64(i)
			if err := l.GetLog(index, &e); err != nil || e.Index != index {
				t.Errorf("entry %d: got index %d, %v", index, e.Index, err)
			}
		}
	})
}
