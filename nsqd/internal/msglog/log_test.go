//go:build invariants

package msglog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskwork"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// The streams of disk queues are tested in package diskqueue. These tests use append-only files.

// A rig is one process after another on a simulated disk.
type rig struct {
	*testing.T
	disk  *simdisk.Disk
	mount *simdisk.Mount
	kill  func()
	size  int64
	log   *Log
	lost  bool

	syncs    atomic.Int64 // of the log's files
	syncTime time.Duration
}

func newRig(t *testing.T, seed uint64, size int64) *rig {
	config := simdisk.Config{Size: 64 << 20, BlockSize: 512, Journal: simdisk.Journal(seed % 2), Rand: seeded.Rand(t, seed, 1)}
	r := &rig{T: t, disk: simdisk.New(config), size: size}
	r.boot()
	r.must(r.open())
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func pathOf(name string) string { return filepath.Join(simdisk.Root, name) }

func (r *rig) boot() {
	alive, kill := context.WithCancel(context.Background())
	r.mount, r.kill = r.disk.Mount(alive), kill
}

func (r *rig) open() error {
	recovery, err := Recover(r.mount, simdisk.Root)
	if recovery.Damaged {
		return errors.New("the log is damaged")
	}
	mount := r.mount
	r.log = New(Config{
		FS: timedFS{mount, r}, Dir: simdisk.Root, Size: r.size, MaxAge: time.Hour, Work: diskwork.New(),
		Claim: func() error { return nil }, Failed: func(error) {},
		CheckDir: func() error { return map[bool]error{true: fs.ErrNotExist}[r.lost] },
		Store: func(name string, at Position, parts [][]byte) error {
			return StoreFile(mount, pathOf(name), at.Offset, parts)
		},
	}, recovery)
	return err
}

func (r *rig) crash(losePower bool) {
	r.kill()
	r.log.Close() // waits for the background work, and has no effect on the disk
	r.mount.CloseFiles()
	if losePower {
		r.disk.LosePower()
	}
	r.boot()
}

func (r *rig) write(name, text string) error {
	var size int64
	if info, err := r.log.Stat(pathOf(name)); err == nil {
		size = info.Size()
	}
	_, err := r.log.OpenEnd(pathOf(name), size).Write([]byte(text))
	return err
}

func (r *rig) commit(name, text string) error {
	if err := r.write(name, text); err != nil {
		return err
	}
	r.log.NotePublish()
	return r.log.Commit()
}

// read returns the content of a file through the log.
func (r *rig) read(name string) string {
	info, err := r.log.Stat(pathOf(name))
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	f, err := r.log.OpenFile(pathOf(name), os.O_RDONLY)
	r.must(err)
	defer f.Close()
	content := make([]byte, info.Size())
	f.ReadAt(content, 0) // the comparison reveals an error
	return string(content)
}

func (r *rig) wantAfterPowerFailure(name, want string) {
	r.Helper()
	r.crash(true)
	r.must(r.open())
	if got := r.read(name); got != want {
		r.Errorf("%s has %d bytes %.40q, want %d bytes %.40q", name, len(got), got, len(want), want)
	}
}

type timedFS struct {
	datadir.FS
	r *rig
}

func (t timedFS) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := t.FS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return timedFile{f, t.r}, nil
}

type timedFile struct {
	datadir.File
	r *rig
}

func (f timedFile) SyncData() error {
	f.r.syncs.Add(1)
	time.Sleep(f.r.syncTime)
	return f.File.SyncData()
}

func TestEqualAppendsShareOneFsyncAndOneCopy(t *testing.T) {
	r, body := newRig(t, 1, 1<<20), strings.Repeat("body", 100)
	r.must(r.log.Commit())
	r.syncs.Store(0)
	r.must(errors.Join(r.write("a", body), r.write("other", "x"), r.write("b", body), r.log.Commit()))
	contents := r.disk.Contents()
	copies := bytes.Count(append(contents[FileNames[0]], contents[FileNames[1]]...), []byte(body))
	if copies != 1 || r.syncs.Load() != 1 || len(contents) != 2 {
		t.Errorf("%d fsyncs have stored %d copies and %d files, want 1, 1 and those of the log", r.syncs.Load(), copies, len(contents))
	}
	r.wantAfterPowerFailure("b", body)
}

func TestMemoryAndFilesStayBounded(t *testing.T) {
	const size = 64 << 10
	r, want := newRig(t, 1, size), ""
	r.must(r.commit("large", strings.Repeat("l", 2<<20)))
	for i := range 2000 {
		text := fmt.Sprintf("%1000d", i)
		want += text
		r.must(r.write("a", text))
		r.log.mu.Lock()
		live := r.log.live
		r.log.mu.Unlock()
		if live > size+2000 {
			t.Fatalf("the runs take %d bytes", live)
		}
	}
	r.must(r.log.Commit())
	for _, name := range FileNames {
		if n := r.disk.Files()[name]; n > 3*size+maxGrowth {
			t.Errorf("%s has %d bytes", name, n)
		}
	}
	r.wantAfterPowerFailure("a", want)
}

func TestLogGivesBackTheSpaceOfABacklog(t *testing.T) {
	for _, trickle := range []string{"", "t"} {
		synctest.Test(t, func(t *testing.T) {
			const size = 4 << 20
			r, text := newRig(t, 1, size), strings.Repeat("l", size)
			r.must(r.commit("a", text))
			for range 50 {
				if trickle != "" {
					r.must(r.commit("a", trickle))
					text += trickle
				}
				time.Sleep(r.log.config.MaxAge / 5)
			}
			for _, name := range FileNames {
				if n := r.disk.Files()[name]; n > size/2+maxGrowth {
					t.Errorf("with the trickle %q, %s has %d bytes", trickle, name, n)
				}
			}
			r.must(r.commit("a", "more"))
			r.wantAfterPowerFailure("a", text+"more")
		})
	}
}

func TestLogGivesBackSpaceWhileASpillFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 4 << 20
		r, stuck := newRig(t, 1, size), strings.Repeat("s", size/8)
		r.must(r.commit("a", strings.Repeat("l", size)))
		synctest.Wait()
		r.lost = true
		r.must(r.commit("b", stuck))
		time.Sleep(3 * r.log.config.MaxAge)
		for _, name := range FileNames {
			if n := r.disk.Files()[name]; n > size/2+maxGrowth {
				t.Errorf("%s has %d bytes", name, n)
			}
		}
		syncs := r.syncs.Load()
		time.Sleep(3 * r.log.config.MaxAge)
		if n := r.syncs.Load() - syncs; n > 0 {
			t.Errorf("the trimmed log had %d more fsyncs", n)
		}
		r.wantAfterPowerFailure("b", stuck)
		r.crash(false)
	})
}

func TestFailedCommitRefusesAppendsAndIsRepeated(t *testing.T) {
	for seed := range uint64(10) {
		r := newRig(t, seed, 1<<20)
		r.must(r.commit("a", "one"))
		failed := strings.Repeat("two", 10_000) // needs blocks that were never written
		r.must(r.write("a", failed))
		r.disk.SetCondition(simdisk.LosingWrites)
		if r.log.Commit() == nil || r.write("a", "refused") == nil {
			t.Fatal("a commit or an append has succeeded without an fsync")
		}
		r.disk.SetCondition(simdisk.Working)
		r.must(r.commit("a", "three"))
		r.wantAfterPowerFailure("a", "one"+failed+"three")
	}
}

func TestFullDiskRefusesAppendsButNotOtherChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, body := newRig(t, 1, 1<<20), strings.Repeat("a", 100_000)
		r.must(r.commit("a", body))
		r.disk.KeepFull()
		time.Sleep(2 * measureInterval)
		if err := r.write("b", "b"); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("an append without space for its spill returned %v", err)
		}
		for i := range 2000 { // many times the size of the files
			r.must(r.log.Record(pathOf("small"), fmt.Appendf(nil, "%200d", i))(datadir.Now))
		}
		if err := r.log.Close(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("Close returned %v, although it cannot spill", err)
		}
		r.wantAfterPowerFailure("a", body)
		r.must(r.log.Commit())
		r.crash(false)
	})
}

func TestLogLeavesTheSpaceForItsSpills(t *testing.T) {
	for _, free := range []int64{2_600_000, 3 << 20, 5 << 20} {
		r := newRig(t, 1, 32<<20)
		r.disk.Fill(free)
		for i := 0; r.commit("a", fmt.Sprintf("%4000d", i)) == nil; i++ {
			if i == 150 {
				r.commit("b", strings.Repeat("b", 1<<20)) // may be refused
			}
		}
		if err := r.log.Close(); err != nil {
			t.Errorf("with %d free bytes: %v", free, err)
		}
	}
}

func TestSharedBodiesOweABoundedSpace(t *testing.T) {
	r, body := newRig(t, 1, 32<<20), make([]byte, 8<<20)
	r.disk.Resize(1 << 40)
	r.log.config.Store = func(string, Position, [][]byte) error { return nil }
	for i := range 200 {
		s := r.log.Stream(fmt.Sprint("channel", i))
		writes := []Write{{Data: body, Run: s.NewRun(0, 0)}}
		r.must(s.Admit(writes))
		s.Append(writes)
		if owed := r.log.Owed(); owed > maxOwed+9<<20 {
			t.Fatalf("the spills need %d bytes", owed)
		}
	}
	r.crash(false)
}

func TestCreditAdmitsAppendsWhileSpillsFail(t *testing.T) {
	const size = 1 << 20
	for name, tt := range map[string]struct{ streams, bytes int }{
		"failed spill": {1, size / 4}, "full memory": {1, size}, "full budget of the spills": {maxOwed / size * 2, size / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, body, credit := newRig(t, 1, size), strings.Repeat("b", tt.bytes), int64(0)
			defer r.crash(false)
			r.disk.Resize(1 << 40)
			r.log.config.Credit = func() int64 { return credit }
			r.log.config.Store = func(string, Position, [][]byte) error { return syscall.ENOSPC }
			r.log.relieving.Lock() // the spills fail only after the last append
			for i := 0; i < tt.streams && r.log.Owed() < maxOwed; i++ {
				r.must(r.write(fmt.Sprint(i), body))
			}
			r.log.relieving.Unlock()
			r.log.Stream("0").Spill() // fails
			synctest.Wait()

			if r.write("0", "refused") == nil {
				t.Errorf("%s: an append without credit has succeeded", name)
			}
			credit = maxOwed
			r.must(r.write("0", strings.Repeat("c", 2*size)))
			if r.write("0", "refused") == nil {
				t.Errorf("%s: the credit has more than doubled the memory", name)
			}
		})
	}
}

// A compaction appends messages again, and releases their earlier records without a commit.
func TestDescribedPositionGivesUpNoUncommittedRewrite(t *testing.T) {
	r := newRig(t, 1, 1<<20)
	r.must(r.commit("a", "12"))
	s := r.log.Stream("a")
	rewrite := func(text string, released int64) {
		r.must(r.write("a", text))
		s.Release(Position{Offset: released})
	}
	wantDescribed := func(want int64) {
		t.Helper()
		r.must(s.Describe(func(_ int64, released Position) error {
			if released.Offset != want {
				t.Errorf("the described offset is %d, want %d", released.Offset, want)
			}
			return nil
		}))
	}

	rewrite("1", 1)
	wantDescribed(1)
	rewrite("2", 2)
	r.disk.SetCondition(simdisk.LosingWrites)
	wantDescribed(1)
	r.disk.SetCondition(simdisk.Working)
	wantDescribed(2)
	r.crash(true)
	r.must(r.open())
	if got := r.read("a"); !strings.HasSuffix(got, "1212") {
		t.Errorf("the stream has %q after a power failure, want both rewrites", got)
	}
}

func TestBlockedAppendWaitsOnlyUntilItFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, streams, spillTime = 1 << 20, 128, time.Second
		r := newRig(t, 1, size)
		defer r.crash(false)
		r.log.config.Store = func(string, Position, [][]byte) error {
			time.Sleep(spillTime)
			return nil
		}
		began := time.Now()
		for i := range streams + 1 { // the last one exceeds the bound
			r.must(r.write(fmt.Sprint(i), fmt.Sprintf("%-*d", size/streams, i)))
		}
		if waited := time.Since(began); waited == 0 || waited > 2*spillTime {
			t.Errorf("the appends have waited %v for spills of %v", waited, spillTime)
		}

		time.Sleep(streams * spillTime)
		if owed := r.log.Owed(); owed > (size/streams+runSpace)*streams/2 {
			t.Errorf("the spills have ended with %d bytes owed, which is more than half of the runs", owed)
		}
	})
}

// With the released locks, a pause that held one would also stop the clock of a test forever.
func TestPauseAfterAFailedSpillDelaysNoAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		r := newRig(t, 1, size)
		defer r.crash(false)
		r.log.config.Store = func(string, Position, [][]byte) error { return syscall.ENOSPC }
		r.must(r.commit("a", strings.Repeat("a", size)))
		synctest.Wait()

		began := time.Now()
		if err := r.write("b", "refused"); !errors.Is(err, syscall.ENOSPC) || time.Since(began) > 0 {
			t.Errorf("after %v, the append returned %v; want the error of the spill at once", time.Since(began), err)
		}
	})
}

func TestFileIsLoggedAgainAfterAnInterruptedRemoval(t *testing.T) {
	r := newRig(t, 1, 1<<20)
	r.must(r.commit("a", "removed"))
	r.log.Stream("a").Release(Position{Segment: 1}) // the first step of Remove
	r.must(r.commit("other", "x"))
	r.wantAfterPowerFailure("a", "")
	r.must(errors.Join(r.commit("a", "one"), r.commit("a", "two")))
	r.wantAfterPowerFailure("a", "onetwo")
}

func TestAppendsStopWhileTheirFileCannotBeWritten(t *testing.T) {
	r := newRig(t, 1, 1<<20)
	r.must(r.commit("a", "one"))
	r.lost = true
	if r.log.Stream("a").Spill() == nil || r.write("a", "refused") == nil {
		t.Error("a spill or an append has succeeded in a lost directory")
	}
	r.must(r.write("b", "other streams continue"))
	r.lost = false
	r.must(r.commit("a", "two"))
	r.wantAfterPowerFailure("a", "onetwo")
}

func TestRunsBehindAStoredBacklogAreSpilledEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		r, eighth := newRig(t, 1, size), strings.Repeat("e", size/8)
		wantStored := func(text string, want int) {
			t.Helper()
			r.must(r.commit("a", text))
			synctest.Wait()
			if got := len(r.disk.Contents()["a"]); got != want {
				t.Errorf("the file has %d bytes, want %d", got, want)
			}
		}
		wantStored(eighth, 0) // its reader may still keep up
		r.must(r.log.Stream("a").Spill())
		wantStored("small", size/8)
		wantStored(eighth, size/4+len("small"))
		r.must(r.log.Close())
	})
}

func TestOldRunsAreSpilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 1, 1<<20)
		r.must(r.commit("a", "one"))
		for _, want := range []string{"", "one"} {
			time.Sleep(59 * time.Minute)
			if got := string(r.disk.Contents()["a"]); got != want {
				t.Errorf("the file has %q, want %q", got, want)
			}
		}
		r.must(r.log.Close())
	})
}

func TestReplacedFileDoesNotReceiveItsEarlierRun(t *testing.T) {
	for name, change := range map[string]func(*rig) error{
		"new": func(r *rig) error { return datadir.ReplaceFile(r.log, pathOf("a"), []byte("new")) },
		"":    func(r *rig) error { return r.log.Remove(pathOf("a")) },
	} {
		r := newRig(t, 1, 1<<20)
		r.must(errors.Join(r.commit("a", "an earlier content"), change(r)))
		r.wantAfterPowerFailure("a", name)
		r.must(r.commit("a", "+"))
		r.wantAfterPowerFailure("a", name+"+")
	}
}

func TestDamageIsReportedAndCostsOnlyItsBlock(t *testing.T) {
	flip := func(text string) func([]byte) []byte {
		return func(b []byte) []byte {
			b[firstBlock+bytes.Index(b[firstBlock:], []byte(text))] ^= 1
			return b
		}
	}
	for name, tt := range map[string]struct {
		damage func([]byte) []byte
		want   string
	}{
		"snapshot":      {flip(string(magic)), "two three four "},
		"middle commit": {flip("three"), "one two four "},
		"last commit":   {flip("four"), "one two three "},
		"truncation":    {func(b []byte) []byte { return b[:bytes.Index(b, []byte("three"))] }, "one two "},
		"lost file":     {func([]byte) []byte { return nil }, "one "},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 1, 1<<20)
			r.must(r.commit("a", "one "))
			r.wantAfterPowerFailure("a", "one ") // the next generation is in the first file
			r.must(errors.Join(r.commit("a", "two "), r.commit("a", "three "), r.commit("a", "four ")))
			r.crash(false)
			r.disk.Overwrite(FileNames[0], tt.damage(r.disk.Contents()[FileNames[0]]))

			recovery, err := Recover(r.mount, simdisk.Root)
			if got := bytes.Join(recovery.Unstored()["a"], nil); err != nil || !recovery.Damaged || string(got) != tt.want {
				t.Errorf("recovered %q, damaged %v, error %v; want %q and damage", got, recovery.Damaged, err, tt.want)
			}
		})
	}
}

func TestMessageCannotPassAsABlock(t *testing.T) {
	forged := appendBytes(appendBytes(append(make([]byte, headerSize), kindContent), "forged"), "x")
	header{id: 1, generation: 100, last: true}.seal(forged)
	r := newRig(t, 1, 1<<20)
	r.must(errors.Join(r.commit("a", "before"+string(forged)), r.commit("a", "after")))
	r.crash(false)
	content := r.disk.Contents()[FileNames[1]]
	content[bytes.Index(content, []byte("before"))] ^= 1
	r.disk.Overwrite(FileNames[1], content)
	if recovery, err := Recover(r.mount, simdisk.Root); err != nil || recovery.generation != 1 || len(recovery.small) > 0 {
		t.Errorf("recovered generation %d with the small files %q, error %v", recovery.generation, recovery.small, err)
	}
}

func TestPublishersOnASlowDiskWaitForAboutOneFsync(t *testing.T) {
	const fsync, each = 30 * time.Millisecond, 50
	for publishers, limit := range map[int]time.Duration{1: fsync, 8: fsync * 5 / 4} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, 1, 1<<20)
			r.must(r.commit("reserve", strings.Repeat("x", 100_000)))
			r.syncTime = fsync
			began := time.Now()
			var running sync.WaitGroup
			for p := range publishers {
				running.Go(func() {
					for i := range each {
						time.Sleep(time.Duration(p) * 100 * time.Microsecond) // the round trip to the client
						r.must(r.commit(fmt.Sprint("f", p), fmt.Sprint(p, i)))
					}
				})
			}
			running.Wait()
			if took := time.Since(began) / each; took > limit {
				t.Errorf("a publish of %d publishers took %v, want at most %v", publishers, took, limit)
			}
			r.crash(false)
		})
	}
}

func TestPublishersThatDoNotReturnAreRarelyAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fsync, publishes = 30 * time.Millisecond, 2000
		r := newRig(t, 1, 1<<20)
		r.must(r.commit("reserve", strings.Repeat("x", 300_000)))
		r.syncTime = fsync
		r.syncs.Store(0)
		var running sync.WaitGroup
		for i := range publishes { // ten per fsync, whatever the responses
			running.Go(func() { r.must(r.commit(fmt.Sprint("f", i), "x")) })
			time.Sleep(fsync / 10)
		}
		running.Wait()
		if n := r.syncs.Load(); n < publishes/10*95/100 {
			t.Errorf("the disk had only %d of %d possible fsyncs", n, publishes/10)
		}
		r.crash(false)
	})
}

func FuzzRecover(f *testing.F) {
	f.Add([]byte{kindBody, 1, 2, 'x', 'y', kindStream, 1, 'a', 0, 9, 0, 0, 0, 0, 1, 5})
	f.Add([]byte{kindContent, 4, '.', '.', '/', 'a', 1, 'x', kindEnd, 1, 'a'})
	f.Fuzz(func(t *testing.T, records []byte) {
		block := append(make([]byte, headerSize), records...)
		header{id: 1, generation: 1, last: true}.seal(block)
		r := parse([2][]byte{append([]byte{0}, records...), append(make([]byte, firstBlock), block...)})
		for name := range r.Unstored() {
			r.small[name] = nil
		}
		for name := range r.small {
			if strings.Contains(name, "/") {
				t.Errorf("recovered a file with the name %q", name)
			}
		}
	})
}
