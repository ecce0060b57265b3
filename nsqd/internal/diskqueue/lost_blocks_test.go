package diskqueue

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// The queue has no checksums, so only the read error reveals the message that a lost block has torn.
func TestReportedLostBlocksCostOnlyTheUnsyncedMessages(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		for synced := 1; synced <= 9; synced++ {
			t.Run(fmt.Sprintf("restart=%v/synced=%d", restarts, synced), func(t *testing.T) {
				disk := simdisk.New(simdisk.Config{Size: 1 << 30, BlockSize: 4096, ReportsLostBlocks: true, Rand: seeded.Rand(t, 1, 0)})
				var r reports
				o := checksumOptions(&r)
				o.Checksums, o.MaxBytesPerFile = false, 1<<20
				alive, kill := context.WithCancel(t.Context())
				defer kill()
				mount := disk.Mount(alive)
				q, err := openOn(mount, simdisk.Root, o)
				must(t, err)

				all := largeMessages(0, 31)
				mustPut(t, q, all[:synced]...)
				must(t, q.Sync())
				mustPut(t, q, all[synced:30]...)
				disk.SetCondition(simdisk.LosingWrites)
				if q.Sync() == nil {
					t.Fatal("Sync has succeeded on a disk that loses writes")
				}
				disk.SetCondition(simdisk.Working)
				disk.Evict()

				if restarts {
					kill()
					q.Close() // it fails without an effect
					mount.CloseFiles()
					q, err = openOn(disk.Mount(t.Context()), simdisk.Root, o)
					must(t, err)
				}
				mustPut(t, q, all[30])
				got := drain(t, q)
				q.Release(int64(len(got)))
				q.Close() // it may report the failed fsync

				for _, m := range slices.Concat(all[:synced], all[30:]) {
					if !slices.Contains(got, m) {
						t.Errorf("message %d is lost after %v", slices.Index(all, m), damages(&r))
					}
				}
				if i := slices.IndexFunc(got, func(m string) bool { return !slices.Contains(all, m) }); i >= 0 {
					t.Errorf("message %d of %d is torn", i, len(got))
				}
				for name, size := range disk.Files() {
					if filepath.Ext(name) == ".bad" && size > int64(30-synced)*largeFrameSize {
						t.Errorf("%s has %d bytes, which is more than the damage", name, size)
					}
				}
			})
		}
	}
}
