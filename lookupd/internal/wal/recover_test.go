package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
)

// stored writes a log, and returns its directory, its only segment, and its content with and
// without the last append. That append occupies the bytes from at to end.
func stored(t *testing.T) (dir, path string, whole, without string, at, end int) {
	t.Helper()
	l, dir := newLog(t)
	must(t, l.StoreLogs(entriesFrom(1, 3)))
	must(t, l.StoreLog(entry(4, "single")))
	must(t, l.DeleteRange(4, 4))
	must(t, l.StoreLog(entry(4, "other")))
	without, at = contentOf(t, l), int(l.segments[0].end)
	must(t, l.StoreLogs([]*raft.Log{entry(5, strings.Repeat("y", 700)), entry(6, strings.Repeat("z", 900))}))
	whole, end = contentOf(t, l), int(l.segments[0].end)
	must(t, l.Close())
	if end-at != 4*sector {
		t.Fatalf("test setup: the last append uses %d bytes, want four sectors", end-at)
	}
	return dir, segmentPath(dir, 1), whole, without, at, end
}

// A power failure may lose any sectors of the last append, and the latest updates of the mark. The
// acknowledged entries must survive, and the log must accept more.
func TestTornAppendIsDropped(t *testing.T) {
	dir, path, whole, without, at, end := stored(t)
	file, err := os.ReadFile(path)
	must(t, err)
	for lost := range 1 << 4 { // a bit for each sector
		for _, cut := range []bool{false, true} { // the file's new size was lost too
			torn := bytes.Clone(file)
			for i := range 4 {
				if lost>>i&1 == 1 {
					clear(torn[at+i*sector : at+(i+1)*sector])
				}
			}
			want := without
			if lost == 0 {
				want = whole
			}
			if cut {
				torn, want = torn[:end-sector], without
			}
			must(t, os.WriteFile(path, torn, 0o600))
			must(t, os.Remove(filepath.Join(dir, MarkFile)))
			l := open(t, dir)
			if got := contentOf(t, l); got != want {
				t.Errorf("sectors %04b lost, truncated: %v: got %.40s, want %.40s", lost, cut, got, want)
			}
			last, _ := l.LastIndex()
			must(t, l.StoreLog(entry(last+1, "more")))
			must(t, l.Close())
			if got := contentOf(t, open(t, dir)); got != want+" more" {
				t.Errorf("sectors %04b lost, truncated: %v, after one more append: got %.40s, want %.40s", lost, cut, got, want+" more")
			}
		}
	}
}

// The mark distinguishes a lost acknowledged append from a torn one.
func TestLossOfTheLastSyncedFrameIsDetected(t *testing.T) {
	dir, path, _, _, at, end := stored(t)
	file, err := os.ReadFile(path)
	must(t, err)
	for name, damaged := range map[string][]byte{
		"truncated": file[:at],
		"zeros":     append(bytes.Clone(file[:at]), make([]byte, end-at)...),
	} {
		must(t, os.WriteFile(path, damaged, 0o600))
		if _, err := Open(dir, "me", accept); err == nil || !strings.Contains(err.Error(), "the log ends at frame 4, but frame 5 was already synced") {
			t.Errorf("%s: got %v, want an error that frame 5 is missing", name, err)
		}
	}
}

// The check must work without the mark.
func TestFlippedBitIsDetectedOrHarmless(t *testing.T) {
	t.Parallel()
	dir, path, whole, _, _, end := stored(t)
	file, err := os.ReadFile(path)
	must(t, err)
	must(t, os.Remove(filepath.Join(dir, MarkFile)))
	file = file[:end+2*sector] // drops the padding, which is slow to scan
	refused := 0
	for i := 0; i < end; i += 3 {
		flipped := bytes.Clone(file)
		flipped[i] ^= 1 << (i % 8)
		must(t, os.WriteFile(path, flipped, 0o600))
		l, err := Open(dir, "me", accept)
		if err != nil {
			refused++
			continue
		}
		if got := contentOf(t, l); got != whole {
			t.Errorf("a bit of byte %d: got %.60s, want %.60s", i, got, whole)
		}
		must(t, l.Close())
	}
	if refused < end/6 {
		t.Errorf("%d of %d flips were detected, want at least half", refused, end/3)
	}
}

// A zeroed sector is corruption, not a torn write, if another frame follows it.
func TestZeroedSectorBeforeTheLastFrameIsDetected(t *testing.T) {
	dir, path, whole, _, at, _ := stored(t)
	file, err := os.ReadFile(path)
	must(t, err)
	must(t, os.Remove(filepath.Join(dir, MarkFile)))
	for from := 0; from < at; from += sector {
		damaged := bytes.Clone(file)
		clear(damaged[from : from+sector])
		must(t, os.WriteFile(path, damaged, 0o600))
		if l, err := Open(dir, "me", accept); err == nil {
			t.Errorf("sector %d: got %.60s, want an error; the intact log is %.60s", from/sector, contentOf(t, l), whole)
		}
	}
}

// The missing segment is either in the middle or the last one.
func TestMissingSegmentIsDetected(t *testing.T) {
	l, dir := newLog(t)
	for i := range uint64(70) {
		must(t, l.StoreLog(entry(i+1, strings.Repeat("x", 100<<10))))
	}
	must(t, l.Close())
	paths, err := filepath.Glob(filepath.Join(dir, "*"+segmentSuffix))
	if err != nil || len(paths) < 4 {
		t.Fatalf("test setup: %d segments, %v; want at least 4", len(paths), err)
	}
	for _, which := range []int{1, len(paths) - 1} {
		away := paths[which] + ".away"
		must(t, os.Rename(paths[which], away))
		if _, err := Open(dir, "me", accept); err == nil {
			t.Errorf("without segment %d of %d: Open succeeded, want an error", which+1, len(paths))
		}
		must(t, os.Rename(away, paths[which]))
	}
	open(t, dir)
}

func TestOpenRejectsALaterFormat(t *testing.T) {
	dir, path, _, _, _, _ := stored(t)
	file, err := os.ReadFile(path)
	must(t, err)
	file[11]++
	binary.BigEndian.PutUint32(file[sector-4:], crc32.Checksum(file[:sector-4], castagnoli))
	must(t, os.WriteFile(path, file, 0o600))
	if _, err := Open(dir, "me", accept); !errors.Is(err, raftguard.ErrLaterVersion) {
		t.Errorf("got %v, want ErrLaterVersion", err)
	}
}
