package diskqueue

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A faultyDisk injects errors into selected operations.
type faultyDisk struct {
	datadir.FS
	dir   string
	mu    sync.Mutex
	fault map[string]error // by operation
	room  int              // bytes that a failing write still writes
	space int64            // limit on the total size of the files; 0 means none
	step  func()           // called before each change
	syncs int

	syncGate chan struct{} // if not nil, the fsync of a file waits until it is closed
}

func (d *faultyDisk) set(op string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault[op] = err
}

func (d *faultyDisk) fails(op string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.fault[op]
}

func (d *faultyDisk) OpenFile(name string, flag int) (file, error) {
	op := "open"
	if strings.HasSuffix(name, ".tmp") {
		op = "meta"
	}
	if err := d.fails(op); err != nil {
		return nil, err
	}
	if flag&(os.O_CREATE|os.O_TRUNC) != 0 {
		d.changes()
	}
	f, err := d.FS.OpenFile(name, flag)
	if err != nil {
		return nil, err
	}
	return faultyFile{f, d}, nil
}

func (d *faultyDisk) Remove(name string) error {
	if err := d.fails("remove"); err != nil {
		return err
	}
	d.changes()
	return d.FS.Remove(name)
}

func (d *faultyDisk) SyncDir(dir string) error {
	if err := d.fails("sync directory"); err != nil {
		return err
	}
	return d.FS.SyncDir(dir)
}

func (d *faultyDisk) Rename(from, to string) error {
	d.changes()
	return d.FS.Rename(from, to)
}

func (d *faultyDisk) changes() {
	if d.step != nil {
		d.step()
	}
}

// used returns the total size of the files in bytes.
func (d *faultyDisk) used() (sum int64) {
	dir := directory{d.FS, d.dir}
	names, _ := dir.List()
	for _, name := range names {
		size, _ := dir.Size(name)
		sum += size
	}
	return sum
}

type faultyFile struct {
	file
	d *faultyDisk
}

func (f faultyFile) WriteAt(b []byte, at int64) (int, error) {
	if err := f.d.fails("write"); err != nil {
		n, _ := f.file.WriteAt(b[:min(len(b), f.d.room)], at)
		return n, err
	}
	f.d.changes()
	if size, err := sizeOf(f.file); err == nil && f.d.space > 0 {
		if free := f.d.space - f.d.used(); at+int64(len(b))-size > free {
			n, _ := f.file.WriteAt(b[:max(0, min(size+free-at, int64(len(b))))], at)
			return n, syscall.ENOSPC
		}
	}
	return f.file.WriteAt(b, at)
}

func (f faultyFile) ReadAt(b []byte, at int64) (int, error) {
	if err := f.d.fails("read"); err != nil {
		return 0, err
	}
	return f.file.ReadAt(b, at)
}

func (f faultyFile) Sync() error {
	f.d.mu.Lock()
	f.d.syncs++
	f.d.mu.Unlock()
	if f.d.syncGate != nil {
		<-f.d.syncGate
	}
	if err := f.d.fails("sync"); err != nil {
		return err
	}
	return f.file.Sync()
}

func (f faultyFile) Truncate(n int64) error {
	if err := f.d.fails("truncate"); err != nil {
		return err
	}
	f.d.changes()
	return f.file.Truncate(n)
}

// openOn opens the queue "t" in a directory of fsys.
func openOn(fsys datadir.FS, dir string, o Options) (*Queue, error) {
	o.FS = fsys
	return openTest(dir, o)
}

func openFaulty(t *testing.T, o Options) (*Queue, *faultyDisk, string) {
	t.Helper()
	dir := t.TempDir()
	d := &faultyDisk{FS: simdisk.Unsynced, dir: dir, fault: map[string]error{}, room: 21}
	q, err := openOn(d, d.dir, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { q.Close() })
	return q, d, dir
}

func TestFailedPutLeavesNoMessages(t *testing.T) {
	for _, faults := range [][]string{{"open"}, {"write"}, {"write", "truncate"}} {
		for _, before := range []int{0, 3, 5} {
			t.Run(fmt.Sprintf("%v/%d", faults, before), func(t *testing.T) {
				o := Options{MaxBytesPerFile: 100, MinMessage: 1}
				q, d, dir := openFaulty(t, o)
				all := numbered(0, before)
				mustPut(t, q, all...)
				for _, f := range faults {
					d.set(f, syscall.ENOSPC)
				}
				var many [][]byte
				for _, m := range numbered(500, 520) {
					many = append(many, []byte(m))
				}
				if err := q.Put(many...); !errors.Is(err, syscall.ENOSPC) {
					t.Fatalf("got %v, want ENOSPC", err)
				}
				if got := q.Depth(); got != int64(before) {
					t.Fatalf("depth %d, want %d", got, before)
				}
				for _, f := range faults {
					d.set(f, nil)
				}
				mustPut(t, q, "later")
				all = append(all, "later")
				if err := q.Close(); err != nil {
					t.Fatal(err)
				}
				q = mustOpen(t, dir, o)
				if len(faults) == 1 {
					want(t, consume(t, q), all)
					noBad(t, dir)
					return
				}
				// After a failed truncation, the next process sees the remains as damage, and delivers any whole
				// message in them.
				var left []string
				for _, m := range consume(t, q) {
					if m != "message 000500" {
						left = append(left, m)
					}
				}
				want(t, left, all)
			})
		}
	}
}

func TestFailedReadKeepsTheReadPosition(t *testing.T) {
	for _, tt := range []struct {
		op  string
		err error
	}{{"open", syscall.EMFILE}, {"read", syscall.ENOSPC}, {"read", syscall.EIO}} {
		q, d, dir := openFaulty(t, Options{})
		mustPut(t, q, "a", "b")
		d.set(tt.op, tt.err)
		for range 2 {
			if _, err := nextReleased(q, 1, 1); !errors.Is(err, tt.err) {
				t.Fatalf("got %v, want %v", err, tt.err)
			}
		}
		d.set(tt.op, nil)
		want(t, consume(t, q), []string{"a", "b"})
		noBad(t, dir)
	}
}

func TestBadSectorLosesOnlyItsSegment(t *testing.T) {
	q, d, dir := openFaulty(t, Options{MaxBytesPerFile: 40})
	mustPut(t, q, numbered(0, 4)...)
	d.set("read", syscall.EIO)
	for range maxStrikes - 1 {
		nextReleased(q, 1, 1)
	}
	d.fault["read"] = syscall.EIO
	if _, err := nextReleased(q, 1, 1); err == nil {
		t.Fatal("the read of the next segment succeeded, want an error")
	}
	d.set("read", nil)
	want(t, consume(t, q), numbered(2, 4))
	if _, err := os.Stat(filepath.Join(dir, segmentName(0)+".bad")); err != nil {
		t.Fatal(err)
	}
}

func TestUnreachableDeviceLosesNothing(t *testing.T) {
	q, d, dir := openFaulty(t, Options{MaxBytesPerFile: 40})
	mustPut(t, q, numbered(0, 4)...)
	d.set("read", syscall.EIO)
	d.set("sync", syscall.EIO)
	snapshot := q.Snapshot()
	defer snapshot.Close()
	if _, err := snapshot.Read(func([]byte, int) error { return nil }); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the snapshot returned %v, want an I/O error", err)
	}
	for range 3 * maxStrikes {
		if _, err := nextReleased(q, 1, 1); !errors.Is(err, syscall.EIO) {
			t.Fatalf("got %v, want an I/O error", err)
		}
	}
	d.set("read", nil)
	d.set("sync", nil)
	want(t, consume(t, q), numbered(0, 4))
	noBad(t, dir)
}

func TestFailedRemovalIsRepeated(t *testing.T) {
	q, d, dir := openFaulty(t, Options{MaxBytesPerFile: 40})
	mustPut(t, q, numbered(0, 4)...)
	d.set("remove", syscall.EIO)
	consume(t, q)
	q.flush(false)
	first := filepath.Join(dir, segmentName(0))
	if _, err := os.Stat(first); err != nil {
		t.Fatal(err)
	}
	d.set("remove", nil)
	if err := q.flush(false); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(first); !os.IsNotExist(err) {
		t.Fatalf("the consumed segment was not removed: %v", err)
	}
}

func TestSegmentOfAFailedPutIsRemovedAfterLaterOnes(t *testing.T) {
	q, d, _ := openFaulty(t, Options{MaxBytesPerFile: 1})
	d.set("write", syscall.EIO)
	d.set("remove", syscall.EIO)
	if err := q.Put([]byte("fails")); err == nil {
		t.Fatal("Put succeeded")
	}
	d.set("write", nil)
	mustPut(t, q, numbered(0, 2)...)
	d.set("remove", nil)
	want(t, consume(t, q), numbered(0, 2))
	if err := q.flush(false); err != nil {
		t.Fatal(err)
	}
	if left, err := q.list(); err != nil || slices.Contains(left, 0) {
		t.Errorf("the segments are %v, %v; want no segment 0", left, err)
	}
}

func TestInterruptedUndoLeavesNoGap(t *testing.T) {
	q, d, _ := openFaulty(t, Options{MaxBytesPerFile: 1})
	d.space = 60
	d.step = func() {
		if left, _ := q.list(); len(left) > 0 && left[len(left)-1] != int64(len(left)-1) {
			t.Errorf("a crash would leave the segments %v", left)
		}
	}
	if err := q.Put(slices.Repeat([][]byte{[]byte("body")}, 20)...); !datadir.IsFull(err) {
		t.Fatalf("Put returned %v, want a full disk", err)
	}
}

func TestDeleteAfterEmptyIsDurable(t *testing.T) {
	q, d, _ := openFaulty(t, Options{})
	mustPut(t, q, numbered(0, 2)...)
	if err := q.Empty(); err != nil {
		t.Fatal(err)
	}
	d.set("sync directory", syscall.EIO)
	if err := q.Delete(); !errors.Is(err, syscall.EIO) {
		t.Errorf("Delete returned %v, want the error of the directory's fsync", err)
	}
}

func TestOpenRemovesConsumedSegments(t *testing.T) {
	for name, c := range map[string]struct {
		removed []int64 // before the crash
		listed  []int64
		failure error
		cut     bool // the last segment is truncated
	}{
		"before the read position":   {},
		"beyond a gap":               {removed: []int64{1}, listed: []int64{0, 2, 3}},
		"before a truncated segment": {cut: true},
		"after a failure":            {failure: syscall.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := Options{MaxBytesPerFile: 1, SyncTimeout: 2 * time.Second}
				q, d, dir := openFaulty(t, o)
				mustPut(t, q, numbered(0, 4)...)
				d.set("remove", syscall.EIO)
				consume(t, q)
				q.Close()
				for _, n := range c.removed {
					if err := os.Remove(filepath.Join(dir, q.file(n))); err != nil {
						t.Fatal(err)
					}
				}
				if c.cut {
					must(t, os.Truncate(filepath.Join(dir, q.file(3)), 1))
				}
				d.set("remove", c.failure)
				o.Listed = c.listed
				q, err := openOn(d, d.dir, o)
				if err != nil {
					t.Fatal(err)
				}
				defer q.Close()
				d.set("remove", nil)
				time.Sleep(time.Minute)
				if left, err := q.list(); err != nil || (len(left) > 0 && left[0] < 3) {
					t.Errorf("the segments are %v, %v; want at most the last one", left, err)
				}
			})
		})
	}
}

// A hookedDisk calls closing before it closes a file.
type hookedDisk struct {
	datadir.FS
	closing func()
}

func (d *hookedDisk) OpenFile(name string, flag int) (file, error) {
	f, err := d.FS.OpenFile(name, flag)
	if err != nil {
		return nil, err
	}
	return hookedFile{f, d}, nil
}

type hookedFile struct {
	file
	d *hookedDisk
}

func (f hookedFile) Close() error {
	f.d.closing()
	return f.file.Close()
}

func TestReleaseWhileAnIdleQueueClosesItsFilesIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		var q *Queue
		idle := time.Now().Add(1500 * time.Millisecond) // the next tick finds no activity
		release := sync.OnceFunc(func() { q.Release(1) })
		q, err := openOn(&hookedDisk{simdisk.Unsynced, func() {
			if time.Now().After(idle) {
				release()
			}
		}}, dir, Options{SyncTimeout: time.Second})
		must(t, err)
		defer q.Close()
		mustPut(t, q, "a")
		_, err = q.Next(1, 1)
		must(t, err)
		time.Sleep(time.Minute)
		synctest.Wait()
		if meta, err := os.ReadFile(filepath.Join(dir, q.meta())); err != nil || !strings.HasPrefix(string(meta), "0\n") {
			t.Errorf("the meta file is %q with error %v, want depth 0", meta, err)
		}
	})
}

func TestFailedFsyncStartsTheNextSegment(t *testing.T) {
	var r reports
	q, d, dir := openFaulty(t, Options{Failed: r.add})
	mustPut(t, q, "a")
	must(t, q.Sync())
	d.set("sync", syscall.EIO)
	if err := errors.Join(q.Put([]byte("b")), q.Sync()); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want EIO", err)
	}
	if err := q.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("Sync: got %v, want EIO", err)
	}
	if len(r.all()) == 0 {
		t.Fatal("the failed fsync was not reported")
	}
	d.set("sync", nil)
	mustPut(t, q, "c")
	if _, err := os.Stat(filepath.Join(dir, segmentName(1))); err != nil {
		t.Fatal(err)
	}
	want(t, consume(t, q), []string{"a", "b", "c"})
}

// All puts that arrive during an fsync share the next one.
func TestConcurrentPutsShareFsyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, d, _ := openFaulty(t, Options{SyncTimeout: time.Hour})
		d.syncGate = make(chan struct{})
		var wg sync.WaitGroup
		const n = 200
		for range n {
			wg.Go(func() {
				if err := errors.Join(q.Put([]byte("x")), q.Sync()); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}

		close(d.syncGate)
		wg.Wait()
		if d.syncs != 2 {
			t.Errorf("%d fsyncs for %d messages, want 2", d.syncs, n)
		}
	})
}

func TestReadingFreesAFullDisk(t *testing.T) {
	q, d, dir := openFaulty(t, Options{MaxBytesPerFile: 100, SyncTimeout: time.Hour})
	mustPut(t, q, numbered(0, 50)...)
	d.set("meta", syscall.ENOSPC)
	consume(t, q)
	if err := q.flush(false); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("got %v, want ENOSPC", err)
	}
	if files, _ := filepath.Glob(filepath.Join(dir, "*.dat")); len(files) != 1 { // the meta file
		t.Fatalf("the files %q remain, want only the meta file", files)
	}
	mustPut(t, q, "last")
	d.set("meta", nil)
	want(t, consume(t, mustOpen(t, crash(t, dir), Options{})), []string{"last"})
}

// The test also simulates a crash before each change of a file.
func TestQueueRecoversAfterFillingTheDisk(t *testing.T) {
	for _, segment := range []int64{100, 1 << 20} {
		for _, first := range []string{"put", "positions"} {
			t.Run(fmt.Sprintf("%d/%s", segment, first), func(t *testing.T) {
				o := Options{MaxBytesPerFile: segment, MinMessage: 1, SyncTimeout: time.Hour}
				q, d, dir := openFaulty(t, o)
				mustPut(t, q, "early")
				if err := q.flush(false); err != nil {
					t.Fatal(err)
				}
				d.space = 2000
				var all []string
				for i := 0; ; i++ {
					m := fmt.Sprintf("message %06d", i)
					if err := q.Put([]byte(m)); errors.Is(err, syscall.ENOSPC) {
						break
					} else if err != nil {
						t.Fatal(err)
					}
					all = append(all, m)
				}
				d.space = d.used() // not even the positions fit
				all = append([]string{"early"}, all...)
				var got []string
				for len(got) < len(all)-1 {
					messages, err := q.Next(1, 1)
					if err != nil {
						t.Fatal(err)
					}
					got = append(got, string(messages[0]))
				}
				// Held messages still occupy their space.
				if err := q.Put([]byte("no room")); !errors.Is(err, syscall.ENOSPC) {
					t.Fatalf("got %v, want ENOSPC", err)
				}
				q.Release(int64(len(got)))
				want(t, append(got, drain(t, q)...), all)
				q.Release(1)

				var crashed []string
				d.step = func() { crashed = append(crashed, crash(t, dir)) }
				if first == "positions" {
					if err := q.flush(false); err != nil {
						t.Fatal(err)
					}
				}
				mustPut(t, q, "last")
				d.step = nil
				if len(crashed) < 4 {
					t.Fatalf("%d crashes were simulated, want at least 4", len(crashed))
				}
				check := func(dir string, must ...string) {
					t.Helper()
					var r reports
					o := o
					o.Failed = r.add
					q := mustOpen(t, dir, o)
					left := drain(t, q)
					for _, m := range left {
						if m != "last" && !slices.Contains(all, m) {
							t.Errorf("got %q, which was never written", m)
						}
					}
					for _, m := range must {
						if !slices.Contains(left, m) {
							t.Errorf("%q is missing", m)
						}
					}
					if len(r.all()) > 0 {
						t.Errorf("reported %v, want nothing", r.all())
					}
					mustPut(t, q, "afterwards")
					want(t, drain(t, q), []string{"afterwards"})
					q.Release(1 << 20)
					q.Close()
					noBad(t, dir)
					if files, _ := filepath.Glob(filepath.Join(dir, "*.0*.dat")); len(files) > 1 {
						t.Errorf("the segments %q remain, want at most one", files)
					}
				}
				for _, dir := range crashed {
					check(dir)
				}
				check(crash(t, dir), "last")
				if d.used() > 200 { // a small segment may stay
					t.Errorf("%d bytes remain, want at most 200", d.used())
				}
				mustPut(t, q, numbered(0, 50)...)
				want(t, drain(t, q), append([]string{"last"}, numbered(0, 50)...))
			})
		}
	}
}
