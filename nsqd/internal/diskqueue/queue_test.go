package diskqueue

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// reports collects the errors that a queue passes to Options.Failed.
type reports struct {
	mu  sync.Mutex
	got []error
}

func (r *reports) add(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.got = append(r.got, err)
}

func (r *reports) all() []error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.got
}

// openTest opens the queue t. By default it omits the fsyncs, and no timer syncs the queue during the test.
func openTest(dir string, o Options) (*Queue, error) {
	if o.FS == nil {
		o.FS = simdisk.Unsynced
	}
	if o.SyncTimeout == 0 {
		o.SyncTimeout = time.Hour
	}
	return Open(dir, "t", o)
}

func mustOpen(t testing.TB, dir string, o Options) *Queue {
	t.Helper()
	if _, measured := t.(*testing.B); measured && o.FS == nil {
		o.FS = datadir.OS
	}
	q, err := openTest(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { q.Close() })
	return q
}

// Put is PutFrames for separate messages.
func (q *Queue) Put(messages ...[]byte) error {
	frames := buffers.Get().(*[]byte) // the benchmarks must not measure its allocation
	defer buffers.Put(frames)
	*frames = (*frames)[:0]
	for _, m := range messages {
		*frames = append(binary.BigEndian.AppendUint32(*frames, uint32(len(m))), m...)
	}
	return q.PutFrames(*frames, len(messages))
}

// nextReleased is Next, and releases the messages.
func nextReleased(q *Queue, maxMessages, maxBytes int) ([][]byte, error) {
	messages, err := q.Next(maxMessages, maxBytes)
	q.Release(int64(len(messages)))
	return messages, err
}

// consume is drain, and releases the messages.
func consume(t testing.TB, q *Queue) []string {
	t.Helper()
	all := drain(t, q)
	q.Release(int64(len(all)))
	return all
}

func mustPut(t testing.TB, q *Queue, messages ...string) {
	t.Helper()
	var b [][]byte
	for _, m := range messages {
		b = append(b, []byte(m))
	}
	if err := q.Put(b...); err != nil {
		t.Fatal(err)
	}
}

// drain reads all unread messages.
func drain(t testing.TB, q *Queue) []string {
	t.Helper()
	var all []string
	for {
		messages, err := q.Next(7, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if messages == nil {
			if d := q.Depth(); d != 0 {
				t.Fatalf("the drained queue has depth %d, want 0", d)
			}
			return all
		}
		for _, m := range messages {
			all = append(all, string(m))
		}
	}
}

func want(t testing.TB, got, want []string) {
	t.Helper()
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Fatalf("got %d messages, want %d\ngot  %.300q\nwant %.300q", len(got), len(want), got, want)
	}
}

func numbered(from, to int) []string {
	var all []string
	for i := from; i < to; i++ {
		all = append(all, fmt.Sprintf("message %06d", i))
	}
	return all
}

func noBad(t testing.TB, dir string) {
	t.Helper()
	if bad, _ := filepath.Glob(filepath.Join(dir, "*.bad")); len(bad) > 0 {
		t.Fatalf("unexpected .bad files: %q", bad)
	}
}

func TestOrderIsKeptAcrossSegmentsAndRestarts(t *testing.T) {
	dir := t.TempDir()
	o := Options{MaxBytesPerFile: 100, MinMessage: 1}
	q := mustOpen(t, dir, o)
	all := numbered(0, 50)
	mustPut(t, q, all[:20]...) // one Put that spans several segments
	for _, m := range all[20:] {
		mustPut(t, q, m)
	}
	first, err := nextReleased(q, 3, 1<<20)
	if err != nil || len(first) != 3 {
		t.Fatalf("got %d messages, %v; want 3", len(first), err)
	}
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	q = mustOpen(t, dir, o)
	if got := q.Depth(); got != 47 {
		t.Fatalf("depth %d, want 47", got)
	}
	want(t, consume(t, q), all[3:])
	noBad(t, dir)
}

func TestNextRespectsItsLimitsButReturnsAtLeastOneMessage(t *testing.T) {
	q := mustOpen(t, t.TempDir(), Options{})
	mustPut(t, q, "aaaa", "bbbb", "cccc", "dddd")
	for _, tt := range []struct{ messages, bytes, want int }{{1, 100, 1}, {9, 8, 2}, {9, 1, 1}, {9, 9, 0}} {
		got, err := nextReleased(q, tt.messages, tt.bytes)
		if err != nil || len(got) != tt.want {
			t.Fatalf("Next(%d, %d) returned %d messages, %v; want %d", tt.messages, tt.bytes, len(got), err, tt.want)
		}
	}
}

func TestCaughtUpReaderCreatesNoBadFileAtASegmentBoundary(t *testing.T) {
	dir := t.TempDir()
	q := mustOpen(t, dir, Options{MaxBytesPerFile: 100})
	for _, m := range numbered(0, 100) {
		mustPut(t, q, m)
		want(t, consume(t, q), []string{m})
	}
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	noBad(t, dir)
	if files, _ := filepath.Glob(filepath.Join(dir, "*.dat")); len(files) != 2 {
		t.Fatalf("%q, want the meta file and one segment", files)
	}
}

func TestHeldMessagesSurviveARestartUntilReleased(t *testing.T) {
	dir := t.TempDir()
	o := Options{MaxBytesPerFile: 100}
	q := mustOpen(t, dir, o)
	all := numbered(0, 30)
	mustPut(t, q, all...)
	drain(t, q)
	q.Release(11)
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	q = mustOpen(t, dir, o)
	if d := q.Depth(); d != 19 {
		t.Fatalf("depth %d, want 19", d)
	}
	want(t, drain(t, q), all[11:])
	q.Release(100)
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	q = mustOpen(t, dir, o)
	want(t, drain(t, q), nil)
	noBad(t, dir)
}

func TestEmptyAndDeleteRemoveTheFiles(t *testing.T) {
	dir := t.TempDir()
	q := mustOpen(t, dir, Options{MaxBytesPerFile: 100})
	mustPut(t, q, numbered(0, 30)...)
	if err := q.Empty(); err != nil {
		t.Fatal(err)
	}
	want(t, consume(t, q), nil)
	if files, _ := filepath.Glob(filepath.Join(dir, "*.dat")); len(files) != 1 {
		t.Fatalf("the files %q remain, want only the meta file", files)
	}
	mustPut(t, q, "new")
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	q = mustOpen(t, dir, Options{MaxBytesPerFile: 100})
	want(t, consume(t, q), []string{"new"})
	if err := q.Delete(); err != nil {
		t.Fatal(err)
	}
	if err := q.Put([]byte("x")); err == nil {
		t.Fatal("Put succeeded after Delete")
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 0 {
		t.Fatalf("%v remain after Delete, want no files", entries)
	}
}

func TestPutFramesRejectsInvalidFrames(t *testing.T) {
	q := mustOpen(t, t.TempDir(), Options{MinMessage: 2, MaxMessage: 8})
	for name, tt := range map[string]struct {
		frames string
		n      int
	}{
		"negative":  {"\xff\xff\xff\xffab", 1},
		"short":     {"\x00\x00\x00\x05abc", 1},
		"too small": {"\x00\x00\x00\x01a", 1},
		"too large": {"\x00\x00\x00\x09abcdefghi", 1},
		"rest":      {"\x00\x00\x00\x02abc", 1},
		"fewer":     {"\x00\x00\x00\x02ab", 2},
	} {
		if err := q.PutFrames([]byte(tt.frames), tt.n); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	if err := q.PutFrames([]byte("\x00\x00\x00\x02ab\x00\x00\x00\x03cde"), 2); err != nil {
		t.Fatal(err)
	}
	want(t, consume(t, q), []string{"ab", "cde"})
}

// crash returns a copy of the directory's current files.
func crash(t testing.TB, dir string) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

func segmentName(n int) string { return fmt.Sprintf("t.diskqueue.%06d.dat", n) }

func TestSyncedMessagesSurviveACrash(t *testing.T) {
	for _, tt := range []struct {
		name   string
		suffix string
		reads  int
	}{
		{"no suffix", "", 0},
		{"half a length", "\x00\x00", 0},
		{"half a message", "\x00\x00\x00\x0emess", 3},
		{"zeros", strings.Repeat("\x00", 70), 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			q := mustOpen(t, dir, Options{MaxBytesPerFile: 1000, MinMessage: 1})
			all := numbered(0, 120)
			mustPut(t, q, all...)
			nextReleased(q, tt.reads, 1000)
			if err := q.Sync(); err != nil {
				t.Fatal(err)
			}
			after := crash(t, dir)
			f, err := os.OpenFile(filepath.Join(after, segmentName(2)), os.O_WRONLY|os.O_APPEND, 0)
			if err != nil {
				t.Fatal(err)
			}
			f.WriteString(tt.suffix)
			f.Close()
			var r reports
			q = mustOpen(t, after, Options{MaxBytesPerFile: 1000, MinMessage: 1, Failed: r.add})
			if d := q.Depth(); d != 120 {
				t.Errorf("depth %d, want 120", d)
			}
			if got := len(r.all()); (got > 0) != (tt.suffix != "") {
				t.Errorf("the reports are %v, want some only for a partial write", r.all())
			}
			mustPut(t, q, "after")
			want(t, consume(t, q), append(all, "after"))
			noBad(t, after)
		})
	}
}

func TestIdleQueueHasNoTimerOrOpenFile(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		q, err := Open(dir, "t", Options{})
		if err != nil {
			t.Fatal(err)
		}
		mustPut(t, q, "a", "b")
		nextReleased(q, 1, 10)
		time.Sleep(3 * time.Second)
		if text, err := os.ReadFile(filepath.Join(dir, "t.diskqueue.meta.dat")); err != nil || string(text) != "1\n0,5\n0,10\n" {
			t.Errorf("the meta file has %q, %v; want the current positions", text, err)
		}
		time.Sleep(3 * time.Second)
		q.mu.Lock()
		armed, out, in := q.armed, q.out, q.in
		q.mu.Unlock()
		if armed || out != nil || in != nil || q.window.keep != nil {
			t.Errorf("timer armed: %v, open files: %v and %v; want none", armed, out, in)
		}
		want(t, consume(t, q), []string{"b"})
		if err := q.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// Messages are synced after every SyncEvery. Writing the positions costs another fsync, so it may wait for
// SyncTimeout.
func TestPositionsAreSavedWithinTheSyncTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		d := &faultyDisk{FS: simdisk.Unsynced, dir: dir, fault: map[string]error{}}
		q, err := openOn(d, d.dir, Options{SyncEvery: 10, SyncTimeout: 2 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		defer q.Close()
		positions := func() string {
			text, _ := os.ReadFile(filepath.Join(dir, "t.diskqueue.meta.dat"))
			return string(text)
		}
		synced := func() int {
			d.mu.Lock()
			defer d.mu.Unlock()
			return d.syncs
		}
		put := func() {
			for range 10 {
				if err := q.Put([]byte("a")); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(100 * time.Millisecond)
		}
		put()
		before, syncs := positions(), synced()
		for range 5 {
			put()
		}
		if now := synced() - syncs; now != 5 || positions() != before {
			t.Errorf("%d syncs for 5 × SyncEvery messages, and the positions %q; want 5 and %q", now, positions(), before)
		}
		if _, err := q.Next(20, 1000); err != nil {
			t.Fatal(err)
		}
		q.Release(20)
		for range 19 {
			put()
		}
		if want := "0,100\n"; !strings.Contains(positions(), want) {
			t.Errorf("positions %q, want %q in them", positions(), want)
		}
	})
}

func TestConcurrentWritersKeepTheirOrder(t *testing.T) {
	dir := t.TempDir()
	q := mustOpen(t, dir, Options{MaxBytesPerFile: 4000, SyncEvery: 100, SyncTimeout: time.Millisecond})
	const writers, each = 4, 300
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				if err := q.Put(fmt.Appendf(nil, "%d %d", w, 2*i), fmt.Appendf(nil, "%d %d", w, 2*i+1)); err != nil {
					t.Error(err)
				}
				if i%50 == 0 {
					if err := q.Sync(); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	last := make([]int, writers)
	for got := 0; got < writers*each*2; {
		messages, err := q.Next(10, 1000)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range messages {
			var w, i int
			fmt.Sscanf(string(m), "%d %d", &w, &i)
			if i != last[w] {
				t.Fatalf("writer %d: got %d, want %d", w, i, last[w])
			}
			last[w]++
		}
		got += len(messages)
		q.Release(int64(len(messages)))
	}
	wg.Wait()
	noBad(t, dir)
}

func frame(b []byte, m string) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(m)))
	return append(b, m...)
}

// message returns a message that plausible accepts. Like nsqd's, it has a recognizable header.
func message(i int) string { return fmt.Sprintf("0123456789abcdef%06d body", i) }

func plausible(head []byte) bool { return bytes.HasPrefix(head, []byte("0123456789abcdef")) }

func TestDamageLosesOnlyTheDamagedMessages(t *testing.T) {
	const size = 4 + 27
	for _, tt := range []struct {
		name      string
		damage    func(segment []byte) []byte
		lost      []int // with Plausible
		lostBlind int   // of the segment's 10 messages, without Plausible
	}{
		{"length too large", func(b []byte) []byte { b[3*size] = 0x7f; return b }, []int{3}, 7},
		{"length negative", func(b []byte) []byte { b[3*size] = 0xff; return b }, []int{3}, 7},
		{"length one more", func(b []byte) []byte { b[3*size+3]++; return b }, []int{3}, 7},
		{"zeros", func(b []byte) []byte { clear(b[3*size+7 : 5*size+9]); return b }, []int{3, 4, 5}, 7},
		{"gone", func(b []byte) []byte { return nil }, []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, 10},
		{"cut", func(b []byte) []byte { return b[:7*size+5] }, []int{7, 8, 9}, 3},
		{"first", func(b []byte) []byte { b[0] = 1; return b }, []int{0}, 10},
		{"last", func(b []byte) []byte { b[9*size] = 1; return b }, []int{9}, 1},
	} {
		for segment := range 3 {
			for _, clean := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s/%d/clean=%v", tt.name, segment, clean), func(t *testing.T) {
					dir := t.TempDir()
					o := Options{MaxBytesPerFile: 10 * size, MinMessage: 22, MaxMessage: 100, Plausible: plausible}
					q := mustOpen(t, dir, o)
					var all []string
					for i := range 30 {
						all = append(all, message(i))
					}
					mustPut(t, q, all...)
					if clean {
						q.Close()
					} else {
						q.Sync()
						dir = crash(t, dir)
					}
					name := filepath.Join(dir, segmentName(segment))
					b, err := os.ReadFile(name)
					if err != nil {
						t.Fatal(err)
					}
					b = tt.damage(b)
					if b == nil {
						err = os.Remove(name)
					} else {
						err = os.WriteFile(name, b, 0o600)
					}
					if err != nil {
						t.Fatal(err)
					}

					blind := crash(t, dir)
					var left []string
					for i, m := range all {
						lost := false
						for _, l := range tt.lost {
							lost = lost || i == 10*segment+l
						}
						if !lost {
							left = append(left, m)
						}
					}
					var r reports
					o.Failed = r.add
					q = mustOpen(t, dir, o)
					mustPut(t, q, message(99))
					got := consume(t, q)
					var intact []string
					for _, m := range got {
						if plausible([]byte(m)) && len(m) == 27 && !strings.Contains(m, "\x00") {
							intact = append(intact, m)
						}
					}
					want(t, intact, append(left, message(99)))
					if len(got)-len(intact) > 1 {
						t.Errorf("delivered %q, want at most one corrupt message", got)
					}

					o.Plausible, o.Failed = nil, nil
					q = mustOpen(t, blind, o)
					mustPut(t, q, message(99))
					n := 0
					for _, m := range consume(t, q) {
						if len(m) == 27 && !strings.Contains(m, "\x00") {
							n++
						}
					}
					if n != 31-tt.lostBlind {
						t.Errorf("without Plausible: %d messages, want %d", n, 31-tt.lostBlind)
					}
				})
			}
		}
	}
}

func TestOpenTrustsAConsistentMetaFile(t *testing.T) {
	dir := t.TempDir()
	o := Options{MaxBytesPerFile: 20}
	q := mustOpen(t, dir, o)
	all := numbered(0, maxProbe+100) // one segment each, which exceeds maxProbe
	mustPut(t, q, all...)
	if err := q.Close(); err != nil {
		t.Fatal(err)
	}
	q = mustOpen(t, dir, o)
	if left := q.segments[0].left; left != unknown {
		t.Errorf("Open counted %d messages in the first segment, want it unread", left)
	}
	if d := q.Depth(); d != int64(len(all)) {
		t.Errorf("depth %d, want %d", d, len(all))
	}
	want(t, consume(t, q), all)
}

func TestCloseKeepsEverySuccessfulPut(t *testing.T) {
	for range 20 {
		dir := t.TempDir()
		q := mustOpen(t, dir, Options{MaxBytesPerFile: 100})
		var wg sync.WaitGroup
		var mu sync.Mutex
		done, begun := 0, make(chan struct{}, 4)
		for range 4 {
			wg.Go(func() {
				for {
					err := q.Put([]byte("message"))
					if errors.Is(err, ErrClosed) {
						return
					}
					if err != nil {
						t.Error(err)
						return
					}
					mu.Lock()
					done++
					mu.Unlock()
					select {
					case begun <- struct{}{}:
					default:
					}
				}
			})
		}
		<-begun
		if err := q.Close(); err != nil {
			t.Fatal(err)
		}
		wg.Wait()
		if q.out != nil || q.in != nil {
			t.Fatal("files are open after Close")
		}
		q = mustOpen(t, dir, Options{})
		if got := len(consume(t, q)); got != done {
			t.Fatalf("%d messages, want %d", got, done)
		}
	}
}
