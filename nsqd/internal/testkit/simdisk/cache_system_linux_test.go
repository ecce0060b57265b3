//go:build system

package simdisk

import (
	"testing"

	"nsqraft/internal/testing/nsqtest/thinpool"
	"nsqraft/nsqd/internal/datadir"
)

// This confirms the model. It describes Linux 6.18; a kernel that loses less fails it too.
func TestFailedFsyncLosesNewBlocksOnExt4(t *testing.T) {
	for name, dropCache := range map[string]func(*thinpool.Volume){"eviction": (*thinpool.Volume).Evict, "remount": (*thinpool.Volume).Remount} {
		t.Run(name, func(t *testing.T) {
			v := thinpool.NewExt4(t)
			faultyVolume{fs: datadir.OS, dir: v.Dir, fail: v.Exhaust, heal: v.Extend, dropCache: func() { dropCache(v) }}.checkFailedFsync(t)
		})
	}
}
