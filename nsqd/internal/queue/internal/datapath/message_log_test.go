package datapath

import (
	"context"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

func TestCrashDuringTheCreationOfTheMessageLogIsNoDamage(t *testing.T) {
	// start reports whether Prepare has needed more than the given number of operations.
	start := func(disk *simdisk.Disk, operations int) (killed bool) {
		alive, kill := context.WithCancel(t.Context())
		defer kill()
		mount := disk.Mount(alive)
		defer mount.CloseFiles()
		mount.Before = func() {
			operations--
			if operations < 0 {
				kill()
			}
		}

		o, log := options.Default(), hclog.NewNullLogger()
		o.DataPath, o.DiskReserve = simdisk.Root, 0
		monitor := diskspace.New(diskspace.Config{FS: mount, Options: o, Log: log})
		d := New(Config{FS: mount, Options: o, Log: log, Disk: monitor, ApplyPolicies: func(*policy.Set) {}})
		defer d.work.Close()
		if err := d.Prepare(0); err != nil && operations >= 0 {
			t.Fatal(err)
		}
		return operations < 0
	}

	for n, killed := 0, true; killed; n++ {
		disk := simdisk.New(simdisk.Config{Size: 16 << 20, BlockSize: 512, Rand: seeded.Rand(t, uint64(n), 0)})
		killed = start(disk, n)
		disk.LosePower()
		start(disk, 1<<20)
		for name := range disk.Files() {
			if strings.HasSuffix(name, ".bad") {
				t.Errorf("a power failure after %d operations has left %s", n, name)
			}
		}
	}
}
