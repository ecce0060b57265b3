package origin

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/datadir"
)

var writeFixture = flag.String("write-fixture", "", "write the file of a new format to this path")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func originOf(n uint64) wire.Origin {
	if n%2 == 0 {
		return wire.Origin{Topic: "orders", Reason: wire.ReasonExpired, ID: fmt.Sprintf("%016x", n), Timestamp: int64(n) * 1000}
	}
	return wire.Origin{Topic: "orders", Channel: "billing", Reason: wire.ReasonAttempts, Attempts: 300, ID: fmt.Sprintf("%016x", n), Timestamp: int64(n) * 1000}
}

func entriesOf(from, to uint64) (entries []Entry) {
	for n := from; n < to; n++ {
		entries = append(entries, Entry{Key{n, 7}, Encode(originOf(n))})
	}
	return entries
}

func open(t *testing.T, path string) *Log {
	t.Helper()
	l, err := Open(datadir.OS, path)
	must(t, err)
	return l
}

func newLog(t *testing.T, entries uint64) *Log {
	t.Helper()
	l := open(t, filepath.Join(t.TempDir(), "t"+Suffix))
	add(t, l, 0, entries)
	return l
}

func add(t *testing.T, l *Log, from, to uint64) {
	t.Helper()
	must(t, l.Append(entriesOf(from, to), func() bool { return true }))
}

// found returns how many of the IDs have an origin, and compares each origin with originOf.
func found(t *testing.T, l *Log, from, to uint64) (count uint64) {
	t.Helper()
	r := l.Reader()
	for n := from; n < to; n++ {
		encoded, err := r.Find(Key{n, 7})
		must(t, err)
		if encoded == nil {
			continue
		}
		count++
		if *Decode(encoded) != originOf(n) {
			t.Fatalf("message %d has the origin %+v", n, Decode(encoded))
		}
	}
	return count
}

func TestFormat1FixtureOpens(t *testing.T) {
	if *writeFixture != "" {
		l := open(t, *writeFixture)
		add(t, l, 1, 3)
		add(t, l, 3, 4)
	}
	if got := found(t, open(t, filepath.Join("testdata", "format1"+Suffix)), 0, 10); got != 3 {
		t.Errorf("found %d origins, want 3", got)
	}
}

func TestLaterFormatIsRefused(t *testing.T) {
	b, path := appendBlocks(nil, entriesOf(0, 1)), filepath.Join(t.TempDir(), "t"+Suffix)
	b[blockHeader-1]++
	binary.BigEndian.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	must(t, os.WriteFile(path, b, 0o600))
	if _, err := Open(datadir.OS, path); err == nil || !strings.Contains(err.Error(), "later version") {
		t.Errorf("the error is %v, want one about a later version", err)
	}
}

func TestIndexIsSparse(t *testing.T) {
	l := newLog(t, 20_000)
	for _, l := range []*Log{l, open(t, l.path)} {
		if got := found(t, l, 0, 20_001); got != 20_000 || l.Len() != 20_000 || len(l.extents) > 30 {
			t.Errorf("found %d of %d origins in %d extents, want 20000 in at most 30", got, l.Len(), len(l.extents))
		}
	}
	var origins [][]byte
	for _, e := range entriesOf(0, 20_000) {
		origins = append(origins, e.Origin)
	}
	if Size(origins) < l.Size() {
		t.Errorf("the file has %d bytes, but Size returns %d", l.Size(), Size(origins))
	}
}

func TestReusedIDHasNoOrigin(t *testing.T) {
	if encoded, err := newLog(t, 1).Reader().Find(Key{0, 8}); encoded != nil || err != nil {
		t.Errorf("a message with another timestamp has the origin %q; error %v", encoded, err)
	}
}

func TestDamageAffectsOnlyItsBlock(t *testing.T) {
	l := newLog(t, 5000)
	b, err := os.ReadFile(l.path)
	must(t, err)
	b[len(b)/2] ^= 1
	must(t, os.WriteFile(l.path, append(b, b[:100]...), 0o600)) // with an incomplete block at the end
	add(t, open(t, l.path), 5000, 5010)
	l = open(t, l.path)
	if old, added := found(t, l, 0, 5000), found(t, l, 5000, 5010); old < 4700 || old == 5000 || added != 10 {
		t.Errorf("found %d of 5000 earlier origins and %d of 10 later ones", old, added)
	}
}

func TestOriginsOfUnqueuedMessagesAreRemoved(t *testing.T) {
	l := newLog(t, 10)
	before, _ := os.ReadFile(l.path)
	must(t, l.Append(entriesOf(10, 20), func() bool { return false }))
	if after, _ := os.ReadFile(l.path); !bytes.Equal(before, after) || l.Len() != 10 {
		t.Errorf("the log has %d entries in %d bytes, want 10 in %d", l.Len(), len(after), len(before))
	}
}

func TestRetainKeepsNeededAndLaterEntries(t *testing.T) {
	l := newLog(t, 3000)
	queued := l.Queued()
	add(t, l, 3000, 5000)
	must(t, l.Retain(queued, func(id uint64) bool { return id%100 == 0 }))
	for _, l := range []*Log{l, open(t, l.path)} {
		if needed, later := found(t, l, 0, 3000), found(t, l, 3000, 5000); needed != 30 || later != 2000 {
			t.Errorf("found %d needed and %d later origins, want 30 and 2000", needed, later)
		}
	}
	must(t, l.Retain(l.Queued(), func(uint64) bool { return false }))
	if files, _ := os.ReadDir(filepath.Dir(l.path)); len(files) > 0 {
		t.Errorf("the empty log has the files %v", files)
	}
}

func TestDecodeRejectsInvalidOrigins(t *testing.T) {
	valid := Encode(originOf(0))
	for n := range valid {
		if o := Decode(valid[:n]); o != nil {
			t.Errorf("%d of %d bytes decode as %+v", n, len(valid), o)
		}
	}
	if o := Decode(append(valid, '/')); o != nil {
		t.Errorf("an invalid channel decodes as %+v", o)
	}
}
