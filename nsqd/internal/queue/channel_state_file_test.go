package queue

import (
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/testkit"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// awaitSavedState waits until the channel's file has its current state, apart from the exact deadlines.
func awaitSavedState(t *testing.T, c *Channel) {
	testkit.Eventually(t, "the state is saved", func() bool {
		content, _ := os.ReadFile(c.backlog.state.file.path)
		saved, err := decodeState(content)
		c.mu.Lock()
		defer c.mu.Unlock()
		current := c.captureStateLocked()
		return err == nil && len(saved.unread) == len(current.unread) && slices.EqualFunc(saved.ranges, current.ranges, func(a, b recordRange) bool {
			return a.digest == b.digest && a.attempts == b.attempts
		})
	})
}

func TestStateFileIsUpdatedOnAFullDisk(t *testing.T) {
	disk := simdisk.New(simdisk.Config{Size: 1 << 20, BlockSize: diskspace.BlockSize, Rand: rand.New(rand.NewPCG(1, 1))})
	f := stateFile{fs: disk.Mount(t.Context()), path: simdisk.Root + "/t:c" + stateSuffix}
	var want channelState
	for _, step := range []struct {
		ranges int
		fits   bool
	}{{10, true}, {100, true}, {1, true}, {5000, false}} {
		s := channelState{ranges: make([]recordRange, step.ranges)}
		if err := f.write(&s); (err == nil) != step.fits {
			t.Fatalf("writing %d ranges returned %v", step.ranges, err)
		}
		if step.fits {
			want = s
		}
		if got, err := f.read(); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("read %d ranges with error %v, want %d", len(got.ranges), err, len(want.ranges))
		}
		disk.Fill(0)
	}
}

func TestStateIsNotStoredAfterAFailedFsync(t *testing.T) {
	inLab(t, withoutMemoryQueue, func(l *lab) {
		l.env.fs = unsyncableFS{l.env.fs, segmentFileName.MatchString}
		r := newDeliveryRig(l, 10)
		r.put(100, 'a', 1000, 0)
		r.consume(1, func(d Delivery) { r.req(d, time.Hour) })
		r.consume(30, func(d Delivery) { r.req(d, 0) }) // they move to the tail
		r.sleep(3 * l.opts.SyncTimeout)
		if r.c.backlog.held.finished == 0 || dataPathBytes(t, l.opts.DataPath, "*"+stateSuffix) > 0 {
			l.T.Error("want replaced records, and no state that hides them")
		}
		r.check(r.c.Empty())
	})
}

func TestStateFileRevealsEachDamagedByte(t *testing.T) {
	stored, err := os.ReadFile("testdata/state-1.dat")
	if err != nil {
		t.Fatal(err)
	}
	if s, err := decodeState(stored); err != nil || !slices.Equal(s.encode(), stored) {
		t.Fatalf("the fixture decodes to %+v with error %v, which is not written the same way", s, err)
	}
	for i := range stored {
		flipped := slices.Clone(stored)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, stored[:i]} {
			if s, err := decodeState(damaged); err == nil || !s.empty() {
				t.Errorf("damage at byte %d gives %+v and error %v", i, s, err)
			}
		}
	}
}
