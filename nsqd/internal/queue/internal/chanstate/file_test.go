package chanstate

import (
	"os"
	"reflect"
	"slices"
	"testing"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

func TestStateFileIsUpdatedOnAFullDisk(t *testing.T) {
	disk := simdisk.New(simdisk.Config{Size: 1 << 20, BlockSize: diskspace.BlockSize, Rand: seeded.Rand(t, 1, 1)})
	f := File{fs: disk.Mount(t.Context()), path: simdisk.Root + "/t:c" + Suffix}
	var want State
	for _, step := range []struct {
		ranges int
		fits   bool
	}{{10, true}, {100, true}, {1, true}, {5000, false}} {
		s := State{Ranges: make([]Range, step.ranges)}
		if err := f.Write(&s, datadir.Now); (err == nil) != step.fits {
			t.Fatalf("writing %d ranges returned %v", step.ranges, err)
		}
		if step.fits {
			want = s
		}
		if got, err := f.Read(); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("read %d ranges with error %v, want %d", len(got.Ranges), err, len(want.Ranges))
		}
		disk.Fill(0)
	}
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
			if s, err := decodeState(damaged); err == nil || !s.Empty() {
				t.Errorf("damage at byte %d gives %+v and error %v", i, s, err)
			}
		}
	}
}
