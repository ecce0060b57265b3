//go:build invariants

package msglog

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// latest returns the content of a small file, or "-" if it does not exist.
func (r *rig) latest(name string) string {
	content, err := datadir.ReadLatest(r.log, pathOf(name))
	if errors.Is(err, fs.ErrNotExist) {
		return "-"
	}
	r.must(err)
	return string(content)
}

// A history has the contents that each small file may have after a crash.
type history map[string][]string

// changeSmall runs a random operation, each of which is durable once it has succeeded.
func (h history) changeSmall(r *rig, rng *rand.Rand) (err error) {
	name := fmt.Sprint("small", rng.IntN(len(h)))
	path, content := pathOf(name), strings.Repeat(fmt.Sprint(rng.Uint32()), []int{1, 1, 200}[rng.IntN(3)])
	switch rng.IntN(8) {
	case 0:
		time.Sleep(retireAfter)
		return r.commit("a.dat", content)
	case 1:
		content, err = "-", r.log.Replace(path, nil)(datadir.Soon)
	case 2:
		if err = datadir.RemoveIfExists(r.log, path); err == nil {
			err = r.log.SyncDir(simdisk.Root)
		}
		content = "-"
	case 3:
		err = datadir.ReplaceFile(r.log, path, []byte(content))
	case 4:
		content = content[:min(len(content), alwaysSmall)]
		err = r.log.Record(path, []byte(content))(datadir.Now)
	default:
		err = r.log.Replace(path, []byte(content))(datadir.Soon)
	}
	if err == nil {
		h[name] = nil
	}
	h[name] = append(h[name], content)
	return err
}

func TestCrashAtAnyOperationKeepsTheLastContentOfSmallFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(200) {
			rng := seeded.Rand(t, seed, 3)
			r := newRig(t, seed, []int64{500, 8000}[rng.IntN(2)])
			h := history{"small0": {"-"}, "small1": {"-"}, "small2": {"-"}}
			for range 5 {
				var left atomic.Int64
				left.Store(rng.Int64N(400))
				kill := r.kill
				r.mount.Before = func() {
					if left.Add(-1) < 0 {
						kill()
					}
				}
				for h.changeSmall(r, rng) == nil {
				}
				r.crash(rng.IntN(4) > 0)
				r.must(r.open())
				for name, possible := range h {
					if got := r.latest(name); !slices.Contains(possible, got) {
						t.Fatalf("seed %d: %s has %.20q, want one of %.20q", seed, name, got, possible)
					}
				}
			}

			want := r.latest("small0")
			r.must(errors.Join(r.log.Close(), datadir.StoreFiles(r.mount, simdisk.Root, map[string][]byte{FileNames[0]: nil, FileNames[1]: nil})))
			r.wantAfterPowerFailure("small0", strings.TrimPrefix(want, "-"))
		}
	})
}

func TestSmallFileIsRecoveredOnAFullDisk(t *testing.T) {
	for seed := range uint64(10) {
		r := newRig(t, seed, 1<<20)
		r.must(r.log.Replace(pathOf("small"), []byte("new"))(datadir.Now))
		for range 3 { // each start begins a generation
			r.crash(true)
			r.disk.KeepFull()
			r.must(r.open())
			r.must(r.log.Commit())
			if got := r.latest("small"); got != "new" {
				t.Fatalf("seed %d: the file has %q, want new", seed, got)
			}
		}
	}
}

func TestUnusedSmallFilesAreRetired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 1, 1000)
		for i := range 500 {
			r.must(r.log.Replace(pathOf(fmt.Sprint("small", i)), bytes.Repeat([]byte("x"), 100))(datadir.Now))
			time.Sleep(retireAfter)
		}
		if n := len(r.log.smallContents()); n > 100 {
			t.Errorf("the log has %d files", n)
		}
		r.wantAfterPowerFailure("small0", strings.Repeat("x", 100))
	})
}

func TestCloseStoresSmallFilesUnlessTheDirectoryIsLost(t *testing.T) {
	for lost, want := range map[bool]string{false: "logged", true: "an earlier content"} {
		r := newRig(t, 1, 1<<20)
		r.must(datadir.ReplaceFile(r.mount, pathOf("small"), []byte("an earlier content")))
		r.must(r.log.Record(pathOf("small"), []byte("logged"))(datadir.Now))
		r.disk.KeepFull()
		r.lost = lost
		r.must(r.log.Close())
		r.wantAfterPowerFailure("small", want)
	}
}
