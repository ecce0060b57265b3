package diskqueue

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// nsqMessage returns a message with nsqd's header.
func nsqMessage(timestamp, attempts, id int, body string) string {
	header := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(nil, uint64(timestamp)), uint16(attempts))
	return string(fmt.Appendf(header, "%016x%s", id, body))
}

// nsqFrameSize is the size of the frames of nsqMessages.
const nsqFrameSize = prefix + headerSize + 10

func nsqMessages(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, nsqMessage(1e18+i, 0, i, fmt.Sprintf("BODY %04dX", i)))
	}
	return all
}

func hasHexID(head []byte) bool {
	return len(bytes.Trim(head[idAt:headerSize], "0123456789abcdef")) == 0
}

func checksumOptions(r *reports) Options {
	return Options{Checksums: true, MinMessage: headerSize, Plausible: hasHexID, SyncEvery: -1, SyncTimeout: time.Hour, Failed: r.add}
}

func checksumName(n int) string { return fmt.Sprintf("t.diskqueue.%06d.crc", n) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// edit replaces the content of a file with the result of change.
func edit(t testing.TB, dir, name string, change func([]byte) []byte) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(dir, name))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, name), change(content), 0o600))
}

func flip(offsets ...int) func([]byte) []byte {
	return func(b []byte) []byte {
		for _, offset := range offsets {
			b[offset] ^= 1
		}
		return b
	}
}

func without(all []string, indexes ...int) (rest []string) {
	for i, m := range all {
		if !slices.Contains(indexes, i) {
			rest = append(rest, m)
		}
	}
	return rest
}

func readSnapshot(t testing.TB, s *Snapshot) (all []string, damaged bool) {
	t.Helper()
	defer s.Close()
	damaged, err := s.Read(func(frames []byte, _ int) error {
		for len(frames) > 0 {
			end := prefix + binary.BigEndian.Uint32(frames)
			all, frames = append(all, string(frames[prefix:end])), frames[end:]
		}
		return nil
	})
	must(t, err)
	return all, damaged
}

// wantUnread checks that Peek, a Snapshot and Next all return the messages.
func wantUnread(t testing.TB, q *Queue, messages []string, damaged bool) {
	t.Helper()
	var got []string
	peekDamaged, err := q.Peek(Position{}, func(_ Position, m []byte) bool {
		got = append(got, string(m))
		return true
	})
	must(t, err)
	want(t, got, messages)
	got, snapshotDamaged := readSnapshot(t, q.Snapshot())
	want(t, got, messages)
	if peekDamaged != damaged || snapshotDamaged != damaged || q.HasDamage() != damaged {
		t.Errorf("damage: Peek %v, Snapshot %v, HasDamage %v; want %v", peekDamaged, snapshotDamaged, q.HasDamage(), damaged)
	}
	want(t, drain(t, q), messages)
}

func rereadAll(t testing.TB, q *Queue, held int) (all []string) {
	t.Helper()
	var records []Record
	for i := range held {
		records = append(records, q.Held(int64(i)))
	}
	messages, err := q.Reread(records)
	must(t, err)
	for _, m := range messages {
		if m != nil {
			all = append(all, string(m))
		}
	}
	return all
}

func TestChecksumsDetectCorruptionOnEveryReadPath(t *testing.T) {
	const at, body = 3*nsqFrameSize + prefix, headerSize + 2
	for name, tt := range map[string]struct {
		damage func([]byte) []byte
		lost   []int
	}{
		"body":            {flip(at + body), []int{3}},
		"timestamp":       {flip(at + 1), []int{3}},
		"attempts":        {flip(at + attemptsAt), nil},
		"ID":              {flip(at + idAt + 4), nil},
		"ID of the next":  {flip(2*nsqFrameSize + prefix + headerSize - 1), nil},
		"first message":   {flip(prefix + body), []int{0}},
		"last message":    {flip(10*nsqFrameSize - 1), []int{9}},
		"adjacent bodies": {flip(at+body, at+nsqFrameSize+body), []int{3, 4}},
		"doubled length":  {func(b []byte) []byte { b[at-1] += nsqFrameSize; return b }, []int{3}},
	} {
		for _, when := range []string{"open", "closed", "killed", "without the option", "held"} {
			t.Run(name+"/"+when, func(t *testing.T) {
				var r reports
				dir, o, all := t.TempDir(), checksumOptions(&r), nsqMessages(0, 10)
				q := mustOpen(t, dir, o)
				mustPut(t, q, all...)
				switch when {
				case "held":
					drain(t, q)
				case "killed":
					dir = crash(t, dir)
				case "closed", "without the option":
					must(t, q.Close())
				}
				edit(t, dir, segmentName(0), tt.damage)
				left := without(all, tt.lost...)
				if when == "held" {
					got, _ := readSnapshot(t, q.SnapshotHeld())
					want(t, got, left)
					want(t, rereadAll(t, q, len(all)), left)
					q.Release(int64(len(all)))
				} else {
					o.Checksums = when != "without the option"
					if when != "open" {
						q = mustOpen(t, dir, o)
					}
					wantUnread(t, q, left, tt.lost != nil)
					want(t, rereadAll(t, q, len(left)), left)
					q.Release(int64(len(left)))
				}
				// Reread reports a corrected header again.
				if n := len(damages(&r)); n != len(r.all()) || n == 0 || (n > 1 && tt.lost != nil) {
					t.Errorf("reported %v, want the damage once", r.all())
				}
				if _, err := os.Stat(filepath.Join(dir, segmentName(0)+".bad")); err != nil || !q.Drained() {
					t.Errorf("drained %v, preserved file: %v; want a drained queue and a .bad file", q.Drained(), err)
				}
			})
		}
	}
}

func TestSizeExcludesMessagesThatAreKnownToBeCorrupt(t *testing.T) {
	dir := t.TempDir()
	q := mustOpen(t, dir, checksumOptions(new(reports)))
	wantSize := func(n int64) {
		t.Helper()
		if messages, bytes := q.UnreadSize(); messages != n || q.Depth() != n || bytes != n*nsqFrameSize {
			t.Errorf("%d messages in %d bytes, depth %d; want %d messages", messages, bytes, q.Depth(), n)
		}
	}
	mustPut(t, q, nsqMessages(0, 10)...)
	edit(t, dir, segmentName(0), flip(nsqFrameSize-1, 4*nsqFrameSize-1, 5*nsqFrameSize-1, 8*nsqFrameSize-1))
	_, err := q.Next(1, 1)
	must(t, err)
	wantSize(8)
	for range 2 {
		readSnapshot(t, q.Snapshot())
		wantSize(5)
	}
	for left := int64(4); left >= 0; left-- {
		_, err := q.Next(1, 1)
		must(t, err)
		wantSize(left)
	}
}

func TestDamagedChecksumFileLosesNoMessage(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"empty":        func([]byte) []byte { return nil },
		"torn":         func(b []byte) []byte { return b[:len(b)/2+7] },
		"zeros":        func(b []byte) []byte { clear(b[4096:16384]); return b },
		"every field":  flip(0, entrySize+7, 2*entrySize+entryLengthAt, 3*entrySize+entryAttemptsAt, 4*entrySize+entryIDAt, 5*entrySize+entryContentAt, 6*entrySize+entryChecksumAt),
		"shifted":      func(b []byte) []byte { return b[5:] },
		"out of order": func(b []byte) []byte { return slices.Concat(b[500*entrySize:], b[:500*entrySize]) },
	} {
		t.Run(name, func(t *testing.T) {
			var r reports
			dir, all := t.TempDir(), nsqMessages(0, 1010)
			q := mustOpen(t, dir, checksumOptions(&r))
			mustPut(t, q, all[:1000]...)
			must(t, q.Close())
			edit(t, dir, checksumName(0), damage)
			q = mustOpen(t, dir, checksumOptions(&r))
			mustPut(t, q, all[1000:]...)
			wantUnread(t, q, all, false)
			want(t, rereadAll(t, q, len(all)), all)
			if len(r.all()) > 0 {
				t.Errorf("reported %v, want nothing", r.all())
			}
		})
	}
}

// A power failure loses the unsynced messages but not their entries, and upstream then writes in their place.
func TestStaleChecksumsLoseNoMessage(t *testing.T) {
	twins := func(from, to int) (all []string) {
		for i := from; i < to; i++ {
			all = append(all, nsqMessage(7, 0, i, "same"))
		}
		return all
	}
	for name, tt := range map[string]struct{ old, new []string }{
		"same size":          {nsqMessages(10, 20), nsqMessages(20, 35)},
		"other size":         {nsqMessages(10, 20), twins(20, 40)},
		"same body":          {[]string{nsqMessage(1, 0, 10, "same")}, []string{nsqMessage(2, 0, 11, "same")}},
		"same MPUB, shifted": {twins(10, 20), twins(11, 21)},
	} {
		t.Run(name, func(t *testing.T) {
			var r reports
			dir, synced := t.TempDir(), nsqMessages(0, 10)
			q := mustOpen(t, dir, checksumOptions(&r))
			mustPut(t, q, synced...)
			must(t, q.flush(false))
			mustPut(t, q, tt.old...)
			dir = crash(t, dir)
			must(t, os.Truncate(filepath.Join(dir, segmentName(0)), 10*nsqFrameSize))
			other := openUpstream(dir, 1<<20)
			for _, m := range tt.new {
				must(t, other.Put([]byte(m)))
			}
			must(t, other.Close())

			q = mustOpen(t, dir, checksumOptions(&r))
			later := nsqMessages(100, 103)
			mustPut(t, q, later...)
			wantUnread(t, q, slices.Concat(synced, tt.new, later), false)
			if len(r.all()) > 0 {
				t.Errorf("reported %v, want nothing", r.all())
			}
		})
	}
}

// Entries that a crash has left after the end of the segment must not hide the entries of later messages.
func TestMessagesAfterATruncatedTailHaveChecksums(t *testing.T) {
	dir, o := t.TempDir(), checksumOptions(new(reports))
	q := mustOpen(t, dir, o)
	mustPut(t, q, nsqMessages(0, 10)...)
	dir = crash(t, dir)
	edit(t, dir, segmentName(0), func(b []byte) []byte { return b[:4*nsqFrameSize+9] })
	q = mustOpen(t, dir, o)
	mustPut(t, q, nsqMessages(20, 23)...)
	edit(t, dir, segmentName(1), flip(nsqFrameSize-1))
	wantUnread(t, q, append(nsqMessages(0, 4), nsqMessages(21, 23)...), true)
}

func TestDistrustSkipsOnlyReplaceableUnverifiedMessages(t *testing.T) {
	all := nsqMessages(0, 20)
	replaceable := func(m []byte) bool { return !slices.Contains(all[18:], string(m)) }
	for name, tt := range map[string]struct {
		powerFailure func(dir string) error
		left         []string
	}{
		"entries lost": {func(dir string) error { return os.Truncate(filepath.Join(dir, checksumName(1)), 5*entrySize) }, slices.Concat(all[:15], all[18:])},
		"file lost":    {func(dir string) error { return os.Remove(filepath.Join(dir, checksumName(1))) }, slices.Concat(all[:10], all[18:])},
	} {
		t.Run(name, func(t *testing.T) {
			var r reports
			dir, o := t.TempDir(), checksumOptions(&r)
			o.MaxBytesPerFile = 10 * nsqFrameSize
			q := mustOpen(t, dir, o)
			mustPut(t, q, all[:10]...)
			must(t, q.flush(false))
			mustPut(t, q, all[10:]...)
			dir = crash(t, dir)
			must(t, tt.powerFailure(dir))
			edit(t, dir, segmentName(1), func(b []byte) []byte { clear(b[7*nsqFrameSize-5:][:5]); return b })
			must(t, mustOpen(t, dir, o).Close()) // the doubt outlasts a restart

			q = mustOpen(t, dir, o)
			q.Distrust(replaceable)
			wantUnread(t, q, tt.left, true)
			if len(r.all()) != 1 {
				t.Errorf("reported %v, want one report", r.all())
			}
		})
	}
}

func TestSkipTornSkipsOnlyUnverifiedMessagesWithAZeroedSector(t *testing.T) {
	var all []string
	for i, filler := range []string{"\x00", "a", "b", "c"} {
		all = append(all, nsqMessage(1e18+i, 0, i, strings.Repeat(filler, 2*sectorSize)))
	}
	for skip, left := range map[bool]int{true: 3, false: 4} {
		dir, o := t.TempDir(), checksumOptions(new(reports))
		o.SkipTorn = skip
		mustPut(t, mustOpen(t, dir, o), all...)
		dir = crash(t, dir)
		must(t, os.Truncate(filepath.Join(dir, checksumName(0)), entrySize))
		edit(t, dir, segmentName(0), func(b []byte) []byte { clear(b[5*sectorSize:][:sectorSize]); return b })
		got, _ := readSnapshot(t, mustOpen(t, dir, o).Snapshot())
		if len(got) != left || (skip && !slices.Equal(got, without(all, 2))) {
			t.Errorf("with SkipTorn %t, %d messages were read, want %d without the torn one", skip, len(got), left)
		}
	}
}

func TestUncheckedSegmentsStayUncheckedOnceRecorded(t *testing.T) {
	dir, o := t.TempDir(), checksumOptions(new(reports))
	all := []string{nsqMessage(1e18, 0, 0, strings.Repeat("\x00", 2*sectorSize))}
	o.Checksums = false
	mustPut(t, mustOpen(t, dir, o), all...)
	dir = crash(t, dir)
	o.Checksums, o.SkipTorn, o.Unchecked = true, true, true
	q := mustOpen(t, dir, o)
	must(t, q.RecordUnchecked())
	o.Unchecked = false
	wantUnread(t, mustOpen(t, crash(t, dir), o), all, false)
	wantUnread(t, q, all, false)
}

func TestDistrustEndsWithItsSnapshot(t *testing.T) {
	dir, all := t.TempDir(), nsqMessages(0, 10)
	q := mustOpen(t, dir, checksumOptions(new(reports)))
	mustPut(t, q, all...)
	edit(t, dir, checksumName(0), flip(2*entrySize))
	earlier := q.Snapshot()
	q.Distrust(func([]byte) bool { return true })
	readSnapshot(t, earlier)
	edit(t, dir, checksumName(0), flip(4*entrySize))
	readSnapshot(t, q.Snapshot())
	edit(t, dir, checksumName(0), flip(3*entrySize))
	wantUnread(t, q, without(all, 2, 4), true)
}

func TestSegmentsWithoutChecksumsOpenWhole(t *testing.T) {
	var r reports
	dir, o, all := t.TempDir(), checksumOptions(&r), nsqMessages(0, 30)
	for i, checksums := range []bool{false, true, false} {
		o.Checksums = checksums
		q := mustOpen(t, dir, o)
		mustPut(t, q, all[10*i:][:10]...)
		must(t, q.Close())
	}
	if files, _ := filepath.Glob(filepath.Join(dir, "*.crc")); !slices.Equal(files, []string{filepath.Join(dir, checksumName(1))}) {
		t.Errorf("the checksum files are %q, want only that of the second segment", files)
	}
	q := mustOpen(t, dir, checksumOptions(&r))
	q.Distrust(func([]byte) bool { return true })
	wantUnread(t, q, all, false)
}

func TestChecksumFilesAreRemovedWithTheirSegments(t *testing.T) {
	release := func(t *testing.T, q *Queue) { q.Release(int64(len(drain(t, q)))) }
	for name, remove := range map[string]func(t *testing.T, q *Queue){
		"Empty":     func(t *testing.T, q *Queue) { must(t, q.Empty()) },
		"Delete":    func(t *testing.T, q *Queue) { must(t, q.Delete()) },
		"consumed":  func(t *testing.T, q *Queue) { release(t, q); must(t, q.Close()) },
		"full disk": func(t *testing.T, q *Queue) { release(t, q); q.GiveBack() },
		"Trim":      func(t *testing.T, q *Queue) { release(t, q); q.Trim(); must(t, q.flush(false)) },
		"stale": func(t *testing.T, q *Queue) {
			must(t, q.Close())
			dir := q.dir.root
			edit(t, dir, q.meta(), func([]byte) []byte { return fmt.Appendf(nil, "1\n2,0\n2,%d\n", q.segments[2].size) })
			mustOpen(t, dir, q.o)
		},
	} {
		for _, checksums := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/%v", name, checksums), func(t *testing.T) {
				dir, o := t.TempDir(), checksumOptions(new(reports))
				o.MaxBytesPerFile = 100
				q := mustOpen(t, dir, o)
				mustPut(t, q, append(nsqMessages(0, 4), nsqMessage(1, 0, 9, strings.Repeat("X", minTrim)))...)
				must(t, q.Close())
				o.Checksums = checksums
				remove(t, mustOpen(t, dir, o))
				segments, _ := filepath.Glob(filepath.Join(dir, "*.0*.dat"))
				if files, _ := filepath.Glob(filepath.Join(dir, "*.crc")); len(segments) > 1 || len(files) != len(segments) {
					t.Errorf("%q and %q remain, want at most one segment and its checksum file", segments, files)
				}
			})
		}
	}
}

func TestSnapshotVerifiesRemovedSegments(t *testing.T) {
	dir, o, all := t.TempDir(), checksumOptions(new(reports)), nsqMessages(0, 4)
	o.MaxBytesPerFile = 2 * nsqFrameSize
	q := mustOpen(t, dir, o)
	mustPut(t, q, all...)
	edit(t, dir, segmentName(0), flip(nsqFrameSize-1))
	s := q.Snapshot()
	q.Release(int64(len(drain(t, q))))
	must(t, q.flush(false))
	got, _ := readSnapshot(t, s)
	want(t, got, all[1:])
}

// The disk fills up at every point of a Put that spans three segments.
func TestFailedPutLeavesNoChecksums(t *testing.T) {
	for space := int64(0); space < 8*(nsqFrameSize+entrySize); space += 29 {
		o := checksumOptions(new(reports))
		o.MaxBytesPerFile = 4 * nsqFrameSize
		q, d, dir := openFaulty(t, o)
		mustPut(t, q, nsqMessages(0, 2)...)
		used, files := d.used(), len(q.segments)
		d.space = used + space
		var batch [][]byte
		for _, m := range nsqMessages(10, 18) {
			batch = append(batch, []byte(m))
		}
		if err := q.Put(batch...); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("with %d bytes free: got %v, want ENOSPC", space, err)
		}
		if left, _ := filepath.Glob(filepath.Join(dir, "*.crc")); d.used() != used || len(left) != files {
			t.Fatalf("with %d bytes free: %d bytes and %q remain, want %d bytes and one checksum file", space, d.used(), left, used)
		}
		d.space = 0
		mustPut(t, q, nsqMessages(2, 4)...)
		edit(t, dir, segmentName(0), flip(3*nsqFrameSize-1))
		wantUnread(t, q, without(nsqMessages(0, 4), 2), true)
	}
}

func TestEveryMessageHasAChecksumAfterAKill(t *testing.T) {
	o := checksumOptions(new(reports))
	o.MaxBytesPerFile = 3 * nsqFrameSize
	q, d, dir := openFaulty(t, o)
	var crashed []string
	d.step = func() { crashed = append(crashed, crash(t, dir)) }
	all := nsqMessages(0, 8)
	mustPut(t, q, all[:1]...)
	mustPut(t, q, all[1:]...)
	d.step()
	d.step = nil
	var got []string
	for _, dir := range crashed {
		q := mustOpen(t, dir, o)
		q.Distrust(func(m []byte) bool { t.Errorf("%q has no checksum", m); return false })
		got = drain(t, q)
		want(t, got, all[:len(got)])
	}
	want(t, got, all)
}

func TestChecksumsAddNoFsyncToASync(t *testing.T) {
	q, d, _ := openFaulty(t, checksumOptions(new(reports)))
	for _, m := range nsqMessages(0, 5) {
		mustPut(t, q, m)
		must(t, q.Sync())
	}
	if d.syncs != 5 {
		t.Errorf("%d fsyncs for 5 puts, want 5", d.syncs)
	}
}

// A badSectorDisk fails the given number of reads of one file.
type badSectorDisk struct {
	datadir.FS
	name     string
	failures int
}

func (d *badSectorDisk) OpenFile(name string, flag int) (file, error) {
	f, err := d.FS.OpenFile(name, flag)
	if err != nil || filepath.Base(name) != d.name {
		return f, err
	}
	return badSectorFile{f, d}, nil
}

type badSectorFile struct {
	file
	d *badSectorDisk
}

func (f badSectorFile) ReadAt(b []byte, at int64) (int, error) {
	if f.d.failures == 0 {
		return f.file.ReadAt(b, at)
	}
	f.d.failures--
	return 0, syscall.EIO
}

func TestSnapshotSkipsOnlyAPersistentBadSector(t *testing.T) {
	all := nsqMessages(0, 30)
	for name, tt := range map[string]struct {
		file     string
		failures int
		left     []string
	}{
		"transient":     {segmentName(1), maxStrikes - 1, all},
		"persistent":    {segmentName(1), maxStrikes, slices.Concat(all[:10], all[20:])},
		"checksum file": {checksumName(1), 1000, all},
	} {
		t.Run(name, func(t *testing.T) {
			d, o := &badSectorDisk{simdisk.Unsynced, tt.file, tt.failures}, checksumOptions(new(reports))
			o.MaxBytesPerFile = 10 * nsqFrameSize
			q, err := openOn(d, t.TempDir(), o)
			must(t, err)
			defer q.Close()
			mustPut(t, q, all...)
			got, damaged := readSnapshot(t, q.Snapshot())
			want(t, got, tt.left)
			if attempts := tt.failures - d.failures; damaged != (len(got) < len(all)) || attempts > maxStrikes {
				t.Errorf("damaged is %v with %d of %d messages, after %d failed reads", damaged, len(got), len(all), attempts)
			}
		})
	}
}

// An outageDisk is a device that fails while a checksum file is read or a probe is written.
type outageDisk struct {
	*badSectorDisk
}

func (d outageDisk) OpenFile(name string, flag int) (file, error) {
	if strings.HasSuffix(name, ".probe.tmp") && d.failures > 0 {
		return nil, syscall.EIO
	}
	return d.badSectorDisk.OpenFile(name, flag)
}

func TestOutageDoesNotHideChecksums(t *testing.T) {
	d, all := outageDisk{&badSectorDisk{simdisk.Unsynced, checksumName(0), 100}}, nsqMessages(0, 10)
	q, err := openOn(d, t.TempDir(), checksumOptions(new(reports)))
	must(t, err)
	defer q.Close()
	mustPut(t, q, all...)
	q.Distrust(func([]byte) bool { return true })
	if _, err := q.Snapshot().Read(func([]byte, int) error { return nil }); !errors.Is(err, syscall.EIO) {
		t.Errorf("Read returned %v during the outage, want an I/O error", err)
	}
	d.failures = 0
	if q.Depth() != 10 {
		t.Errorf("the depth is %d, want 10", q.Depth())
	}
	wantUnread(t, q, all, false)
}

func TestEntryReaderFindsEveryValidEntry(t *testing.T) {
	r := seeded.Rand(t, 1, 0)
	var frames []byte
	var offsets []int64
	for i := range 3000 {
		offsets = append(offsets, int64(len(frames)))
		frames = frame(frames, nsqMessage(i, 0, i, strings.Repeat("X", r.IntN(1+i%7*i%500))))
	}
	offsets = append(offsets, int64(len(frames)))
	content := appendEntries(nil, frames, 0)
	invalid := func(i int) bool { return i%11 == 0 || (i >= 1000 && i < 1700) || i >= 2990 }
	for i := range 3000 {
		if invalid(i) {
			content[i*entrySize+r.IntN(entrySize)]++
		}
	}
	reader := entryReader{q: new(Queue), file: bytes.NewReader(content)}
	for i, step := 0, 0; step < 10_000; i, step = (i+1)%3000, step+1 {
		if r.IntN(4) == 0 {
			i = r.IntN(3000)
		}
		e, err := reader.find(offsets[i], offsets[i+1]-offsets[i], int64(len(frames)))
		if err != nil || (e == nil) != invalid(i) || (e != nil && e.offset() != offsets[i]) {
			t.Fatalf("frame %d: found %x, %v", i, e, err)
		}
	}
}

// The fixture has the messages nsqMessages(0, 3). Never regenerate it.
func TestChecksumFormat1(t *testing.T) {
	const fixture = "testdata/checksums-format1"
	dir, all := crash(t, fixture), nsqMessages(0, 3)
	edit(t, dir, segmentName(0), flip(2*nsqFrameSize-1))
	wantUnread(t, mustOpen(t, dir, checksumOptions(new(reports))), without(all, 1), true)

	dir = t.TempDir()
	mustPut(t, mustOpen(t, dir, checksumOptions(new(reports))), all...)
	written, err := os.ReadFile(filepath.Join(dir, checksumName(0)))
	must(t, err)
	if stored, err := os.ReadFile(filepath.Join(fixture, checksumName(0))); err != nil || !bytes.Equal(written, stored) {
		t.Errorf("wrote %x, want %x (%v); a changed format needs a new number", written, stored, err)
	}
}
