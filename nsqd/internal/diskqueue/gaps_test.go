package diskqueue

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// largeFrameSize is the size of the frames of largeMessages.
const largeFrameSize = 1000

func largeMessages(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, nsqMessage(1e18+i, 0, i, strings.Repeat("X", largeFrameSize-prefix-headerSize)))
	}
	return all
}

func zero(from, to int) func([]byte) []byte {
	return func(b []byte) []byte {
		clear(b[from:to])
		return b
	}
}

func TestPowerFailuresAreNoCorruption(t *testing.T) {
	gapFiles := 0
	for seed := range uint64(300) {
		random := seeded.Rand(t, seed, 0)
		disk := simdisk.New(simdisk.Config{Size: 1 << 30, BlockSize: sectorSize, Journal: simdisk.Journal(seed % 2), Rand: random})
		var r reports
		o := checksumOptions(&r)
		o.Checksums, o.SkipTorn, o.MaxBytesPerFile = seed%3 > 0, seed%3 > 1, 20*largeFrameSize
		o.Skipped = func(n int64) { t.Errorf("seed %d: %d messages count as corrupt", seed, n) }

		for run := range 6 {
			alive, kill := context.WithCancel(t.Context())
			mount := disk.Mount(alive)
			q, err := openOn(mount, simdisk.Root, o)
			must(t, err)
			if damaged, err := q.Peek(Position{}, func(Position, []byte) bool { return true }); damaged || err != nil {
				t.Fatalf("seed %d: Peek returned %t and %v, want no damage", seed, damaged, err)
			}
			for step := range 8 {
				switch first := 1000*run + 100*step; random.IntN(4) {
				case 0:
					must(t, q.SyncPositions())
				case 1:
					q.Release(random.Int64N(1 + 2*int64(len(drain(t, q)))))
				default:
					mustPut(t, q, largeMessages(first, first+1+random.IntN(9))...)
				}
			}
			kill()
			q.Close() // it fails without an effect
			mount.CloseFiles()

			for name := range disk.Files() {
				switch filepath.Ext(name) {
				case ".bad":
					t.Fatalf("seed %d: %s exists after %v", seed, name, damages(&r))
				case ".gaps":
					gapFiles++
				}
			}
			disk.LosePower()
		}
		if corrupt := slices.DeleteFunc(damages(&r), func(d *Damage) bool { return d.Unsynced }); len(corrupt) > 0 {
			t.Fatalf("seed %d: reported %v", seed, corrupt)
		}
	}
	if gapFiles == 0 {
		t.Error("no power failure has left a gap")
	}
}

func TestPowerFailureDoesNotMixAFailedPutIntoALaterMessage(t *testing.T) {
	for seed := range uint64(60) {
		random := seeded.Rand(t, seed, 0)
		disk := simdisk.New(simdisk.Config{Size: 1 << 30, BlockSize: sectorSize, Journal: simdisk.Journal(seed % 2), Rand: random})
		alive, kill := context.WithCancel(t.Context())
		mount := disk.Mount(alive)
		d := &faultyDisk{FS: mount, fault: map[string]error{}, room: 3000}
		var r reports
		o := checksumOptions(&r)
		o.Checksums, o.MaxBytesPerFile = false, 1<<20
		q, err := openOn(d, simdisk.Root, o)
		must(t, err)
		mustPut(t, q, largeMessages(0, 1)...)

		// A round syncs the partial write just before its truncation. It runs within the put, or outlasts it and closes
		// the files.
		var outlasting *batch
		var round sync.WaitGroup
		if seed%4 < 2 {
			q.mu.Lock()
			outlasting = q.beginUnlocking()
			q.mu.Unlock()
		}
		d.step = func() {
			d.step = nil
			if outlasting == nil {
				must(t, q.Sync())
				return
			}
			synced := make(chan struct{})
			d.step = sync.OnceFunc(func() { close(synced) }) // the write of the positions
			d.set("write", nil)
			round.Go(func() {
				q.mu.Lock()
				q.roundAndUnlock(outlasting, true, true)
			})
			<-synced
		}
		d.set("write", syscall.EIO)
		if q.Put([]byte(nsqMessage(1e18, 0, 1, strings.Repeat("refused", 600)))) == nil {
			t.Fatal("the put has succeeded")
		}
		round.Wait()
		d.set("write", nil)
		mustPut(t, q, largeMessages(2, 5)...)
		if seed%3 == 0 {
			must(t, q.SyncPositions())
		}
		kill()
		q.Close() // it fails without an effect
		mount.CloseFiles()
		disk.LosePower()

		q, err = openOn(disk.Mount(t.Context()), simdisk.Root, o)
		must(t, err)
		if slices.ContainsFunc(drain(t, q), func(m string) bool { return strings.Contains(m, "refused") }) {
			t.Errorf("seed %d: a message has a part of the refused one", seed)
		}
		must(t, q.Close())
		if corrupt := slices.DeleteFunc(damages(&r), func(d *Damage) bool { return d.Unsynced }); len(corrupt) > 0 {
			t.Errorf("seed %d: reported %v", seed, corrupt)
		}
	}
}

func TestZeroedSectorThatShortensALengthIsNoCorruption(t *testing.T) {
	var r reports
	dir, o := t.TempDir(), checksumOptions(&r)
	o.Checksums = false
	o.Skipped = func(n int64) { t.Errorf("%d messages count as corrupt", n) }
	q := mustOpen(t, dir, o)

	// Only the last byte of the second frame's length is in the third sector.
	mustPut(t, q, nsqMessage(1e18, 0, 0, strings.Repeat("X", 2*sectorSize-3-prefix-headerSize)), largeMessages(1, 2)[0])
	dir = crash(t, dir)
	edit(t, dir, segmentName(0), zero(sectorSize, 2*sectorSize))

	drain(t, mustOpen(t, dir, o))
	all := damages(&r)
	if len(all) == 0 || slices.ContainsFunc(all, func(d *Damage) bool { return !d.Unsynced }) {
		t.Errorf("reported %v, want only incomplete writes", all)
	}
}

func TestSkippedMessagesAreCountedOnce(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"one byte":      flip(5500),
		"zeroed blocks": zero(4096, 12288),
		"two places":    func(b []byte) []byte { return zero(2048, 4096)(zero(12288, 16384)(b)) },
		"zeroed end":    zero(16384, 20*largeFrameSize),
		"truncated":     func(b []byte) []byte { return b[:7500] },
	} {
		for _, when := range []string{"open", "closed", "closed without checksums", "restored by a log"} {
			if name == "truncated" && when == "restored by a log" {
				continue // the log restores the size
			}
			t.Run(name+"/"+when, func(t *testing.T) {
				var skipped int64
				dir, o := t.TempDir(), checksumOptions(new(reports))
				o.Skipped = func(n int64) { skipped += n }
				o.Checksums, o.Restored = when != "closed without checksums", when == "restored by a log"
				q := mustOpen(t, dir, o)
				mustPut(t, q, largeMessages(0, 20)...)
				if o.Restored {
					dir = crash(t, dir)
				}
				if when != "open" {
					must(t, q.Close())
				}
				edit(t, dir, segmentName(0), damage)
				if when != "open" {
					q = mustOpen(t, dir, o)
				}

				for run := range 3 { // the messages stay held, so each run meets the damage
					if read := len(drain(t, q)); skipped != int64(20-read) {
						t.Fatalf("run %d: %d of 20 messages were read, and %d were counted as skipped", run, read, skipped)
					}
					must(t, q.Close())
					q = mustOpen(t, dir, o)
				}
			})
		}
	}
}

func TestBadFileKeepsOnlyTheCorruptParts(t *testing.T) {
	for _, scenario := range []string{"consumed", "restart", "full disk", "emptied", "linked by an older version"} {
		t.Run(scenario, func(t *testing.T) {
			o := checksumOptions(new(reports))
			q, d, dir := openFaulty(t, o)
			mustPut(t, q, largeMessages(0, 100)...)
			edit(t, dir, segmentName(0), flip(1500, 70500))
			content, err := os.ReadFile(filepath.Join(dir, segmentName(0)))
			must(t, err)
			kept := slices.Concat(content[1000:2000], content[70000:71000])
			for range 2 {
				_, err := q.Next(1, 1)
				must(t, err)
			}
			q.Release(2)

			switch scenario {
			case "restart":
				must(t, q.Close())
				q = mustOpen(t, dir, o)
			case "linked by an older version":
				must(t, q.Close())
				must(t, os.Remove(filepath.Join(dir, q.gapFile(0))))
				q, kept = mustOpen(t, dir, o), slices.Concat(content[:3000], content[70000:71000])
			case "full disk": // until the .bad file shrinks
				d.space = 100 * (largeFrameSize + entrySize)
			}
			q.Release(int64(len(drain(t, q))))
			if scenario == "emptied" {
				must(t, q.Empty())
			}
			q.GiveBack()

			got, err := os.ReadFile(filepath.Join(dir, segmentName(0)+".bad"))
			if err != nil || !bytes.Equal(got, kept) {
				t.Errorf("the .bad file has %d bytes, error %v; want the %d corrupt ones", len(got), err, len(kept))
			}
			if names, _ := q.dir.List(); len(names) != 2 {
				t.Errorf("the files are %q, want the meta file and the .bad file", names)
			}
		})
	}
}

func TestGapFormat1(t *testing.T) {
	const stored = `{"format":1,"unsynced":[[2000,4000]],"corrupt":[[7000,8000]]}`
	dir, o := t.TempDir(), checksumOptions(new(reports))
	mustPut(t, mustOpen(t, dir, o), largeMessages(0, 10)...)
	dir = crash(t, dir)
	edit(t, dir, segmentName(0), zero(2560, 3584))
	edit(t, dir, segmentName(0), flip(7500))
	q := mustOpen(t, dir, o)
	drain(t, q)
	must(t, q.Close())

	for _, replacement := range []string{"", "{", `{"format":2}`, `{"format":1,"corrupt":[[-5,3],[9,2],[0,99999]]}`} {
		dir := crash(t, dir)
		edit(t, dir, "t.diskqueue.000000.gaps", func(written []byte) []byte {
			if string(written) != stored {
				t.Errorf("wrote %s, want %s; a changed format needs a new number", written, stored)
			}
			return []byte(replacement)
		})
		want(t, drain(t, mustOpen(t, dir, o)), without(largeMessages(0, 10), 2, 3, 7))
	}
}

func TestDistrustSkipsAllMessagesWithoutChecksums(t *testing.T) {
	dir, o := t.TempDir(), checksumOptions(new(reports))
	q := mustOpen(t, dir, o)
	mustPut(t, q, largeMessages(0, 5)...)
	must(t, os.Truncate(filepath.Join(dir, checksumName(0)), 0))
	edit(t, dir, segmentName(0), zero(2048, 2560))

	q.Distrust(func([]byte) bool { return true })
	want(t, drain(t, q), nil)
	noBad(t, dir)
}

// The corrupt length makes a complete frame look like a torn write.
func TestOpenKeepsACorruptLastFrameThatNoCrashExplains(t *testing.T) {
	const last = 4 * largeFrameSize
	for _, scenario := range []string{"restored by a log", "corrupt meta file", "negative depth"} {
		t.Run(scenario, func(t *testing.T) {
			var r reports
			dir, o, all := t.TempDir(), checksumOptions(&r), largeMessages(0, 5)
			q := mustOpen(t, dir, o)
			mustPut(t, q, all...)
			switch scenario {
			case "restored by a log":
				dir, o.Restored = crash(t, dir), true
			case "corrupt meta file":
				must(t, q.Close())
				edit(t, dir, q.meta(), func([]byte) []byte { return []byte("garbage") })
			case "negative depth":
				must(t, q.Close())
				edit(t, dir, q.meta(), func(b []byte) []byte { return append([]byte("-"), b...) })
			}
			edit(t, dir, segmentName(0), flip(last+1))
			content, err := os.ReadFile(filepath.Join(dir, segmentName(0)))
			must(t, err)

			q = mustOpen(t, dir, o)
			if !slices.ContainsFunc(damages(&r), func(d *Damage) bool { return d.From == last && !d.Unsynced }) {
				t.Errorf("Open reported %v, want corruption from byte %d", r.all(), last)
			}
			mustPut(t, q, largeMessages(5, 6)...)
			want(t, drain(t, q), without(largeMessages(0, 6), 4))
			q.Release(5)
			q.GiveBack()
			got, err := os.ReadFile(filepath.Join(dir, segmentName(0)+".bad"))
			if err != nil || !bytes.Equal(got, content[last:]) {
				t.Errorf("the .bad file has %d bytes, error %v; want the last frame", len(got), err)
			}
		})
	}
}
