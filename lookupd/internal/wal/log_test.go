package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/raftguard"
)

func accept(*raft.Log) error { return nil }

func entry(index uint64, data string) *raft.Log {
	return &raft.Log{Index: index, Term: 3, Type: raft.LogCommand, Data: []byte(data), Extensions: []byte{1, 2}, AppendedAt: time.Unix(0, 1234567890)}
}

func entriesFrom(first uint64, n int) (logs []*raft.Log) {
	for i := range uint64(n) {
		logs = append(logs, entry(first+i, fmt.Sprint("entry ", first+i)))
	}
	return logs
}

// newLog returns an empty log and its directory.
func newLog(t *testing.T) (*Log, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "log")
	if err := Create(dir, "me"); err != nil {
		t.Fatal(err)
	}
	return open(t, dir), dir
}

func open(t *testing.T, dir string) *Log {
	t.Helper()
	l, err := Open(dir, "me", accept)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// contentOf returns the log as text: its first index, and the data of its entries.
func contentOf(t *testing.T, l *Log) string {
	t.Helper()
	first, _ := l.FirstIndex()
	last, _ := l.LastIndex()
	parts := []string{fmt.Sprint(first)}
	for i := first; i <= last && first > 0; i++ {
		var e raft.Log
		if err := l.GetLog(i, &e); err != nil || e.Index != i {
			t.Fatalf("entry %d: %v, index %d", i, err, e.Index)
		}
		parts = append(parts, string(e.Data))
	}
	return strings.Join(parts, " ")
}

func TestEntriesAreReadBackUnchanged(t *testing.T) {
	l, dir := newLog(t)
	want := []*raft.Log{entry(1, "a"), {Index: 2, Term: 4, Type: raft.LogNoop}, entry(3, strings.Repeat("long", 1000))}
	must(t, l.StoreLogs(want))
	for range 2 {
		for _, w := range want {
			var got raft.Log
			must(t, l.GetLog(w.Index, &got))
			if got.Index != w.Index || got.Term != w.Term || got.Type != w.Type || string(got.Data) != string(w.Data) ||
				string(got.Extensions) != string(w.Extensions) || !got.AppendedAt.Equal(w.AppendedAt) {
				t.Errorf("got %+v, want %+v", got, w)
			}
		}
		for _, none := range []uint64{0, 4} {
			if err := l.GetLog(none, new(raft.Log)); err != raft.ErrLogNotFound {
				t.Errorf("entry %d: %v, want raft.ErrLogNotFound", none, err)
			}
		}
		must(t, l.Close())
		l = open(t, dir)
	}
}

// A model is the expected content of a log. A reopened log may also contain entries that were
// deleted from its beginning.
type model struct {
	first uint64
	data  []string
}

func (m *model) last() uint64 { return m.first + uint64(len(m.data)) - 1 }

func (m *model) store(logs []*raft.Log) {
	if len(m.data) == 0 || logs[0].Index > m.last()+1 {
		*m = model{first: logs[0].Index}
	}
	for _, l := range logs {
		m.data = append(m.data, string(l.Data))
	}
}

// The test runs random sequences of appends, deletions and restarts.
func TestLogMatchesAListUnderRandomOperations(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		rng := seeded.Rand(t, seed, 0)
		l, dir := newLog(t)
		var m model
		next := uint64(1)
		for step := range 120 {
			switch n := rng.IntN(20); {
			case n < 12:
				if n == 0 {
					next += 1 + rng.Uint64N(50) // a gap, as after an installed snapshot
				}
				logs := entriesFrom(next, 1+rng.IntN(20))
				for _, e := range logs {
					e.Data = append(e.Data, strings.Repeat("x", rng.IntN(15_000))...)
				}
				must(t, l.StoreLogs(logs))
				m.store(logs)
				next += uint64(len(logs))
			case n < 16 && len(m.data) > 0: // delete from the beginning
				to := m.first + rng.Uint64N(uint64(len(m.data)))
				must(t, l.DeleteRange(m.first, to))
				m.first, m.data = to+1, m.data[to-m.first+1:]
			case n < 18 && len(m.data) > 0: // delete from the end
				from := m.first + rng.Uint64N(uint64(len(m.data)))
				must(t, l.DeleteRange(from, m.last()))
				m.data = m.data[:from-m.first]
				next = from
			default:
				must(t, l.Close())
				l = open(t, dir)
				if first, _ := l.FirstIndex(); first > 0 && len(m.data) > 0 && first < m.first {
					must(t, l.DeleteRange(first, m.first-1))
				} else if len(m.data) == 0 && first > 0 { // all entries had been deleted from the beginning
					last, _ := l.LastIndex()
					must(t, l.DeleteRange(first, last))
				}
			}
			want := "0"
			if len(m.data) > 0 {
				want = strings.Join(append([]string{fmt.Sprint(m.first)}, m.data...), " ")
			}
			if got := contentOf(t, l); got != want {
				t.Fatalf("seed %d, step %d: %.80s of %d bytes, want %.80s of %d", seed, step, got, len(got), want, len(want))
			}
		}
	}
}

func TestOldSegmentsAreDeleted(t *testing.T) {
	l, dir := newLog(t)
	size := func() (bytes int64) {
		files, err := os.ReadDir(dir)
		must(t, err)
		for _, f := range files {
			info, err := f.Info()
			must(t, err)
			bytes += info.Size()
		}
		return bytes
	}
	must(t, l.StoreLog(entry(1, "a")))
	if got := size(); got > 300<<10 {
		t.Errorf("a log with one entry uses %d bytes, want at most 300 KiB", got)
	}
	const n = 200
	for i := range uint64(n) {
		must(t, l.StoreLog(entry(i+2, strings.Repeat("x", 100<<10))))
	}
	if got := size(); got < n*100<<10 {
		t.Fatalf("test setup: the log uses only %d bytes", got)
	}
	must(t, l.DeleteRange(1, n-5))
	if got := size(); got > 2*segmentSize+growthStep {
		t.Errorf("a log with 6 entries uses %d bytes, want at most %d", got, 2*segmentSize+growthStep)
	}
	must(t, l.DeleteRange(n-4, n+1))
	if got := size(); got > segmentSize+growthStep {
		t.Errorf("an empty log uses %d bytes, want at most %d", got, segmentSize+growthStep)
	}
}

func TestLogRejectsInvalidOperations(t *testing.T) {
	l, dir := newLog(t)
	must(t, l.StoreLogs(entriesFrom(1, 9)))
	for name, err := range map[string]error{
		"an existing index":          l.StoreLog(entry(9, "other")),
		"a gap within an append":     l.StoreLogs([]*raft.Log{entry(10, "a"), entry(12, "b")}),
		"a deletion from the middle": l.DeleteRange(3, 5),
	} {
		if err == nil {
			t.Errorf("%s: succeeded, want an error", name)
		}
	}
	if got := contentOf(t, l); !strings.HasSuffix(got, "entry 9") {
		t.Errorf("the log is %q, want it to end with entry 9", got)
	}
	must(t, l.Close())
	if err := l.StoreLog(entry(10, "a")); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("a write after Close: %v, want fs.ErrClosed", err)
	}
	if err := l.GetLog(9, new(raft.Log)); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("a read after Close: %v, want fs.ErrClosed", err)
	}
	if _, err := Open(dir, "you", accept); !errors.Is(err, ErrNotOwn) {
		t.Errorf("open with another owner: %v, want ErrNotOwn", err)
	}
	if _, err := Open(filepath.Join(dir, "missing"), "me", accept); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("open a missing log: %v, want fs.ErrNotExist", err)
	}
	refuse := errors.New("refused")
	if _, err := Open(dir, "me", func(e *raft.Log) error {
		if e.Index == 5 {
			return refuse
		}
		return nil
	}); !errors.Is(err, refuse) {
		t.Errorf("open with an entry that fails verification: %v, want that error", err)
	}
}

// The log is unchanged both in this process and after it is reopened.
func TestWriteOnAFullDiskLeavesTheLogUnchanged(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_RDWR, 0)
	if err != nil {
		t.Skip(err)
	}
	defer full.Close()
	l, dir := newLog(t)
	must(t, l.StoreLogs(entriesFrom(1, 3)))
	before := contentOf(t, l)
	tail := l.segments[0]
	file, size := tail.file, tail.size
	for _, size := range []int64{size, tail.end} { // with and without preallocated space
		tail.file, tail.size = full, size
		if err := l.StoreLog(entry(4, "more")); !errors.Is(err, raftguard.ErrNoRoom) {
			t.Errorf("on a full disk: %v, want ErrNoRoom", err)
		}
	}
	tail.file, tail.size = file, size
	if got := contentOf(t, l); got != before {
		t.Errorf("got %s, want %s", got, before)
	}
	must(t, l.StoreLog(entry(4, "other")))
	if got, want := contentOf(t, open(t, dir)), before+" other"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// During appends and deletions, a read returns the stored entry or raft.ErrLogNotFound.
func TestReadsAreConsistentDuringWrites(t *testing.T) {
	l, _ := newLog(t)
	done := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				first, _ := l.FirstIndex()
				last, _ := l.LastIndex()
				for _, i := range []uint64{first, (first + last) / 2, last} {
					var e raft.Log
					if err := l.GetLog(i, &e); (err != nil && err != raft.ErrLogNotFound) || (err == nil && e.Index != i) {
						t.Errorf("entry %d: %v, index %d", i, err, e.Index)
						return
					}
				}
			}
		})
	}
	for i := range uint64(150) {
		must(t, l.StoreLog(entry(i+1, strings.Repeat("x", 100<<10))))
		if i%30 == 29 {
			first, _ := l.FirstIndex()
			must(t, l.DeleteRange(first, i-3))
		}
	}
	close(done)
	readers.Wait()
}

// A crash while a segment is created does not prevent later appends.
func TestOpenRecoversFromAnUnfinishedSegment(t *testing.T) {
	l, dir := newLog(t)
	must(t, l.StoreLog(entry(1, "a")))
	must(t, l.Close())
	must(t, os.WriteFile(segmentPath(dir, 2)+".123.tmp", []byte("half"), 0o600))
	l = open(t, dir)
	must(t, l.StoreLog(entry(2, "b")))
	if got := contentOf(t, l); got != "1 a b" {
		t.Errorf("got %q, want \"1 a b\"", got)
	}
	names, err := filepath.Glob(filepath.Join(dir, "*.tmp"))
	if err != nil || len(names) > 0 {
		t.Errorf("temporary files: %v, %v; want none", names, err)
	}
	// The segment has its final name, but no entry yet.
	s, err := newSegment(dir, "me", 3)
	must(t, errors.Join(err, s.file.Close(), l.Close()))
	l = open(t, dir)
	must(t, l.StoreLog(entry(3, "c")))
	if got := contentOf(t, l); got != "1 a b c" || !slices.ContainsFunc(l.segments, func(s *segment) bool { return s.first == 3 }) {
		t.Errorf("got %q, want \"1 a b c\" and a segment that begins at frame 3", got)
	}
}
