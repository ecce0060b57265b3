package redo

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// loseUnsynced fails the kernel's writeback of all files, and evicts their pages.
func (r *rig) loseUnsynced() {
	r.disk.FailWriteback()
	r.disk.Evict()
}

func TestLostWriteIsRepairedBeforeTheLogDropsIt(t *testing.T) {
	body := strings.Repeat("acknowledged", 1000)
	discoveries := map[string]func(r *rig){
		"read": func(r *rig) {
			if got := r.latest("a.dat"); got != body || r.failures.Load() != 1 {
				r.Errorf("read %.20q, and %d failures were reported", got, r.failures.Load())
			}
		},
		"background fsync": func(r *rig) {
			r.log.SyncLater(pathOf("a.dat"))
			synctest.Wait()
			if got := string(r.disk.Contents()["a.dat"]); got != body || r.failures.Load() != 1 {
				r.Errorf("the file has %.20q, and %d failures were reported", got, r.failures.Load())
			}
		},
		"checkpoint": func(*rig) {},
		"shutdown": func(r *rig) {
			r.must(errors.Join(r.log.Close(), Remove(r.mount, simdisk.Root)))
			r.must(r.open())
		},
	}
	for name, discover := range discoveries {
		for _, state := range []string{"open", "closed"} {
			t.Run(name+"/"+state, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newRig(t, 1, 100_000)
					f, err := r.log.OpenFile(pathOf("a.dat"), os.O_RDWR|os.O_CREATE)
					r.must(err)
					_, err = f.Write([]byte(body))
					r.must(errors.Join(err, r.log.CommitAppends(f.Name())))
					if state == "closed" {
						r.must(f.Close())
					}
					r.loseUnsynced()

					discover(r)
					for range 40 { // overwrites both generations
						r.commit("b.dat", body) // fails if it overlaps the discovery
					}
					r.must(r.commit("b.dat", body))
					r.wantAfterPowerFailure("a.dat", body)
				})
			})
		}
	}
}

func TestFailedWriteIsRepairedAfterAnotherProcessHasReceivedTheError(t *testing.T) {
	r := newRig(t, 1, 1<<20)
	r.must(r.commit("a.dat", "acknowledged"))
	r.disk.FailWriteback()
	other, err := r.mount.OpenFile(pathOf("a.dat"), os.O_RDONLY)
	r.must(err)
	if other.Sync() == nil {
		t.Fatal("the other process has received no error")
	}

	r.must(errors.Join(r.log.Close(), Remove(r.mount, simdisk.Root), r.open()))
	r.wantAfterPowerFailure("a.dat", "acknowledged")
}

func TestFileStaysOpenUntilItsTurnOrItsRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, resume, body := newRig(t, 1, 1<<20), make(chan struct{}), strings.Repeat("x", 10_000)
		r.log.config.Work.Syncs.Go(func() { <-resume })
		for _, name := range []string{"kept.dat", "removed.dat", "excess.dat"} {
			f, err := r.log.OpenFile(pathOf(name), os.O_RDWR|os.O_CREATE)
			r.must(err)
			_, err = f.Write([]byte(body))
			r.log.SyncLater(f.Name())
			r.must(errors.Join(err, r.log.CommitAppends(f.Name()), f.Close()))
		}

		if e := r.log.entries["excess.dat"]; e.retained != nil || !e.unwatched {
			t.Error("a file beyond the limit stays open, or will not be read back")
		}
		r.must(r.log.Remove(pathOf("excess.dat")))

		_, before := r.disk.State()
		r.must(r.log.Remove(pathOf("removed.dat")))
		if _, after := r.disk.State(); after-before < int64(len(body)) {
			t.Errorf("the removal has freed %d bytes", after-before)
		}

		mark := r.log.Mark()
		r.loseUnsynced()
		close(resume)
		synctest.Wait()
		if failure := r.log.Mark().failure; failure == mark.failure || !errors.Is(*failure, syscall.EIO) {
			t.Error("the fsync has not reported the failed writeback")
		}
		r.wantAfterPowerFailure("kept.dat", body)
	})
}

func TestReadFailsWhileALostWriteCannotBeRepaired(t *testing.T) {
	r := newRig(t, 1, 1<<20)
	r.must(r.commit("a.dat", "acknowledged"))
	r.loseUnsynced()
	r.disk.SetCondition(simdisk.ReadOnly)
	if got, err := datadir.ReadFile(r.log, pathOf("a.dat")); len(got) > 0 || !errors.Is(err, errLostWrite) || errors.Is(err, syscall.EIO) {
		t.Errorf("read %q, %v; want an error that is not that of a bad sector", got, err)
	}

	r.disk.SetCondition(simdisk.Working)
	if got := r.latest("a.dat"); got != "acknowledged" {
		t.Errorf("read %q from the working disk", got)
	}
}

func TestWriterLearnsOfAWriteThatWasLostBeforeItsCommit(t *testing.T) {
	r := newRig(t, 1, 1<<20)
	r.log.Announce(pathOf("a.dat"))
	r.must(r.write("a.dat", []byte("uncommitted")))
	r.loseUnsynced()
	r.latest("a.dat") // causes the repair

	if err := r.log.CommitAppends(pathOf("a.dat")); !errors.Is(err, errLostWrite) {
		t.Errorf("CommitAppends = %v, want the lost write", err)
	}
}

func TestReaderOfARemovedFileIgnoresItsSuccessor(t *testing.T) {
	r := newRig(t, 1, 1<<20)
	r.must(r.commit("a.dat", "first"))
	reader, err := r.log.OpenFile(pathOf("a.dat"), os.O_RDONLY)
	r.must(errors.Join(err, r.log.Remove(pathOf("a.dat")), r.commit("a.dat", "second")))

	if got, err := io.ReadAll(reader); string(got) != "first" || r.failures.Load() > 0 {
		t.Errorf("read %q, %v, and %d failures were reported", got, err, r.failures.Load())
	}
}

func TestReadsReturnCommittedWritesAfterAnyLostWriteback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range *seeds {
			checkRandomReads(t, seed)
		}
	})
}

func checkRandomReads(t *testing.T, seed uint64) {
	rng := seeded.Rand(t, seed, 5)
	r := newRig(t, seed, []int64{20_000, 1 << 20}[rng.IntN(2)])
	name, faulty := []string{"a.dat", "a.crc"}[rng.IntN(2)], rng.IntN(4) > 0
	r.log.Announce(pathOf(name))
	f, err := r.log.OpenFile(pathOf(name), os.O_RDWR|os.O_CREATE)
	r.must(err)

	defer r.log.config.Work.Close()

	var want []byte
	for step := range 80 {
		from := rng.IntN(len(want) + 1)
		switch op := rng.IntN(12); {
		case op == 0 && faulty:
			r.loseUnsynced()
		case op == 1:
			r.log.SyncLater(pathOf(name))
		case op == 2:
			want = want[:from]
			err = f.Truncate(int64(from))
		case op == 3:
			r.must(f.Close())
			f, err = r.log.OpenFile(pathOf(name), os.O_RDWR)
		case op < 8:
			b := bytes.Repeat([]byte{byte(1 + step)}, []int{38, 700, 9000}[rng.IntN(3)])
			want = append(want, b...)
			_, err = f.Write(b)
		default:
			got := make([]byte, rng.IntN(len(want)-from+1))
			if _, err := f.ReadAt(got, int64(from)); err != nil || !bytes.HasPrefix(want[from:], got) {
				t.Fatalf("seed %d: a read of %d bytes at %d is wrong (%v)", seed, len(got), from, err)
			}
		}
		r.must(err)

		for range 1 + len(fileNames) { // each file reports its failed writeback to one commit
			r.log.Commit(r.log.Mark())
			synctest.Wait()
		}
		r.must(r.log.Commit(r.log.Mark()))
	}

	if failure := r.log.failure.Load(); failure != nil && !faulty {
		t.Fatalf("seed %d: a working disk has failed: %v", seed, *failure)
	}
	r.wantAfterPowerFailure(name, string(want))
}
