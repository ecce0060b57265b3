package diskqueue

import (
	"errors"
	"syscall"
	"testing"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// spillMessages spills the messages with the numbers in [from, to) to the first segment.
func spillMessages(fsys datadir.FS, from, to int) error {
	var parts [][]byte
	for _, message := range nsqMessages(from, to) {
		parts = append(parts, append([]byte{0, 0, 0, byte(len(message))}, message...))
	}
	return Spill(simdisk.Root, "t", Options{FS: fsys}, msglog.Position{Offset: int64(from) * nsqFrameSize}, parts)
}

func TestSpillSucceedsAfterItsChecksumsWereLost(t *testing.T) {
	disk := simdisk.New(simdisk.Config{Size: 1 << 20, BlockSize: 512, ReportsLostBlocks: true, Rand: seeded.Rand(t, 1, 0)})
	mount := disk.Mount(t.Context())
	must(t, spillMessages(mount, 0, 10))
	disk.SetCondition(simdisk.LosingWrites)
	if spillMessages(mount, 10, 50) == nil {
		t.Fatal("a spill has succeeded without an fsync")
	}
	disk.Evict()
	disk.SetCondition(simdisk.Working)

	must(t, spillMessages(mount, 10, 50))
	if size := disk.Files()[checksumName(0)]; size != 50*entrySize {
		t.Errorf("the checksum file has %d bytes, want all 50 entries", size)
	}
}

func TestBadSectorInAChecksumFileFailsOnlyOneSpill(t *testing.T) {
	disk := simdisk.New(simdisk.Config{Size: 1 << 20, BlockSize: 512, Rand: seeded.Rand(t, 1, 0)})
	fsys := &badSectorDisk{disk.Mount(t.Context()), checksumName(0), 1000}
	must(t, spillMessages(fsys, 0, 10))
	if err := spillMessages(fsys, 10, 20); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the spill returned %v, want the error of the bad sector", err)
	}
	must(t, spillMessages(fsys, 10, 20))
}
