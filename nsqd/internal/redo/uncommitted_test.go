package redo

import (
	"errors"
	"os"
	"strings"
	"testing"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

func TestUncommittedWriteSurvivesWhollyOrNotAtAll(t *testing.T) {
	const committed = "acknowledged"
	uncommitted := strings.Repeat("x", 10_000)
	for name, proceed := range map[string]func(*rig){
		"repair": func(r *rig) { r.latest("a.dat") },
		"failed repair": func(r *rig) {
			r.disk.SetCondition(simdisk.LosingWrites)
			r.latest("a.dat")
			r.disk.Evict()
			r.disk.SetCondition(simdisk.Working)
			r.latest("a.dat")
		},
		"shutdown": func(r *rig) { r.must(errors.Join(r.log.Close(), Remove(r.mount, simdisk.Root), r.open())) },
		"kill": func(r *rig) {
			r.crash(false)
			r.must(r.open())
		},
		"power failure": func(*rig) {},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(20) {
				r := newRig(t, seed, 1<<20)
				r.must(errors.Join(r.commit("a.dat", committed), r.write("a.dat", []byte(uncommitted))))
				r.disk.FailWritebackPartly()
				r.disk.Evict()

				proceed(r)
				r.crash(true)
				r.must(r.open())
				if got := strings.TrimRight(r.latest("a.dat"), "\x00"); got != committed && got != committed+uncommitted {
					t.Fatalf("seed %d: the file begins with %.20q, and has %d bytes of the uncommitted write", seed, got, strings.Count(got, "x"))
				}
			}
		})
	}
}

func TestWriteThatOverlapsARepairIsKeptOrRefused(t *testing.T) {
	for name, tt := range map[string]struct {
		earlier  int // the bytes of a lost write before it
		lost, ok bool
	}{
		"in an intact page":           {earlier: pageSize, ok: true},
		"in the page of a lost write": {earlier: 100},
		"lost itself":                 {earlier: pageSize, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 1, 1<<20)
			opened, err := r.log.openForWriting(pathOf("a.dat"), os.O_RDWR|os.O_CREATE)
			r.must(err)
			f := opened.(*file)
			_, err = f.Write([]byte(strings.Repeat("x", tt.earlier)))
			r.must(err)
			r.loseUnsynced()
			r.log.mu.Lock()
			r.log.failLocked(f.entry, errLostWrite)
			r.log.mu.Unlock()

			// Once the round of the repair has begun, a write no longer waits for it.
			mark := r.log.Mark()
			_, err = f.write([]byte("later"), int64(tt.earlier))
			r.must(err)
			if tt.lost {
				r.loseUnsynced()
			}
			for _, failed := range []datadir.File{f.File, r.log.writer.files[0].file, r.log.writer.files[1].file} {
				failed.Sync() // receives the failed writeback, which would otherwise fail the commit
			}

			err = r.log.Commit(mark)
			if kept := strings.HasSuffix(r.latest("a.dat"), "later"); kept != tt.ok || (err == nil) != tt.ok {
				t.Errorf("the write was kept: %v, and Commit = %v; want success %v", kept, err, tt.ok)
			}
		})
	}
}

func TestRepairRestoresPreservedWritesBetweenLostOnes(t *testing.T) {
	r, names := newRig(t, 1, 1<<20), []string{"a.dat", "b.dat"}
	writeAll := func(text string) {
		for _, name := range names {
			r.must(r.write(name, []byte(text)))
		}
	}
	r.must(errors.Join(r.commit(names[0], "first"), r.commit(names[1], "first")))
	writeAll("x")
	end := r.log.Preserve()
	writeAll("preserved")
	end()
	writeAll("x")
	if p := r.log.preserved; len(p) != 2 || &p[0].data[0] != &p[1].data[0] {
		t.Errorf("%d writes are preserved, want 2 that share their data", len(p))
	}

	r.loseUnsynced()
	r.latest(names[0])
	for range len(names) + len(fileNames) { // each file reports its failed writeback to one commit
		r.log.Commit(r.log.Mark())
	}
	if n := len(r.log.preserved); n > 0 {
		t.Errorf("%d committed writes are still in memory", n)
	}
	for _, name := range names {
		r.wantAfterPowerFailure(name, "first\x00preserved\x00")
	}
}
