package diskspace

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

func TestReserveFileCoversAcceptedMessagesOnANearlyFullDisk(t *testing.T) {
	disk := simdisk.New(simdisk.Config{Size: 1 << 20, BlockSize: BlockSize, Rand: seeded.Rand(t, 1, 1)})
	opts := options.Default()
	opts.SyncEvery = 2500 // only messages in memory need a reserve
	opts.DataPath = simdisk.Root
	fsys := disk.Mount(t.Context())
	r := New(Config{FS: fsys, Options: opts, Log: hclog.NewNullLogger()}).reserve
	disk.Fill(publishMargin)
	if err := r.open(fsys, opts); err != nil || r.file.size.Load() != 0 {
		t.Fatalf("without messages, the file has %d bytes with error %v, want 0 bytes", r.file.size.Load(), err)
	}

	// The message was accepted between two adjustments, while the disk briefly had more space.
	m := RescuedMessage{Header: make([]byte, protocol.HeaderSize), Body: make([]byte, 5000)}
	share := r.NewShare()
	share.Add(int64(len(m.appendFrame(nil))))
	if err := r.adjust(); err != nil {
		t.Fatal(err)
	}

	disk.KeepFull()
	r.Rescue(RescuedQueue{"t", []RescuedMessage{m}})
	if saved, err := r.storeRescued(); saved != 1 || err != nil {
		t.Errorf("the shutdown saved %d messages with error %v, want 1 message", saved, err)
	}
}

func TestReserveFileKeepsItsSurplusOnlyIfAnotherProgramHasFilledTheDisk(t *testing.T) {
	for _, another := range []bool{false, true} {
		const diskSize = 4 << 20
		disk := simdisk.New(simdisk.Config{Size: diskSize, BlockSize: BlockSize, Rand: seeded.Rand(t, 1, 1)})
		opts := options.Default()
		opts.SyncEvery, opts.DataPath = 2500, simdisk.Root
		fsys := disk.Mount(t.Context())
		r := New(Config{FS: fsys, Options: opts, Log: hclog.NewNullLogger()}).reserve
		r.Add(diskSize - publishMargin) // a backlog in memory
		if err := r.open(fsys, opts); err != nil {
			t.Fatal(err)
		}
		if another {
			disk.Fill(0)
		}

		r.Add(-r.Reserved())
		if err := r.adjust(); err != nil {
			t.Fatal(err)
		}
		if size := r.file.size.Load(); (size > diskSize/2) != another {
			t.Errorf("another program has filled the disk: %v; after the backlog is consumed, the file has %d bytes", another, size)
		}
	}
}

// emptyChannel is one destination with free memory.
type emptyChannel struct{}

func (emptyChannel) Len() int                          { return 1 }
func (emptyChannel) FreeSlots(int64) (least, most int) { return 1, 1 }
func (emptyChannel) Backlog() int64                    { return 0 }
func (emptyChannel) Reclaim()                          {}

func TestPublishWaitsForTheReserveWhenSpaceHasJustReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var monitor sync.WaitGroup
		defer monitor.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		disk := simdisk.New(simdisk.Config{Size: 4 << 20, BlockSize: BlockSize, Rand: seeded.Rand(t, 1, 1)})
		opts := options.Default()
		opts.SyncEvery = 2500 // only messages in memory need a reserve
		opts.DataPath = simdisk.Root
		d := New(Config{
			FS: disk.Mount(t.Context()), Options: opts, Log: hclog.NewNullLogger(), Stopping: ctx,
			ReclaimSpace: func() {}, HasDeadLetterTopics: func() bool { return false },
		})
		disk.Fill(0)
		d.Open()
		monitor.Go(func() { d.watchDisk(ctx, func() error { return nil }) })
		synctest.Wait()

		disk.Unfill()
		disk.Fill(300 << 10)
		claim, err := Admit(d.reserve, emptyChannel{}, Request{Size: 5000, Slots: 1, New: true})
		if covered := d.reserve.file.usable(); err != nil || covered < claim.Bytes {
			t.Errorf("Admit = %d, %v, and the file covers %d bytes", claim.Bytes, err, covered)
		}
	})
}
