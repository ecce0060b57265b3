package diskspace

import (
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

func TestReserveFileCoversAcceptedMessagesOnANearlyFullDisk(t *testing.T) {
	disk := simdisk.New(simdisk.Config{Size: 1 << 20, BlockSize: BlockSize, Rand: rand.New(rand.NewPCG(1, 1))})
	opts := options.Default()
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
