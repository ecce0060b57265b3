package diskqueue

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
)

// FuzzOpen opens and drains arbitrary files. Every returned message must be within the size limits, the depth must
// end at 0, and the queue must work afterwards.
func FuzzOpen(f *testing.F) {
	valid := frame(frame(nil, message(1)), message(2))
	f.Add([]byte("2\n0,0\n0,62\n"), valid, valid)
	f.Add([]byte("4\n0,0\n1,62\n"), valid, append(valid, 0, 0, 0))
	f.Add([]byte("-1\n5,9\n1,999999999999\n"), valid, []byte{})
	f.Add([]byte("9223372036854775807\n0,0\n1152921504606846976,0\n"), valid[5:], valid)
	f.Add([]byte{}, binary.BigEndian.AppendUint32(nil, 1<<31-1), make([]byte, 100))
	f.Fuzz(func(t *testing.T, meta, first, second []byte) {
		dir := t.TempDir()
		for name, b := range map[string][]byte{"t.diskqueue.meta.dat": meta, segmentName(0): first, segmentName(1): second} {
			if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		q := mustOpen(t, dir, Options{MaxBytesPerFile: 200, MinMessage: 22, MaxMessage: 100, Plausible: plausible, SyncEvery: -1})
		for _, m := range consume(t, q) {
			if len(m) < 22 || len(m) > 100 || !plausible([]byte(m)) {
				t.Fatalf("got the invalid message %q", m)
			}
		}
		mustPut(t, q, message(7), message(8))
		want(t, consume(t, q), []string{message(7), message(8)})
		if err := q.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// FuzzChecksums applies arbitrary changes to a segment or to its checksum file. A changed checksum file
// must lose no message, and a changed segment must not yield a known ID with other content.
func FuzzChecksums(f *testing.F) {
	f.Add(true, uint16(35), []byte{0xff})
	f.Add(true, uint16(43), []byte{nsqFrameSize})
	f.Add(true, uint16(60), make([]byte, 90))
	f.Add(false, uint16(0), appendEntries(nil, frame(nil, nsqMessage(1, 2, 99, "stale")), 0))
	f.Add(false, uint16(50), make([]byte, 100))
	f.Fuzz(func(t *testing.T, inSegment bool, offset uint16, data []byte) {
		dir, o, all := t.TempDir(), checksumOptions(new(reports)), nsqMessages(0, 10)
		q := mustOpen(t, dir, o)
		mustPut(t, q, all...)
		name := checksumName(0)
		if inSegment {
			name = segmentName(0)
		}
		edit(t, dir, name, func(b []byte) []byte { copy(b[int(offset)%len(b):], data); return b })
		got := drain(t, q)
		if !inSegment {
			want(t, got, all)
		}
		for i, m := range got {
			at := q.Held(int64(i)).Offset
			if original := all[at/nsqFrameSize]; at%nsqFrameSize == 0 && m[idAt:headerSize] == original[idAt:headerSize] && m != original {
				t.Errorf("got %q, want %q", m, original)
			}
		}
	})
}
